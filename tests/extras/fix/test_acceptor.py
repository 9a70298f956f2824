"""The interface on sockets, before a real node."""

import asyncio
import json
import random
import re
from datetime import UTC, datetime

import pytest
from structlog.testing import capture_logs
from typer.testing import CliRunner

from cli.main import app
from raftbook.extras.fix.protocol import market
from raftbook.security.signing import format_key
from raftbook.security.tls import NodeTls, client_context
from raftbook.serving.server.formats import slices
from raftbook.serving.service.feeds import delivery
from raftbook.vocabulary.commands import CancelAll, RevokeKey, SetStatus
from raftbook.vocabulary.types import Number, Side, TradingStatus
from tests.engine.script_commands import parse_command
from tests.support.certificates import files_of, make_certificates
from tests.support.fix_text import has
from tests.support.fix_venue import FixVenue
from tests.support.keyed_venue import ACME, ALICES_READER, BOB, KEYS, config_with_keys
from tests.support.large_reads import read_by_children
from tests.support.memory_node import make_config

BOOK = "35=V|262={}|263=1|264={}|267=3|269=0|269=1|269=2|146=1|55=ACME"


async def test_market_data_requests_get_the_expected_answers_and_rejects():
    async with FixVenue(make_config(max_subscriptions_per_connection=2)) as venue:
        client = await venue.log_on()
        assert await client.ask(BOOK.format("a", 1) + "|265=0") == ["35=W|262=a|55=ACME|268=0"]
        venue.order(Side.BUY, 100, 5)
        assert await client.ask() == ["35=W|262=a|55=ACME|268=1|269=0|270=100.00|271=5"]
        venue.order(Side.BUY, 99, 5)
        assert await client.ask("35=e|324=s|55=ACME|263=1") == ["35=f|324=s|55=ACME|326=17"]
        venue.order(Side.SELL, 100, 2)
        trade, book = await client.ask()
        assert (trade, book[-5:]) == ("35=X|262=a|268=1|279=0|269=2|278=1|55=ACME|270=100.00|271=2", "271=3")
        venue.node.execute(SetStatus("ACME", TradingStatus.HALTED))
        assert await client.ask() == ["35=f|324=s|55=ACME|326=2"]
        for status, value in ((TradingStatus.CLOSED, 18), (TradingStatus.AUCTION, 21)):
            venue.node.execute(SetStatus("ACME", status))
            assert f"35=f|324=s|55=ACME|326={value}" in await client.ask()
        other = BOOK.format("b", 0)
        for request, answer in (
            (other.replace("263=1", "263=0"), "35=W|262=b|268=2"),
            (other.replace("ACME", "ACNE"), "35=Y|262=b|281=0"),
            (BOOK.format("a", 0), "281=1"),
            (other, "281=2"),
            (other + "|265=0", "281=5"),
            (other + "|266=N", "281=7"),
            (other.replace("269=2", "269=4"), "281=8"),
            (other.replace("146=1", "146=2"), "35=3|371=146|373=16"),
            ("35=V|262=b|263=2", "35=Y"),
            ("35=e|324=t|55=NONE|263=1", "35=f|326=20"),
            ("35=e|324=s|55=ACME|263=1", "35=j|380=0"),
            ("35=x|320=l|559=4", "35=y|320=l|560=0|393=1|893=Y|146=1|55=ACME|561=1|58=tick_size=0.01"),
            ("35=x|320=l|559=0|55=NONE", "560=2|393=0"),
            ("35=x|320=l|559=1", "560=1"),
            ("35=D|11=a", "380=3|58=a session with RAFTBOOK-MD does not take MsgType D; send it to RAFTBOOK"),
        ):
            (text,) = await client.ask(request)
            assert has(text, answer), (request, text)
        assert await client.ask("35=V|262=a|263=2", "35=e|324=s|263=2") == []
        venue.node.execute(CancelAll("buy"), SetStatus("ACME", TradingStatus.TRADING))
        venue.node.execute(*(ACME._replace(symbol=f"S{number}") for number in range(100)))
        first, last = await client.ask("35=x|320=l|559=4")
        assert (has(first, "393=101|893=N|146=100"), has(last, "893=Y|146=1")) == (True, True)
        both = await client.ask("35=V|262=c|263=0|264=0|267=1|269=0|146=2|55=S1|55=S2")
        assert both == ["35=W|262=c|55=S1|268=0", "35=W|262=c|55=S2|268=0"]


