"""A blocking client that was not closed ends when nothing needs it any more."""

import gc
import threading
import weakref
from contextlib import contextmanager

import pytest

import raftbook
from tests.client.commands import new
from tests.client.two_nodes import PATIENCE_S

pytestmark = pytest.mark.wide


class Dropped:
    """Observes a client without keeping it alive."""

    def __init__(self, client):
        self.runner, self.http = weakref.ref(client._runner), client._original._connection.http
        self.thread, self.loop = client._runner._thread, client._runner._loop

    def check_end(self):
        self.thread.join(PATIENCE_S)
        assert (self.loop.is_closed(), self.http.is_closed, self.http.streams) == (True, True, set())

    @contextmanager
    def paused(self):
        """Blocks the loop, once it has let go of all finished calls."""
        barrier = threading.Barrier(2, timeout=PATIENCE_S)
        self.loop.call_soon_threadsafe(lambda: (barrier.wait(), barrier.wait()))
        barrier.wait()
        yield
        barrier.wait()


PARTS = {
    "copy": (lambda client: client.at(client.url), lambda copy: copy.cluster()),
    "session": (lambda client: client.session().__enter__(), lambda session: session.submit(new("kept"))),
    "feed": (lambda client: client.feed("book", "ACME"), next),
    "book": (lambda client: client.local_book("ACME").__enter__(), lambda book: book.depth()),
    "watch": (lambda client: client.watch(account="alice"), next),
    "pipeline": (lambda client: client.pipeline([new("p1"), new("p2")]), next),
}


@pytest.mark.parametrize(("make", "use"), PARTS.values(), ids=PARTS)
def test_a_dropped_client_closes_when_its_last_dependent_object_is_freed(served, make, use):
    dropped = Dropped(client := raftbook.connect(served.first))
    part = make(client)
    with dropped.paused():
        del client
    assert use(part)
    del part
    dropped.check_end()


def test_dropping_a_client_does_not_wait_for_its_thread(served):
    dropped = Dropped(client := raftbook.connect(served.first))
    with dropped.paused():
        del client
        assert dropped.runner() is None
    dropped.check_end()


def test_a_client_in_a_reference_cycle_with_its_iterator_closes_on_collection(served):
    dropped = Dropped(client := raftbook.connect(served.first))
    client.views = client.watch(account="alice")
    next(client.views)
    with dropped.paused():
        del client
    gc.collect()
    dropped.check_end()


class Owner:
    """Is in a reference cycle, and younger than its client. So the garbage collector finalizes the client first."""

    def __init__(self, client, finalize):
        self.client, self.finalize, self.cycle = client, finalize, self

    def __del__(self):
        self.finalize(self.client)


def collect_owner(url, finalize):
    dropped = Dropped(client := raftbook.connect(url, account="owen"))
    client.buy("ACME", 1, price=1)
    gc.collect()
    owner = Owner(client, finalize)
    with dropped.paused():
        del client
    del owner
    gc.collect()
    return dropped


def test_an_object_that_owns_a_client_can_cancel_orders_in_its_finalizer_despite_a_cycle(served):
    collect_owner(served.first, lambda client: client.cancel_all()).check_end()
    with raftbook.connect(served.first, account="owen") as observer:
        assert not observer.orders()


def test_a_client_resurrected_by_a_finalizer_works_until_it_is_dropped_again(served):
    kept = []
    dropped = collect_owner(served.first, kept.append)
    assert kept.pop().cancel_all()["status"] == "accepted"
    dropped.check_end()


@pytest.mark.filterwarnings("error::pytest.PytestUnraisableExceptionWarning")
def test_a_dropped_client_closes_even_if_garbage_collection_runs_on_its_own_thread(served):
    dropped = Dropped(client := raftbook.connect(served.first))
    client.views = client.watch(account="alice")
    next(client.views)
    with dropped.paused():
        dropped.loop.call_soon_threadsafe(gc.collect)
        del client
    dropped.check_end()


def test_a_command_in_flight_gets_its_report_after_the_client_is_dropped(served):
    dropped = Dropped(client := raftbook.connect(served.first))
    session = client.session().__enter__()
    with dropped.paused():
        future = session._send(new("under-way"), PATIENCE_S, is_burst=True)
        del client, session
    assert future.result()["status"] == "accepted"
    dropped.check_end()


def test_a_session_with_cancel_on_disconnect_keeps_an_unreferenced_client_alive(served):
    dropped = Dropped(client := raftbook.connect(served.first))
    session = client.session(cancel_on_disconnect="gus").__enter__()._original
    with dropped.paused():
        del client
    assert dropped.runner().is_running
    dropped.runner().run(session.__aexit__(None))
    dropped.check_end()


def test_dropping_a_client_of_another_process_does_nothing(served):
    with raftbook.connect(served.first) as client:
        lifetime = client._runner._lifetime
        lifetime.process_id += 1
        lifetime.__del__()
        lifetime.process_id -= 1
        assert client.cluster()
