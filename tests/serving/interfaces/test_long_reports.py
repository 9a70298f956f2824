"""The report of a command with very many events is shortened, and says where the history has the rest."""

import asyncio
import json

import pytest

from raftbook.vocabulary.readers.long_reports import MOST_EVENTS
from raftbook.vocabulary.types import WorkLimits
from tests.engine.script_commands import parse_command
from tests.extras.binance.conftest import open_market
from tests.extras.binance.signing import Trader, done
from tests.serving.interfaces.traders import V1_INTERFACES
from tests.support.keyed_venue import ADMIN, ALICE, BOB, config_with_keys, venue_of
from tests.support.long_reports import KEPT, ORDERS, followed, sell_many, shorten_reports
from tests.support.memory_node import MemoryNode
from tests.support.sample_orders import order, sell
from tests.support.server import serve
from tests.support.stream_client import open_stream
from tests.support.stream_market import open_stream_market

SWEEP = order("sweep", price="100", quantity=str(ORDERS + 5), time_in_force="ioc")


@pytest.fixture
async def venue():
    venue = await venue_of(config_with_keys())
    shorten_reports(venue.service)
    sell_many(venue.service)
    return venue


def kinds(report):
    return [event["event"] for event in report["events"]]


def test_reports_that_were_complete_at_level_5_are_never_shortened():
    """Each match can end one list's other order and start two exits. The last triggered stop can sweep too."""
    limits = WorkLimits()
    assert max(3 * 10_000 + 1, 2 * 5 * limits.matches + limits.command_events) < MOST_EVENTS


@pytest.mark.parametrize("kind", V1_INTERFACES, ids=lambda interface: interface.__name__)
async def test_a_report_with_too_many_trades_keeps_its_last_event_and_links_to_them(venue, kind):
    async with serve(venue.app) as url, kind.open(url, venue.service, ALICE, 30) as interface:
        report = await interface.place(SWEEP)
    assert kinds(report) == ["order_accepted", *["trade"] * (KEPT - 1), "order_canceled"]
    assert (report["order"]["status"], report["order"]["filled_quantity"]) == ("canceled", str(ORDERS))

    venue.service.execute(*map(parse_command, ("bob sell 1 ACME @ 99 id=x", "alice buy 1 ACME @ 99 id=y")))
    async with venue.client(ALICE) as alice:
        trades, ended = [await followed(alice, path) for path in report["omitted"].values()]
        assert (await alice.get(f"/v1/submissions/{report['origin']}/{report['origin_sequence']}")).json() == report
    assert (len(trades), trades[: KEPT - 1]) == (ORDERS, report["events"][1:-1])
    assert [one["client_order_id"] for one in ended] == ["sweep"]
    assert "bob" not in json.dumps([report, trades, ended])


@pytest.mark.parametrize(
    ("key", "command", "closing"),
    [
        (BOB, {"op": "cancel_all", "account": "bob"}, "mass_canceled"),
        (ADMIN, {"op": "clear_book", "symbol": "ACME"}, "book_cleared"),
        (ADMIN, {"op": "set_status", "symbol": "ACME", "status": "ended"}, "status_changed"),
        (ADMIN, {"op": "set_account_status", "account": "bob", "status": "blocked"}, "account_changed"),
    ],
)
async def test_a_shortened_mass_cancel_report_keeps_its_closing_event_and_links_to_all_orders(
    venue, key, command, closing
):
    async with venue.client(key) as client, venue.client(ALICE) as alice:
        (report,) = (await client.post("/v1/commands", json=[command])).json()
        ended = await followed(client, report["omitted"]["ended_orders"])
        assert await followed(alice, report["omitted"]["ended_orders"]) == []
        assert (await alice.get(f"/v1/submissions/{report['origin']}/{report['origin_sequence']}")).status_code == 404
    assert (kinds(report).count(closing), len(report["events"]) <= KEPT + 1) == (1, True)
    assert [one["client_order_id"] for one in ended] == [f"b{number}" for number in range(ORDERS)]


async def test_a_shortened_uncross_report_keeps_the_status_change(venue):
    auction = {"op": "set_status", "symbol": "ACME", "status": "auction"}
    commands = [auction, {"op": "new", **SWEEP, "time_in_force": "gtc"}, {"op": "uncross", "symbol": "ACME"}]
    async with venue.client(ADMIN) as admin:
        *_, report = (await admin.post("/v1/commands", json=commands)).json()
        assert len(await followed(admin, report["omitted"]["trades"])) == ORDERS
    assert {"auction_uncrossed", "status_changed"} < {*kinds(report)}


@pytest.mark.parametrize("most", [ORDERS, ORDERS + 1])
async def test_a_complete_report_has_no_omitted_field(venue, most):
    shorten_reports(venue.service, most)
    async with venue.client(BOB) as bob:
        report = (await bob.delete("/v1/orders", params={"account": "bob"})).json()
    assert (len(report["events"]), "omitted" in report) == (ORDERS + 1, False)


async def test_a_long_result_is_shortened_once_and_is_freed_with_its_report():
    service = MemoryNode(config_with_keys(reports_kept=1, max_commands_per_request=1))
    shorten_reports(service)
    service.execute(parse_command("instrument ACME price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1"))
    sell_many(service)
    (report,) = await service.submissions.submit([parse_command("bob cancel_all")], wait_s=1)
    (again,) = await service.submissions.submission(report.origin, report.sequence, 1, wait_s=0)
    assert again.execution.result.events is report.execution.result.events
    sell_many(service, "later")
    assert service.submissions._publisher._long == {}


async def test_a_client_of_binance_gets_all_canceled_orders_but_only_the_first_fills():
    service = MemoryNode()
    shorten_reports(service)
    async with open_market(service) as http:
        alice = Trader(http, service, "alice")
        service.execute(*map(parse_command, ("alice deposits 99999 USD ref=a", "bob deposits 999 COIN ref=b")))
        service.execute(*(parse_command(f"bob sell 1 SPOT @ 10 id=b{number}") for number in range(ORDERS)))
        placed = done(await alice.ask("POST", "order", symbol="SPOT", side="BUY", type="MARKET", quantity=ORDERS))
        assert (placed["status"], float(placed["executedQty"]), len(placed["fills"])) == ("FILLED", ORDERS, KEPT - 1)
        assert len(done(await alice.ask("GET", "myTrades", symbol="SPOT", orderId=placed["orderId"]))) == ORDERS

        service.execute(*(parse_command(f"alice buy 1 SPOT @ 10 id=a{number}") for number in range(ORDERS)))
        assert len(done(await alice.ask("DELETE", "openOrders", symbol="SPOT"))) == ORDERS


async def test_a_long_report_does_not_get_its_client_dropped_as_too_slow():
    async with (
        open_stream_market(subscriber_backlog_bytes=1 << 16) as market,
        open_stream(market.url, max_size=None) as client,
    ):
        await market.enter(*(order(f"a{number}") for number in range(990)))
        await client.ask("subscribe", channel="trades", symbol="ACME")
        client.connection.transport.pause_reading()
        taken = market.service.taken
        await client.say("cancel_all", account="alice")
        await market.service.has_taken(taken + 1)
        await market.enter(order("x"), sell("y"))
        await asyncio.sleep(0.1)
        client.connection.transport.resume_reading()
        assert len((await client.hear())["report"]["events"]) == 991
        assert (await client.hear())["channel"] == "trades"