async def test_an_answer_does_not_overtake_a_queued_update(monkeypatch):
    async with FixVenue() as venue:
        client = await venue.log_on()
        await client.ask("35=e|324=s|55=ACME|263=1")
        monkeypatch.setattr(delivery, "SLICE_WRITES", 0)
        venue.node.execute(SetStatus("ACME", TradingStatus.HALTED))
        while not venue.app.exchange_service.delivery._unwritten:  # noqa: ASYNC110
            await asyncio.sleep(0)
        venue.node.execute(SetStatus("ACME", TradingStatus.TRADING))
        assert await client.ask("35=e|115=third|324=t|55=ACME|263=0") == [
            "35=f|324=s|55=ACME|326=2",
            "35=f|128=third|324=t|55=ACME|326=17",
        ]
        monkeypatch.setattr(delivery, "SLICE_WRITES", 1)
        assert await client.next() == "35=f|324=s|55=ACME|326=17"


@pytest.mark.parametrize("largest_copy", [100, 0], ids=["by the loop", "by a child"])
async def test_a_large_book_arrives_complete_and_before_later_answers(monkeypatch, largest_copy):
    read_by_children(monkeypatch)
    monkeypatch.setattr(slices, "LARGEST_COPY", largest_copy)
    monkeypatch.setattr(slices, "SLICE_BYTES", 50)
    async with FixVenue() as venue:
        client = await venue.log_on()
        venue.node.execute(ACME._replace(symbol="EMPTY"))
        for price in range(1, 21):
            venue.order(Side.BUY, price, 5)
        levels = "".join(f"|269=0|270={price}.00|271=5" for price in range(20, 0, -1))
        once = "35=V|115=third|262=a|263=0|264=0|267=1|269=0|146=2|55=ACME|55=EMPTY"
        assert await client.ask(once, BOOK.format("b", 0)) == [
            f"35=W|128=third|262=a|55=ACME|268=20{levels}",
            "35=W|128=third|262=a|55=EMPTY|268=0",
            f"35=W|262=b|55=ACME|268=20{levels}",
        ]
        venue.order(Side.BUY, 21, 1)
        assert await client.ask() == ["35=X|262=b|268=1|279=0|269=0|55=ACME|270=21.00|271=1"]


async def test_a_depth_limited_subscription_is_refused_if_it_would_truncate_a_very_deep_book(monkeypatch):
    monkeypatch.setattr(market, "MAX_CUT_DEPTH", 1)
    async with FixVenue() as venue:
        client, other = await venue.log_on(), await venue.log_on("bob")
        await client.ask(BOOK.format("a", 2))
        for price in (1, 2):
            venue.order(Side.BUY, price, 5)
            assert has(*await client.ask(), f"35=X|270={price}.00")
        venue.order(Side.BUY, 3, 5)
        assert has(*await client.ask(), f"35=5|58=ACME: {market.TOO_DEEP}")
        assert has(*await other.ask(BOOK.format("a", 2)), "35=Y|281=5")
        assert has(*await other.ask(BOOK.format("a", 2).replace("263=1", "263=0")), "35=W|268=2")


async def test_a_contract_shows_negative_prices_and_is_unlisted_when_it_ends():
    units = "price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1"
    lines = ("asset EUR decimals=2", f"instrument POWER {units} quote=EUR floor=-5 cap=20", "a deposits 9 EUR ref=r")
    async with FixVenue() as venue:
        client = await venue.log_on()
        venue.node.execute(*map(parse_command, (*lines, "a buy 1 POWER @ -2 id=a")))
        (book,) = await client.ask("35=V|262=c|263=0|264=0|267=1|269=0|146=1|55=POWER")
        (listed,) = await client.ask("35=x|320=l|559=0|55=POWER")
        assert has(book, "270=-2.00")
        assert has(listed, "58=tick_size=0.01 floor_price=-5.00 cap_price=20.00")
        venue.node.execute(SetStatus("POWER", TradingStatus.ENDED))
        assert await client.ask("35=e|324=s|55=POWER|263=0") == ["35=f|324=s|55=POWER|326=4"]
        assert has(*await client.ask("35=x|320=l|559=4"), "393=1|55=ACME")


async def test_a_bid_and_an_offer_at_the_floor_of_a_contract_keep_their_sides():
    units = "price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1"
    lines = ("asset EUR decimals=0", f"instrument P {units} quote=EUR floor=-5 cap=20", "a deposits 99 EUR ref=r")
    async with FixVenue() as venue:
        client = await venue.log_on()
        venue.node.execute(*map(parse_command, (*lines, "status P auction")))
        await client.ask("35=V|262=c|263=1|264=0|265=1|267=2|269=0|269=1|146=1|55=P")
        for entry_type, side in enumerate(("buy", "sell")):
            venue.node.execute(parse_command(f"a {side} 1 P @ -5 id={side}"))
            assert has(*await client.ask(), f"268=1|279=0|269={entry_type}|55=P|270=-5|271=1")


