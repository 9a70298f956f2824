"""Trading and drop copy sessions on sockets, before real nodes."""

import asyncio
import gc
import time
import weakref

import pytest

from raftbook.cluster.config.member_settings import MAX_ENTRY_COMMANDS
from raftbook.cluster.member.lost_connections import SILENT_REPORTS
from raftbook.errors import BusyError
from raftbook.extras.fix.protocol.logged import READ_A_POLL
from raftbook.serving.server.formats import slices
from raftbook.vocabulary.commands import CancelAll, NewOrder, SetAccountStatus, SetStatus, Tick
from raftbook.vocabulary.types import (
    MOST_SESSIONS_OF_ACCOUNT,
    AccountStatus,
    Number,
    OrderType,
    Side,
    TimeInForce,
    TradingStatus,
)
from tests.support.fix_text import has, stamp, wire
from tests.support.fix_trading import BUY, LOGON, check, expect, log_on
from tests.support.fix_venue import FixVenue
from tests.support.large_reads import read_by_children
from tests.support.memory_node import MemoryNode, make_config

PAIR = "35=E|66=l|69=OCO|73=2|11=p|55=ACME|54=2|38=1|40=2|44=110|11=s|55=ACME|54=2|38=1|40=3|99=95"


def three() -> FixVenue:
    return FixVenue(make_config("a:1", "b:2", "c:3"))


async def test_a_node_that_refuses_new_orders_still_accepts_a_cancel_sent_after_them():
    async with FixVenue() as venue:
        client = await log_on(venue)
        await expect(client, "35=A")
        await check(client, [BUY.format("a")], "35=8|150=0")
        venue.node.fill_disk(free_bytes=300 << 20)
        text = f"58=orders_refused: {venue.node.submissions.order_refusal}"
        await check(
            client,
            [
                BUY.format("b"),
                "35=G|11=c|41=a|55=ACME|54=1|38=6|40=2|44=100",
                BUY.format("a"),
                "35=F|11=d|41=a|55=ACME|54=1",
            ],
            f"35=8|11=b|150=8|{text}",
            f"35=9|11=c|{text}",
            "35=8|11=a|150=I|39=0",  # A copy of an open order gets its status.
            "35=8|11=d|150=4",
        )


def sell(venue: FixVenue, count: int) -> None:
    for _ in range(count):
        venue.order(Side.SELL, 100, 1)


def again(text: str) -> str:
    return f"{text}|43=Y|122={stamp(time.time() - 1)}"


async def test_trading_requests_are_answered_and_their_executions_appear_in_the_drop_copy():
    async with FixVenue() as venue:
        client, copy = await venue.log_on(target="RAFTBOOK"), await venue.log_on(target="RAFTBOOK-DC")
        requests = [BUY.format("a"), "35=G|11=b|41=a|38=7", "35=H|11=b|790=x", "35=G|11=c|41=b|38=8", "35=D|11=d"]
        await check(client, requests, "150=0", "150=5|41=a", "150=I|11=b|38=7|790=x", "11=c|41=b", "35=3|371=55")
        venue.order(Side.SELL, 100, 2)
        await check(client, [PAIR], "150=F|11=c|32=2|151=6", "66=l|11=p", "66=l|11=s")
        await check(client, ["35=AF|584=m|585=7|54=2"], "150=I|11=p|584=m|911=2", "11=s|912=Y")
        for request, answer in (
            (BUY.format("a") + "|1=bob", "150=8|103=15"),
            (BUY.format("b"), "150=8|103=6"),
            (PAIR.replace("OCO", "ALL"), "35=N|431=7"),
            ("35=F|11=f|41=nothing", "35=9|102=1"),
            ("35=H|37=1", "150=I|11=c|39=1"),
            ("35=H|37=2", "150=I|37=NONE|39=8|103=5"),
            ("35=H|11=caf\xe9", "103=5"),
            ("35=AF|584=m|585=1|55=NONE", "911=0|912=Y|103=1|55=[N/A]|54=7"),
            ("35=x|320=l|559=4", "35=y|55=ACME"),
            ("35=V|262=a", "380=3|58=a session with RAFTBOOK does not take MsgType V; send it to RAFTBOOK-MD"),
        ):
            await check(client, [request], answer)
        venue.node.restore_from_itself()
        await check(client, ["35=q|11=q|530=7"], *["150=4"] * 3, "35=r|533=3")
        copies = ("150=0", "11=b", "11=c", "150=F", "11=p", "11=s", *["150=4"] * 3)
        await check(copy, [BUY.format("z"), "35=AF|584=m|585=7"], *copies, "35=j|380=3", "911=0|39=8")
        assert client.numbers == list(range(1, len(client.numbers) + 1))


