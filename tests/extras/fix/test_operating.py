"""An operator lists, ends, resets and forgets sessions, and sees them in the status and in the metrics."""

import asyncio
import json
import time

import httpx2
import pytest
from structlog.testing import capture_logs
from typer.testing import CliRunner

import raftbook
from cli.main import app
from raftbook.client import RaftbookClient
from raftbook.errors import OutcomeUnknownError, ProblemError
from raftbook.security.signing import fix_text_to_sign, sign
from raftbook.serving.process.node_app import NodeApp
from raftbook.vocabulary.commands import ReplaceOrder, SessionLogon
from raftbook.vocabulary.types import MOST_SESSIONS, Number, SessionType, Side
from tests.support.fix_text import stamp
from tests.support.fix_trading import BUY, check, expect, log_on
from tests.support.fix_venue import FixVenue
from tests.support.keyed_venue import ADMIN, ALICES_READER, config_with_keys, venue_of
from tests.support.keyed_venue import ALICE as ALICES_KEY
from tests.support.memory_node import MemoryNode, make_config
from tests.support.server import free_listener, serve, url_of
from tests.support.waiting import until

ALICE = ("alice", "RAFTBOOK")


def create(node: MemoryNode, *accounts: str) -> None:
    for account in accounts:
        node.submissions.enter_for_session(
            account, [(SessionLogon(account, None, SessionType.TRADING, 0, node.origin, 0), None)], b""
        )
    node.cluster_nodes.run()


async def refusal(call) -> ProblemError:
    with pytest.raises(ProblemError) as caught:
        await call
    return caught.value


async def test_resetting_or_forgetting_a_session_needs_a_flag_if_reports_would_be_lost():
    async with (
        FixVenue() as venue,
        RaftbookClient("http://localhost", transport=httpx2.ASGITransport(venue.app)) as admin,
    ):
        client = await log_on(venue)
        await check(client, [BUY.format("a")], "35=A", "150=0")
        (listed,) = await admin.fix_sessions()
        assert listed.items() >= {"node": "n1", "next_incoming": 4, "open_orders": 1, "resendable_reports": 1}.items()
        assert (await admin.cluster())["fix_sessions"] == {"count": 1, "connected": {"n1": 1}, "with_lost_reports": 0}
        assert "connected to n1; 1 sent report could" in (await refusal(admin.reset_fix_session(*ALICE))).detail

        assert (await admin.end_fix_session(*ALICE))["node"] is None
        await expect(client, "")
        assert (await refusal(admin.end_fix_session(*ALICE))).code == "not_connected"
        venue.order(Side.SELL, 100, 1)
        (listed,) = await admin.fix_sessions()
        client = await log_on(venue, listed["next_incoming"])
        await check(client, ["35=2|7=2|16=2", "35=5"], "35=A", "35=1", "150=0|43=Y", "150=F", "35=5")
        assert (client.numbers[0], listed["waiting_reports"]) == (listed["next_outgoing"], 1)

        venue.order(Side.SELL, 100, 1)
        assert (await refusal(admin.reset_fix_session(*ALICE))).code == "reports_at_risk"
        reset = await admin.reset_fix_session(*ALICE, accept_report_loss=True)
        assert (reset["next_incoming"], reset["next_outgoing"], reset["resendable_reports"]) == (1, 1, 0)
        assert await admin.reset_fix_session(*ALICE) == reset, "the waiting report stays, so this needs no flag"
        assert "1 waiting report would be dropped; 1 open" in (await refusal(admin.forget_fix_session(*ALICE))).detail

        venue.shrink(1)
        venue.node.execute(*(ReplaceOrder("alice", None, "a", None, Number(6 + more, 0)) for more in range(110)))
        assert (await admin.cluster())["fix_sessions"]["with_lost_reports"] == 1
        assert "would be dropped" in (await refusal(admin.reset_fix_session(*ALICE))).detail
        await venue.log_on()
        await expect(await log_on(venue, sender="a b"), "35=5", "")
        async with httpx2.AsyncClient(transport=httpx2.ASGITransport(venue.app), base_url="http://localhost") as http:
            lines = (await http.get("/metrics")).text.replace("raftbook_fix_", "").splitlines()
        counts = ['connections{session_type="trading"} 0.0', 'connections{session_type="market_data"} 1.0']
        assert {"sessions 1.0", "refused_logons_total 1.0", "waiting_reports_ratio 1.0", *counts} <= {*lines}

        assert (await admin.forget_fix_session(*ALICE, accept_report_loss=True))["forget_at"] is None
        assert (await admin.fix_sessions(), len(await admin.orders(account="alice"))) == ([], 1)