@pytest.mark.parametrize("step_events", [1, 1_000])
async def test_subscribed_books_match_the_exchange_at_every_depth(monkeypatch, step_events):
    monkeypatch.setattr(delivery, "STEP_EVENTS", step_events)
    draw, books, traded = random.Random(1), {depth: {} for depth in (0, 1, 3)}, []
    async with FixVenue() as venue:
        client = await venue.log_on()
        await client.ask(*(BOOK.format(depth, depth) for depth in books))
        for _ in range(40):
            for _ in range(draw.randint(1, 4)):
                side, more = draw.choice([*Side]), draw.choice([{}, {"display_quantity": Number(2, 0)}])
                venue.order(side, draw.randint(95, 102) + 3 * (side is Side.SELL), draw.randint(3, 9), **more)
            if draw.random() < 0.1:
                venue.node.execute(CancelAll("buy"))
            for text in await client.ask():
                depth = int(re.search(r"262=(\d)", text)[1])
                for action, kind, price, size in re.findall(r"279=(.)\|269=(.).*?270=(\d+)\.00\|271=(\d+)", text):
                    if kind == "2":
                        traded.append(depth)
                        continue
                    assert (books[depth].pop((kind, int(price) * 100), None) is None) == (action == "0")
                    if action != "2":
                        books[depth][kind, int(price) * 100] = int(size)
            for depth, book in books.items():
                sides = enumerate(venue.node.state.exchange.depth("ACME", depth or None))
                assert book == {(str(kind), price): size for kind, levels in sides for price, size in levels}
        assert traded.count(1) == len(venue.node.state.exchange.books["ACME"].trades) > 10
        with venue.node.by_snapshot():
            venue.order(Side.BUY, 200, 1)
        assert "missed trades" in (await client.ask())[0]


async def test_a_lagging_subscriber_to_the_best_levels_catches_up_over_several_messages(monkeypatch):
    monkeypatch.setattr(delivery, "STEP_EVENTS", 1)
    async with FixVenue() as venue:
        clients = [await venue.log_on(name) for name in ("alice", "bob")]
        for price in (1, 2, 3, 4):
            venue.order(Side.BUY, price, 5)
        for client in clients:
            await client.ask(BOOK.format("a", 1))
        with monkeypatch.context() as busy:
            busy.setattr(delivery.Delivery, "_deliver", lambda _: None)
            for price in (4, 3):
                venue.order(Side.SELL, price, 5)
        venue.order(Side.SELL, 2, 1)
        for client in clients:
            *steps, last = await client.ask()
            assert steps == [f"35=X|262=a|268=1|279=0|269=2|278={5 - at}|55=ACME|270={at}.00|271=5" for at in (4, 3)]
            levels = "279=2|269=0|55=ACME|270=4.00|271=0|279=0|269=0|55=ACME|270=2.00|271=4"
            assert last == f"35=X|262=a|268=3|279=0|269=2|278=3|55=ACME|270=2.00|271=1|{levels}"


async def test_a_refused_logon_with_a_high_sequence_number_gets_no_answer_and_its_password_is_not_logged():
    async with FixVenue(config_with_keys()) as venue:
        client = await venue.connect(target="RAFTBOOK")
        client.number = 6
        with capture_logs() as lines:
            assert await client.ask("35=A|108=9|553=nobody|554=hunter2") == []
        assert ("Logon refused" in str(lines), "hunter2" in str(lines)) == (True, False)
        assert venue.node.state.exchange.sessions.records() == []


async def test_the_log_says_who_was_refused_and_what_to_check():
    async with FixVenue() as venue:
        misnamed, browser = await venue.connect(target="WRONG"), await venue.connect()
        misnamed.number = 6
        with capture_logs() as lines:
            browser.writer.write(b"GET / HTTP/1.1\r\n\r\n")
            assert (await browser.next(), await misnamed.ask("35=A|108=9")) == ("", [])
        reasons = {(line.get("sender"), line.get("target")): line["reason"] for line in lines}
        assert "tag 56 must be RAFTBOOK" in reasons["alice", "WRONG"]
        assert "check that the client speaks FIX" in reasons[None, None]


def test_the_fix_password_command_warns_if_the_comp_ids_look_swapped():
    for names, is_swapped in ((["RAFTBOOK-DC", "bob"], True), (["bob", "RAFTBOOK-DC"], False)):
        result = CliRunner().invoke(app, ["fix", "password", *names], env={"RAFTBOOK_API_KEY": format_key(BOB)})
        assert ("`raftbook fix password bob RAFTBOOK-DC`" in result.stderr) == is_swapped