async def test_a_rejected_replace_reports_the_current_status_of_its_order():
    async with FixVenue() as venue:
        client = await venue.log_on(target="RAFTBOOK")
        requests = [BUY.format("a"), "35=G|11=b|41=a|38=-1", "35=G|11=c|41=a|38=7", "35=G|11=d|41=c|59=2"]
        await check(client, requests, "150=0", "35=9|37=1|39=0|102=99", "150=5", "35=9|11=d|41=c|37=1|39=0")
        venue.order(Side.SELL, 100, 2)
        old = f"35=G|11=e|41=a|38=9|43=Y|122={stamp(time.time() - 31)}"
        await check(client, [old, "35=G|11=f|41=b|38=-1"], "150=F", "35=9|37=1|39=1", "35=9|37=1|41=c|39=1")


async def test_logout_cancels_only_the_sessions_orders_and_the_next_logon_gets_the_cancel_reports():
    async with FixVenue() as venue:
        other = await venue.log_on("alice@2", target="RAFTBOOK")
        await check(other, [BUY.format("o")], "150=0")
        client = await log_on(venue, more="|8013=Y|553=any|554=thing")
        requests = [BUY.format("a"), "35=F|11=b|41=o", "35=H|11=o", "35=5"]
        await check(client, requests, "35=A", "150=0", "35=9|102=1", "150=I|37=1", "35=5")
        client = await log_on(venue)
        await check(client, ["35=q|11=q|530=7"], "35=A", "150=4|11=a|58=disconnected", "35=r|533=1")
        await check(other, [], "150=4|11=o")


async def test_sequence_numbers_continue_without_a_gap_until_the_client_resets_them():
    async with FixVenue() as venue:
        client = await log_on(venue)
        await check(client, [BUY.format("a"), "35=5"], "35=A", "150=0", "35=5")
        venue.order(Side.SELL, 100, 1)
        client = await log_on(venue, 2, "|8013=Y")
        await expect(client, "35=5|58=MsgSeqNum too low, expecting 4 but received 2", "")
        assert client.numbers == [4]
        older = await log_on(venue, 4)
        await check(older, [], "35=A", "150=F")
        client = await log_on(venue, 6)
        await check(client, ["35=2|7=2|16=6"], "35=A", "35=1", "150=0|43=Y", "35=4|36=6", "150=F|43=Y")
        assert (await older.next(), older.numbers, client.numbers) == ("", [5, 6, 7], [8, 9, 2, 3, 6, 10])
        client.number, client.numbers = 0, []
        await check(client, [LOGON + "|141=Y", "35=F|11=b|41=a"], "35=A|141=Y", "150=4")
        await check(client, ["35=1|112=a"] * 1_001, *["112=a"] * 1_001)
        await check(client, ["35=2|7=1|16=0"], "35=4|36=2", "150=4|43=Y", "35=4|36=1006")


async def test_after_a_failure_each_report_comes_once_and_each_request_is_executed_once():
    async with three() as venue, FixVenue(node=venue.node.cluster_nodes["n2"]) as failing:
        old = await log_on(failing)
        await expect(old, "35=A")
        old.send(BUY.format("a"))
        old.send("35=G|11=b|41=a|38=7")
        await asyncio.sleep(0.01)  # The client never reads these two reports.
        venue.node.disconnect("n2")
        old.send("35=G|11=c|41=b|38=8")
        await asyncio.sleep(0.01)
        venue.order(Side.SELL, 100, 2)
        client = await log_on(venue, 5)
        await expect(client, "35=A", "35=2|7=4|16=0", "35=1")
        client.send("35=2|7=2|16=0")
        await expect(client, "150=0|43=Y", "150=5|11=b|43=Y", "150=F|43=Y", "35=4|36=6", "35=4|36=8")
        client.number = 3
        client.send(again("35=G|11=c|41=b|38=8"))
        client.number = 6
        await check(client, [], "150=5|11=c|38=8")
        assert client.numbers == [5, 6, 7, 2, 3, 4, 5, 6, 8, 9]
        # The replace that has waited in the intake of the failed node does nothing.
        failing.node.connect()
        for node in (venue.node, failing.node) * 3:
            node.wait(0.1)
        await expect(old, "150=0", "150=5", "")
        assert venue.node.state.watermarks[failing.node.origin] == failing.node.taken
        await check(client, [])