async def test_reset_and_forget_are_refused_if_the_session_changes_after_the_check():
    async with (
        FixVenue() as venue,
        RaftbookClient("http://localhost", transport=httpx2.ASGITransport(venue.app)) as admin,
    ):
        node = venue.node

        async def after(meanwhile, call) -> str:
            def enter(*arguments):
                del node.submissions.enter_for_session
                meanwhile()
                return node.submissions.enter_for_session(*arguments)

            node.submissions.enter_for_session = enter
            problem = await refusal(call)
            return f"{problem.code}: {problem.detail}"

        await check(await log_on(venue, sender="buy", target="RAFTBOOK-DC"), ["35=5"], "35=A", "35=5")
        told = await after(lambda: venue.order(Side.BUY, 100, 1), admin.forget_fix_session("buy", "RAFTBOOK-DC"))
        assert told.startswith("reports_at_risk: the session has changed")
        logon = SessionLogon("buy", None, SessionType.DROP_COPY, 2, node.origin, 0)
        reset = admin.reset_fix_session("buy", "RAFTBOOK-DC")
        assert await after(lambda: node.submissions.enter_for_session("buy", [(logon, None)], b""), reset) == told
        (listed,) = await admin.fix_sessions()
        assert (listed["node"], listed["waiting_reports"]) == ("n1", 1)


async def test_reusing_old_sequence_numbers_after_a_reset_neither_loses_reports_nor_repeats_requests():
    async with (
        FixVenue() as venue,
        RaftbookClient("http://localhost", transport=httpx2.ASGITransport(venue.app)) as admin,
    ):
        mass_cancel = "35=q|11=q|530=7"
        await check(await log_on(venue), [mass_cancel, BUY.format("a"), "35=5"], "35=A", "35=r", "150=0", "35=5")
        venue.order(Side.SELL, 100, 1)
        await admin.reset_fix_session(*ALICE, accept_report_loss=True)
        late = SessionLogon("alice", None, SessionType.TRADING, 2, venue.node.origin, 0)  # It has not seen the reset.
        venue.node.submissions.enter_for_session("alice", [(late, None)], b"")
        venue.node.cluster_nodes.run()
        assert (await admin.fix_sessions())[0]["node"] is None
        (logout,) = await (await log_on(venue, 5)).ask()
        assert "log on with MsgSeqNum 1" in logout
        client, old = await log_on(venue), f"{mass_cancel}|43=Y|122={stamp(time.time() - 60)}"
        other = old.replace("11=q", "11=r") + "|54=2"
        await check(client, [old, other], "35=A", "150=F", "35=r|531=0", "35=r|531=7")

        await admin.forget_fix_session(*ALICE, accept_report_loss=True)
        client = await log_on(venue, 2)
        await expect(client, "35=A", "35=2|7=1")
        client.number = 0
        client.send(old)
        await expect(client, "35=r|531=0")
        assert len(await admin.orders(account="alice")) == 1


async def test_ending_a_session_is_not_reported_as_done_if_it_failed_or_its_answer_was_lost():
    node = MemoryNode()
    create(node, "alice")
    transport, methods = httpx2.ASGITransport(NodeApp(node)), []

    async def lose_answers(request):
        methods.append(request.method)
        if request.method != "GET":
            raise httpx2.ReadError("reset by peer")
        return await transport.handle_async_request(request)

    async with RaftbookClient("http://localhost", transport=httpx2.MockTransport(lose_answers)) as admin:
        with pytest.raises(OutcomeUnknownError):
            await admin.end_fix_session(*ALICE)
    assert methods.count("POST") == 1
    async with httpx2.AsyncClient(transport=transport, base_url="http://localhost") as http:
        path = "/v1/fix/sessions/alice/RAFTBOOK/end"
        assert (await http.post(path, json={"action": "reset"})).json()["field"] == "body"
        node.entry_takes_ns = 6 * 10**9
        assert (await http.post(path)).json()["code"] == "submission_expired"
        assert node.state.exchange.sessions.get(1).connected_at == node.origin