def login(key, sender="alice", target="RAFTBOOK-MD") -> str:
    arguments = ["fix", "password", sender, target, "--output", "json"]
    told = json.loads(CliRunner().invoke(app, arguments, env={"RAFTBOOK_API_KEY": format_key(key)}).stdout)
    return f"|553={told['username']}|554={told['password']}"


async def test_logon_over_tls_checks_the_password_account_and_role_of_the_key(tmp_path):
    files = files_of(make_certificates(tmp_path, ["n1"]), "n1")
    tls = NodeTls.load(files, "n1", hosts=["127.0.0.1"], require_client_certificates=False, now=datetime.now(UTC))
    options = {"ssl": client_context(files.ca_file)}
    async with FixVenue(config_with_keys(), tls.for_clients) as venue:
        venue.node.execute(*KEYS)
        own = login(ALICES_READER)
        first = await venue.log_on(more=own, **options)
        for sender, target, more, reason in (
            ("alice", "RAFTBOOK-MD", "", "raftbook fix password alice RAFTBOOK-MD"),
            ("alice@2", "RAFTBOOK-MD", own, "Password (554)"),
            ("alice", "RAFTBOOK-MD", login(BOB), "not for alice"),
            ("alice", "RAFTBOOK", login(ALICES_READER, target="RAFTBOOK"), "needs a trade key"),
        ):
            (logout,) = await (await venue.connect(sender, target, **options)).ask(f"35=A|108=9{more}")
            assert logout.startswith("35=5")
            assert reason in logout
        assert await first.ask("35=B") != []
        second = await venue.log_on(more=own, **options)
        assert await first.next() == ""
        venue.node.execute(RevokeKey(ALICES_READER.key_id))
        assert ("was revoked" in await second.next(), await second.next()) == (True, "")
        trader = await venue.log_on("bob", login(BOB, "bob", "RAFTBOOK"), target="RAFTBOOK", **options)
        assert has((await trader.ask("35=D|11=a|55=ACME|54=1|38=5|40=2|44=100"))[0], "150=0|1=bob")
        venue.node.execute(RevokeKey(BOB.key_id))
        assert ("was revoked" in await trader.next(), await trader.next()) == (True, "")


async def test_a_stale_node_or_a_full_disk_closes_sessions_without_logout_and_stops_listening():
    async with FixVenue() as venue:
        for trouble in (lambda: setattr(venue.node, "stale_since", 1), venue.node.fill_disk):
            client = await venue.log_on()
            trouble()
            assert await client.next() == ""
            with pytest.raises(ConnectionRefusedError):
                await venue.connect()
            venue.node.stale_since = None
            await asyncio.sleep(1)


async def test_slow_or_silent_clients_are_dropped_without_affecting_others():
    limits = {"subscriber_backlog_bytes": 4096, "max_connections": 3, "header_timeout_s": 1, "write_timeout_s": 1}
    async with FixVenue(make_config(**limits)) as venue:
        good, deaf, silent = await venue.log_on("good"), await venue.log_on("deaf"), await venue.connect()
        assert await (await venue.connect()).ask("35=A|108=9") == []
        assert await silent.next() == ""
        deaf.writer.transport.pause_reading()
        for _ in range(2_000):
            deaf.send("35=1|112=" + "x" * 250)
        await asyncio.sleep(0.5)
        assert 0 < venue.server.figures().held_body_bytes < 400_000
        with capture_logs() as lines:
            await asyncio.sleep(2)
        assert venue.server.figures()[:2] == (1, 0)
        assert "the client has read nothing for 1 s" in str(lines)
        slow = await venue.log_on("slow")
        await slow.ask(*(BOOK.format(f"{number:250}", 0) for number in range(60)))
        slow.writer.transport.pause_reading()
        while not venue.app.exchange_service.delivery.figures.dropped:
            venue.order(Side.BUY, 1, 1)
            await asyncio.sleep(0.01)
        assert len(await good.ask("35=B")) == 1


async def test_a_client_over_its_rate_limit_is_delayed_instead_of_rejected():
    async with FixVenue(make_config(address_requests_per_s=2)) as venue:
        client = await venue.log_on()
        answers = asyncio.create_task(client.ask(*["35=1|112=a"] * 5))
        for _ in range(3):
            await asyncio.sleep(1)
            assert not answers.done()
            venue.node.wait(1)
        assert await asyncio.wait_for(answers, 5) == ["35=0|112=a"] * 5