async def test_after_a_failure_a_logon_with_the_next_expected_number_gets_each_missed_report_once():
    async with three() as venue, FixVenue(node=venue.node.cluster_nodes["n2"]) as failing:
        old = await log_on(failing)
        await expect(old, "35=A")
        old.send(BUY.format("a"))
        await asyncio.sleep(0.01)  # The client never reads this report.
        venue.node.disconnect("n2")
        venue.order(Side.SELL, 100, 2)
        client = await log_on(venue, 3, "|789=2")
        await expect(client, "35=A|789=4", "150=0|43=Y", "150=F|43=Y", "35=4|123=Y|36=5", "35=1")
        assert client.numbers == [4, 2, 3, 4, 5]
        await check(client, [])


async def test_after_a_failure_a_client_like_quickfix_go_gets_its_lost_report_and_resends_its_lost_request():
    """Its 789 is one too high, so it asks for the report. It resends only when it is asked."""
    async with three() as venue, FixVenue(node=venue.node.cluster_nodes["n2"]) as failing:
        old = await log_on(failing)
        old.send(BUY.format("a"))
        await expect(old, "35=A", "150=0")  # The client loses this report, and the node loses message 3.
        venue.node.disconnect("n2")
        client = await log_on(venue, 4, "|789=3")
        await expect(client, "35=A|789=3", "35=1")
        client.number = 2
        client.send("35=4|43=Y|123=Y|36=6")  # This would skip the lost request.
        await expect(client, "35=2|7=3|16=0")
        client.number = 4
        client.send("35=2|7=2|16=0")
        await expect(client, "150=0|11=a|43=Y", "35=4|36=4", "35=4|36=6")
        client.number = 2
        client.send(again(BUY.format("b")))
        client.number = 5
        await check(client, ["35=0|112=3"], "150=0|11=b")


async def test_a_logon_with_too_high_a_next_expected_number_is_refused_but_can_be_retried():
    async with FixVenue() as venue:
        await expect(await log_on(venue), "35=A")
        await expect(await log_on(venue, 2, "|789=99999"), "35=5")
        await expect(await log_on(venue, 2, "|789=2"), "35=A|789=3")


@pytest.mark.parametrize(("expected", "answer", "orders"), [(6, "35=5", 1), (5, "35=A", 0), (4, "35=A", 0)])
async def test_a_next_expected_number_may_be_one_too_high_and_keeps_cancel_on_disconnect(expected, answer, orders):
    """A Logon with a still higher number is refused, and cancels no orders."""
    async with FixVenue() as venue:
        await check(await log_on(venue), [BUY.format("a"), "35=5"], "35=A", "150=0", "35=5")
        client = await log_on(venue, 4, f"|8013=Y|789={expected}")
        await expect(client, answer)
        client.writer.close()
        await expect(await log_on(venue, 5), "35=A")
        assert len(venue.node.state.exchange.orders()) == orders


async def test_orders_are_canceled_when_the_connection_or_its_node_is_gone():
    async with three() as venue:
        leader, nodes = venue.node, venue.node.cluster_nodes

        def fall_silent() -> None:
            leader.disconnect("n2")
            for _ in range(SILENT_REPORTS - 2):
                leader._exchange_reports()
            assert leader.state.exchange.orders()
            for _ in range(3):
                leader._exchange_reports()

        def restart() -> None:
            leader._member._lost_connections.connected("n3", 2)
            leader._exchange_reports()

        for node_id, end in (("n3", None), ("n3", restart), ("n2", fall_silent)):
            async with FixVenue(node=nodes[node_id]) as interface:
                client = await log_on(interface, more="|8013=Y", sender=f"a{leader.state.index}")
                await check(client, [BUY.format("a")], "35=A", "150=0")
                leader._exchange_reports()
                (order,) = leader.state.exchange.orders()
                (end or client.writer.close)()
                await asyncio.sleep(0.01)
                assert leader.state.exchange.orders() == []
            client = await log_on(venue, 4, sender=order.account)
            await expect(client, "35=A", "35=1")
            await expect(client, "150=4|58=disconnected")


