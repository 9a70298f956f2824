"""The client without await, against a server in another thread; also where a loop runs already, as in a notebook."""

import inspect
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import raftbook
from raftbook.client import Feed, LiveBook, RaftbookClient, Session, SyncBook, SyncClient, SyncFeed, SyncSession
from raftbook.errors import ConfigError, UnreachableError
from tests.client.commands import new
from tests.client.two_nodes import PATIENCE_S
from tests.support.sample_orders import sell


@pytest.mark.wide
def test_the_blocking_client_trades_and_reads_market_and_cluster_state(served):
    with raftbook.connect(served.first) as client:
        assert client.urls == served.urls
        report = client.submit(new("a1"))
        assert report["status"] == "accepted"
        assert client.order(account="alice", client_order_id="a1", at_least=client.log_index) == report["order"]
        assert client.replace("alice", client_order_id="a1", quantity="4")["order"]["quantity"] == "4"
        client.submit_many([{"op": "new", **sell("b1", quantity="1")}])
        assert client.trades("ACME")[0]["quantity"] == "1"
        assert client.book("ACME")["bids"] == [["100.25", "3"]]
        assert client.book("ACME", level=3, depth=1)["bids"][0]["quantity"] == "3"
        assert client.cancel("alice", client_order_id="a1")["order"]["status"] == "canceled"
        assert client.cancel_all("alice")["status"] == "accepted"
        assert client.orders(account="alice") == []
        assert client.set_status("ACME", "auction")["status"] == "accepted"
        assert client.uncross("ACME")["status"] == "accepted"
        assert client.instruments()[0]["symbol"] == "ACME"
        assert client.tickers()["tickers"][0]["symbol"] == "ACME"
        assert client.cluster()["leader"] == client.node()["leader"]
        assert client.verify().compared_index is not None


def test_a_blocking_feed_and_local_book_receive_updates(served):
    with (
        raftbook.connect(served.first) as client,
        client.local_book("ACME", level=3) as book,
        client.feed("book", "ACME") as feed,
        client.own_orders("dave") as own,
    ):
        snapshot = next(feed)
        next(own)
        client.submit(new("d1", account="dave", price="50.00", quantity="2"))
        assert next(feed)["sequence"] == snapshot["sequence"] + 1 == feed.position
        assert next(own)["events"][0]["client_order_id"] == "d1"
        assert feed.url == served.first
        book.wait_until(lambda book: book.sequence == feed.position, timeout_s=PATIENCE_S)
        assert book.bids == [("50.00", "2")]
        assert (book.top.bid, book.asks, book.symbol) == (("50.00", "2"), [], "ACME")
        with pytest.raises(TimeoutError):
            book.changed(timeout_s=0.01)
        feed.close()
        assert list(feed) == []


def test_a_blocking_send_waits_for_the_event_loop_thread_except_during_a_burst(served, monkeypatch):
    with raftbook.connect(served.first) as client, client.session() as session:
        waits, call = [], session._runner.call
        monkeypatch.setattr(session._runner, "call", lambda function: waits.append(1) or call(function))
        monkeypatch.setattr(Session, "outstanding", 1)
        for burst_s, name, expected in ((-1, "lone", 3), (3_600, "burst", 3)):
            monkeypatch.setattr("raftbook.client.blocking.streams._BURST_S", burst_s)
            futures = [session.send(new(f"{name}{number}", account="lou", price="20.00")) for number in range(3)]
            assert [future.result()["status"] for future in futures] == ["accepted"] * 3
            assert len(waits) == expected
        monkeypatch.undo()


def test_the_blocking_client_has_every_public_method_of_the_async_client():
    renamed = {"aclose": "close"}
    not_for_users = {"apply", "notify_staleness", "resubscribe", "start_again"}
    for asynchronous, blocking in (
        (RaftbookClient, SyncClient),
        (Feed, SyncFeed),
        (LiveBook, SyncBook),
        (Session, SyncSession),
    ):
        names = {renamed.get(name, name) for name in dir(asynchronous) if not name.startswith("_")}
        assert names - not_for_users - set(dir(blocking)) == set()


def test_blocking_methods_expose_their_signatures_and_docstrings():
    assert inspect.signature(SyncClient.submit).return_annotation is raftbook.client.Report
    assert str(inspect.signature(SyncClient.history)).endswith("-> 'Iterator[Table[Any]]'")
    assert str(inspect.signature(SyncClient.feed)).endswith("-> 'SyncFeed'")
    assert "inside `with`" in SyncClient.local_book.__doc__
    assert list(inspect.signature(raftbook.connect).parameters) == list(inspect.signature(RaftbookClient).parameters)


@pytest.mark.system
def test_the_blocking_client_supports_pipelines_sessions_and_manual_submits(served):
    with raftbook.connect(served.first) as client:

        def orders():
            """Input that uses the client itself."""
            for number in range(300):
                assert client.url
                yield new(f"p{number}", account="paul", price="20.00", quantity=str(len(client.instruments())))

        answers = list(client.pipeline(orders(), window=50, batch=10))
        assert [position for position, _ in answers] == list(range(300))
        assert {report["status"] for _, report in answers} == {"accepted"}
        early = client.pipeline(new(f"q{number}", account="paul", price="20.00") for number in range(10))
        assert next(early)[0] == 0
        early.close()
        with pytest.raises(TypeError, match=r"^commands: expected a list such as "):
            next(client.pipeline(new("q11")))

        with client.session() as session:
            sent = [session.send(new(f"s{number}", account="sue", price="21.00")) for number in range(50)]
            order_ids = [future.result(PATIENCE_S)["order"]["order_id"] for future in sent]
            assert order_ids == sorted(order_ids)
            assert session.submit({"op": "cancel_all", "account": "sue"})["events"][-1]["canceled_count"] == 50
            assert (session.outstanding, session.url) == (0, served.first)

        (report,) = client.submit_once([new("o1", account="olga", price="22.00")], wait_s=PATIENCE_S)
        assert client.collect(report["origin"], report["origin_sequence"], 1) == [report]
        assert client.get("/v1/instruments").document == client.instruments()
        assert client.stale_since is None
        assert client.at(served.second).url == served.second
        for account in ("paul", "olga"):
            client.cancel_all(account)


def test_a_feed_ends_when_another_thread_closes_the_client(served):
    client = raftbook.connect(served.first)
    feed = client.feed("trades", "ACME")
    next(feed)
    with ThreadPoolExecutor(1) as other:
        rest = other.submit(list, feed)
        client.close()
        assert rest.result(PATIENCE_S) == []


async def test_the_blocking_client_works_inside_a_running_event_loop(served):
    with raftbook.connect(served.second) as client:
        assert client.url == served.second
        assert client.submit(new("n1", account="nina"))["status"] == "accepted"


def test_connecting_to_an_unreachable_node_fails_and_leaves_no_thread_running():
    before = set(threading.enumerate())
    with pytest.raises(UnreachableError):
        raftbook.connect("http://127.0.0.1:1")
    assert set(threading.enumerate()) <= before
    with pytest.raises(ConfigError):
        SyncClient("nonsense")


def test_a_call_on_a_closed_client_raises_an_error(served):
    client = raftbook.connect(served.first)
    client.close()
    client.close()
    with pytest.raises(RuntimeError, match="closed"):
        client.cluster()


def test_an_unknown_package_attribute_raises_attribute_error():
    with pytest.raises(AttributeError, match="no attribute 'nonsense'"):
        raftbook.nonsense  # noqa: B018 (the access is the test)