async def test_a_key_sees_the_sessions_of_its_accounts():
    venue = await venue_of(config_with_keys())
    create(venue.service, "alice", "bob")
    async with venue.client(ALICES_READER) as http:
        assert [one["sender"] for one in (await http.get("/v1/fix/sessions")).json()] == ["alice"]
        assert (await http.get("/v1/fix/sessions?account=bob")).status_code == 403
    async with venue.client(ADMIN) as http:  # This client checks each answer against OpenAPI.
        path = "/v1/fix/sessions/bob/RAFTBOOK"
        answers = [await http.post(path + action) for action in ("/reset", "/end", "/end", "/reset")]
        answers += [await http.get("/v1/cluster"), await http.delete(path), await http.delete(path)]
        assert [answer.status_code for answer in answers] == [409, 200, 409, 200, 200, 200, 404]


async def test_cancel_on_disconnect_has_the_key_of_the_logon_and_a_reset_that_of_the_admin():
    keyed = await venue_of(config_with_keys())
    async with FixVenue(node=keyed.service) as venue, keyed.client(ADMIN) as http:
        client = await venue.connect(*ALICE)
        password = sign(ALICES_KEY.secret, fix_text_to_sign(*ALICE))
        client.send(f"35=A|98=0|108=3600|8013=Y|553={ALICES_KEY.key_id}|554={password}")
        await client.next()
        client.send("35=D|11=a|55=ACME|54=1|38=1|40=2|44=1|59=1")
        await client.next()
        client.send("35=5")
        await until(lambda: keyed.service.state.exchange.sessions.get(1).connected_at is None)
        reset = await http.post("/v1/fix/sessions/alice/RAFTBOOK/reset", params={"accept_report_loss": "true"})
        assert reset.status_code == 200
        acts = (await http.get("/v1/sent-by", params={"order_id": 1})).json()
        (control,) = (await http.get(f"/v1/keys/{ADMIN.key_id}/activity")).json()
    assert [(act["action"], act["key_id"]) for act in acts] == [("order", "alice001"), ("cancel", "alice001")]
    assert (control["action"], control["command"]["action"]) == ("admin", "reset")


def test_an_in_memory_exchange_has_no_fix_sessions():
    with raftbook.in_memory() as exchange:
        assert exchange.fix_sessions() == []
        for control in (exchange.end_fix_session, exchange.reset_fix_session, exchange.forget_fix_session):
            with pytest.raises(ProblemError, match="there is no FIX session alice RAFTBOOK"):
                control(*ALICE)


@pytest.mark.parametrize("count", [2, pytest.param(MOST_SESSIONS, marks=pytest.mark.campaign)])
@pytest.mark.real_loop
async def test_the_command_line_lists_ends_resets_and_forgets_sessions(count):
    listener = free_listener()
    node = MemoryNode(make_config(url_of(listener).removeprefix("http://")))
    create(node, "alice", *(f"desk{number}" for number in range(1, count)))
    async with serve(NodeApp(node), listener) as url:

        async def run(words: str):
            with capture_logs():
                return await asyncio.to_thread(CliRunner().invoke, app, [*words.split(), "--url", url])

        assert f"FIX sessions: {count:,}, connected: {count:,} at n1" in (await run("cluster status -o table")).stdout
        assert (await run("fix sessions -o table")).stdout.count("RAFTBOOK") == count
        assert len(json.loads((await run("fix sessions")).stdout)) == count
        for words, exit_code, told in (
            ("fix end alcie RAFTBOOK", 1, "did you mean alice RAFTBOOK?"),
            ("fix end alice RAFTBOOK-DC", 1, "did you mean alice RAFTBOOK?"),
            (f"fix end desk{count - 1}x RAFTBOOK", 1, f"did you mean desk{count - 1} RAFTBOOK"),
            ("fix end 123 RAFTBOOK", 1, "`raftbook fix sessions` lists"),
            ("fix end a/b RAFTBOOK", 2, "SENDER must be"),
            ("fix reset alice RAFTBOOK", 1, "add --accept-report-loss"),
            ("fix end alice RAFTBOOK -o table", 0, "is closed"),
            ("fix reset alice RAFTBOOK -o json", 0, '"next_outgoing":1,'),
            ("fix forget desk1 RAFTBOOK --accept-report-loss -o table", 0, "is forgotten"),
        ):
            result = await run(words)
            assert (result.exit_code, told in result.output) == (exit_code, True), (words, result.output)