async def test_a_busy_node_delays_requests_and_rejects_only_those_that_expire():
    async with FixVenue(make_config(max_outstanding_per_connection=3)) as venue:
        node, client = venue.node, await venue.log_on(target="RAFTBOOK")
        node.busy_answers = 3
        await check(client, [BUY.format(name) for name in "ab"], "11=a|150=0", "11=b|150=0")
        node.stall()
        taken = node.taken
        for name in "cdefg":
            client.send(BUY.format(name))
        await asyncio.sleep(0.5)
        assert node.taken == taken + 3
        node.resume()
        await check(client, [], *(f"11={name}|150=0" for name in "cdefg"))
        node.entry_takes_ns = 6 * 10**9
        (late,) = await client.ask(BUY.format("h"))
        assert has(late, "150=8|103=8")
        assert "submission_expired: the venue could not execute the request in time" in late


async def test_a_request_does_not_overtake_an_earlier_batch_from_the_same_client():
    async with FixVenue() as venue:
        node, client = venue.node, await venue.log_on(target="RAFTBOOK")
        node.stall()
        await node.submissions.submit(
            [Tick()] * 9 * MAX_ENTRY_COMMANDS + [CancelAll("alice")], wait_s=0, batch_of="127.0.0.1"
        )
        taken = node.taken
        client.send(BUY.format("a"))
        (await venue.connect("bob", target="RAFTBOOK")).send("35=A|98=0|108=3600")
        await asyncio.sleep(0.5)
        assert node.taken == taken + 1, "a Logon is not a request, so it does not wait"
        node.resume()
        await expect(client, "11=a|150=0")
        assert len(node.state.exchange.orders()) == 1


async def test_requests_keep_their_order_when_they_do_not_all_fit_in_the_intake():
    async with FixVenue(make_config(intake_max_items=4)) as venue:
        client = await venue.log_on(target="RAFTBOOK")
        requests = [*(BUY.format(name) for name in "abcdefg"), "35=q|11=q|530=7", BUY.format("h")]
        new = [f"11={name}|150=0" for name in "abcdefg"]
        await check(client, requests, *new, *["150=4"] * 7, "35=r|533=7", "11=h|150=0")


async def test_a_large_mass_cancel_is_one_command_and_counts_all_orders():
    async with FixVenue() as venue:
        terms = (Side.BUY, OrderType.LIMIT, TimeInForce.GTC, Number(1, 0), Number(1, 0))
        venue.node.execute(*(NewOrder("ACME", "alice", f"o{number}", *terms) for number in range(260)))
        client, taken = await venue.log_on(target="RAFTBOOK"), venue.node.taken
        await check(client, ["35=q|11=q|530=7", BUY.format("a")], "35=r|533=260", "150=0")
        assert venue.node.taken < taken + 10
        assert len(venue.node.state.exchange.orders()) == 1


async def test_the_session_ends_instead_of_skipping_a_report_that_is_no_longer_kept():
    async with FixVenue() as venue:
        venue.shrink(1)
        client = await log_on(venue)
        await check(client, [BUY.format("a").replace("38=5", "38=500")], "35=A", "150=0")
        sell(venue, 12)
        await check(client, [], *["150=F"] * 12)
        sell(venue, 1)
        _, logout = await client.ask("35=2|7=1|16=0")
        sell(venue, 115)
        logon, second = await (await log_on(venue, client.number)).ask()
        assert (logon[:4], "no longer kept" in logout, second) == ("35=A", True, logout)
        await check(await log_on(venue), ["35=AF|584=m|585=7"], "35=A", "150=I|11=a|14=128")


async def test_idle_sessions_do_not_make_an_active_session_lose_reports_in_a_burst():
    async with FixVenue() as venue:
        venue.shrink(2)  # An equal share is 10 reports.
        for number in range(18):
            await expect(await log_on(venue, sender=f"idle{number}"), "35=A")
        client, copy = await venue.log_on(target="RAFTBOOK"), await venue.log_on(target="RAFTBOOK-DC")
        await check(client, [BUY.format(number) for number in range(60)], *["150=0"] * 60)
        venue.order(Side.SELL, 100, 5 * 30)
        venue.node.execute(SetAccountStatus("alice", AccountStatus.BLOCKED))
        ends = [*(f"150=F|11={number}" for number in range(30)), *(f"150=4|11={number}" for number in range(30, 60))]
        await check(client, [], *ends)
        await check(copy, [], *["150=0"] * 60, *ends)


@pytest.mark.parametrize("message", [BUY, "35=0|43=Y|58={}"], ids=("orders", "rejects"))
async def test_a_client_that_stops_reading_is_paused_without_blocking_others(message):
    async with FixVenue() as venue:
        venue.shrink(4)
        client = await venue.log_on(target="RAFTBOOK")
        (connection,) = venue.server.server_state.connections
        connection.pause_writing()
        for number in range(50):
            client.send(message.format(number))
        await check(await venue.log_on("bob", target="RAFTBOOK"), [BUY.format("b")], "150=0")
        assert venue.node.state.exchange.sessions.get(1).outbox.count == 4
        connection.resume_writing()
        await check(client, [], *["150=0" if message is BUY else "35=3"] * 50)


async def test_a_request_that_is_sent_again_is_not_executed_again():
    async with FixVenue() as venue:
        client, cancel_all = await venue.log_on(target="RAFTBOOK"), "35=q|11=q|530=7"
        await check(client, [BUY.format("a"), cancel_all], "150=0", "150=4", "35=r|533=1")
        terms = (Side.BUY, OrderType.LIMIT, TimeInForce.GTC, Number(1, 0), Number(1, 0))
        venue.node.execute(*(NewOrder("ACME", "alice", f"o{number}", *terms) for number in range(260)))
        client = await log_on(venue, client.number + 1)
        await expect(client, "35=A", "35=1")
        await check(client, [cancel_all + "|97=Y", BUY.format("a") + "|97=Y"], "35=r|531=0", "150=I|39=4")
        latest, client.number = client.number, 3
        client.send(f"{cancel_all}|43=Y|122={stamp(time.time() - 1)}")
        client.number = latest
        await check(client, [])
        assert len(venue.node.state.exchange.orders()) == 260


async def test_a_resent_mass_cancel_runs_again_if_its_first_report_is_no_longer_stored():
    async with FixVenue() as venue:
        venue.shrink(1)
        client, cancel_all = await venue.log_on(target="RAFTBOOK"), "35=q|11=q|530=7"
        await check(client, [BUY.format("a"), cancel_all], "150=0", "150=4", "35=r|533=1")
        await check(client, [BUY.format("b").replace("38=5", "38=500")], "150=0")
        while venue.node.state.exchange.sessions.get(1).outbox.first <= 3:
            sell(venue, 1)
            await check(client, [], "150=F")
        await check(client, [cancel_all + "|97=Y"], "150=4|11=b", "35=r|533=1")


async def test_a_resent_reject_has_no_order_id_once_the_earlier_reports_are_no_longer_stored():
    async with FixVenue() as venue:
        venue.shrink(1)
        client = await venue.log_on(target="RAFTBOOK")
        await check(client, [BUY.format("a").replace("38=5", "38=500")], "150=0")
        await check(client, ["35=G|11=b|41=a|38=400", "35=G|11=c|41=b|38=300"], "150=5", "150=5")
        for _ in range(5):
            sell(venue, 1)
        await check(client, ["35=F|11=late|41=b"], *["150=F"] * 5, "35=9|37=1|41=c")
        while venue.node.state.exchange.sessions.get(1).outbox.first <= 3:
            sell(venue, 1)
            await check(client, [], "150=F")
        await check(client, ["35=2|7=13|16=13"], "35=9|11=late|37=NONE")


async def test_all_mass_cancels_may_have_the_same_cl_ord_id():
    async with FixVenue() as venue:
        client, cancel_all = await venue.log_on(target="RAFTBOOK"), "35=q|11=q|530=7"
        duplicate = f"{cancel_all}|43=Y|122={stamp(time.time() - 1)}"
        for name in "abq":
            await check(client, [BUY.format(name), cancel_all], "150=0", "150=4", "35=r|533=1")
        await check(client, [BUY.format("c"), cancel_all + "|97=Y", duplicate], "150=0", *["35=r|531=0"] * 2)
        await check(client, ["35=5"], "35=5")
        lost = client.number  # The node has not read the TestRequest after the Logout.
        client = await log_on(venue, lost + 1)
        await expect(client, "35=A", f"35=2|7={lost}")
        client.number = lost - 1
        client.send(duplicate)
        await expect(client, "150=4|11=c", "35=r|533=1")


async def test_a_refused_request_is_refused_again_when_resent_with_the_poss_resend_flag():
    async with FixVenue() as venue:
        client = await log_on(venue)
        await check(client, [BUY.format("a")], "35=A", "150=0")
        venue.node.execute(SetStatus("ACME", TradingStatus.CLOSED))
        requests = [BUY.format("b"), PAIR, "35=G|11=c|41=a|38=7", "35=F|11=d|41=a", "35=q|11=q|530=1|55=ACME"]
        refusals = ["150=8", "35=N|431=7", "35=9", "35=9", "35=r|531=0"]
        await check(client, [*requests, BUY.format("e") + "|1=bob"], *refusals, "150=8|103=15")
        await check(client, ["35=D"] * READ_A_POLL, *["35=3"] * READ_A_POLL)
        venue.node.execute(SetStatus("ACME", TradingStatus.TRADING))
        client = await log_on(venue, client.number + 1)
        await expect(client, "35=A", "35=1")
        resent = [request.replace("|", "|97=Y|", 1) for request in (*requests, BUY.format("e"), BUY.format("f"))]
        await check(client, resent, *refusals, "150=8|103=6", "150=0|11=f")
        await check(client, [BUY.format("e"), resent[-2]], "150=0", "150=I")


async def test_a_large_mass_status_is_a_consistent_snapshot_and_later_reports_wait_for_it(monkeypatch):
    children, read_by_child = read_by_children(monkeypatch), slices.written_by_child
    async with FixVenue() as venue:

        async def trade_meanwhile(pieces):
            found = await read_by_child(pieces)
            venue.order(Side.SELL, 100, 5)
            await asyncio.sleep(0.1)
            return found

        monkeypatch.setattr(slices, "written_by_child", trade_meanwhile)
        client = await venue.log_on(target="RAFTBOOK")
        await check(client, [BUY.format("a"), BUY.format("b"), "35=G|11=c|41=b|38=4"], "150=0", "150=0", "150=5")
        statuses = "128=third|150=I|11=a|39=0|584=m|911=2", "128=third|150=I|11=c|38=4|911=2|912=Y"
        await check(client, ["35=AF|115=third|584=m|585=7", BUY.format("d")], *statuses, "150=F|11=a", "150=0|11=d")
        assert len(children) == 1


async def test_a_mass_status_that_the_node_cannot_read_ends_the_session(monkeypatch):
    async def fail(_pieces):
        raise BusyError("no memory for a child", 1.0)

    read_by_children(monkeypatch)
    monkeypatch.setattr(slices, "written_by_child", fail)
    async with FixVenue() as venue:
        client = await venue.log_on(target="RAFTBOOK")
        _, logout = await client.ask(BUY.format("a"), "35=AF|584=m|585=7")
        assert has(logout, "35=5|58=the node could not read the orders (busy); try again")


async def test_a_closed_connection_leaves_no_reference_cycle():
    gc.disable()
    try:
        async with FixVenue() as venue:
            book = "35=V|262=a|263=1|264=0|267=1|269=0|146=1|55=ACME"
            for target in ("RAFTBOOK", "RAFTBOOK-DC", "RAFTBOOK-MD"):
                client = await venue.log_on(target=target)
                await client.ask(BUY.format("a"), "35=G|11=b|41=a|38=-1", "35=AF|584=m|585=7", "35=D", book)
                (connection,) = map(weakref.ref, venue.server.server_state.connections)
                client.writer.close()
                await asyncio.sleep(1)
                assert connection() is None, target
    finally:
        gc.enable()


async def test_a_logon_is_refused_before_an_upgrade_or_when_the_account_has_too_many_sessions():
    async with FixVenue(node=MemoryNode(is_upgraded=False)) as venue:
        assert "raftbook cluster upgrade" in await (await log_on(venue)).next()
    async with FixVenue() as venue:
        for number in range(MOST_SESSIONS_OF_ACCOUNT):
            await expect(await log_on(venue, sender=f"alice@{number}"), "35=A")
        assert "an account 20" in await (await log_on(venue)).next()
        await check(await log_on(venue, sender="alice@3"), ["35=5"], "35=A", "35=5")
        await check(await log_on(venue), [BUY.format("a")], "35=A", "150=0")


async def test_a_sending_time_reject_comes_after_earlier_answers_and_can_be_resent():
    async with FixVenue() as venue:
        client = await venue.log_on(target="RAFTBOOK")
        client.send(BUY.format("a"))
        client.writer.write(wire(f"{BUY.format('b')}|{client.names}|34=4|52={stamp(time.time() - 600)}"))
        await expect(client, "150=0|11=a", "35=3|45=4|373=10", "35=5")
        client = await log_on(venue, 5)
        await check(client, ["35=2|7=4|16=4"], "35=A", "35=3|45=4|373=10|43=Y")
