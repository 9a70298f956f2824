"""A majority of the voters signs a fill or a balance, and anybody checks that offline."""

import asyncio

import pytest

from raftbook.client import IncompleteWarning
from raftbook.engine import CorrectSettlement, Number, PayDividend
from raftbook.errors import InvalidNoteError, NoQuorumError
from raftbook.notary.notes import Signer
from raftbook.notary.receipts import check_receipt
from raftbook.notary.voters import Voters
from raftbook.serving.server.formats.slices import SMALL_READING
from tests.instance.conftest import InstanceVenue, refusal
from tests.support.contracts import CONTRACTS, trade
from tests.support.keyed_venue import ADMIN
from tests.support.money import take_back

MONEY = (
    "asset USD decimals=4",
    "asset COIN decimals=0",
    "asset IDLE decimals=0",
    "instrument COINUSD price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1 base=COIN quote=USD taker=0.1",
    "alice deposits 1000 USD ref=a",
    "bob deposits 10 COIN ref=b",
)
TRADE = ("bob sell 5 COINUSD @ 10 id=b1", "alice buy 2 COINUSD @ 10 id=a1")


@pytest.fixture
async def client(venue):
    venue.enter(*MONEY)
    return await venue.client(next(iter(venue.nodes)))


def body(receipt):
    return receipt.partition("\n\n")[0].splitlines()[2:]


@pytest.mark.wide
async def test_a_fill_receipt_has_the_fields_of_the_fill(venue, client):
    venue.enter(*TRADE)
    exchange = venue.leader.state.exchange
    text = (
        f"raftbook-receipt-v1\ncluster {venue.leader.cluster_id}\ntrade_id 1\nlog_index {exchange.log_index}\n"
        f"timestamp {exchange.time}\nsymbol COINUSD\naccount alice\norder_id 2\nclient_order_id a1\nside buy\n"
        "price 10.00\nquantity 2\nliquidity taker\nfee 0.0200\nfee_asset USD\ncloses_order true\n"
    )
    receipt = await client.fill_receipt(1)
    assert check_receipt(receipt, await client.voters()) == (text, ("n1", "n2", "n3"))
    (fill,) = await client.fills(account="alice")
    assert [line.split()[0] for line in body(receipt)] == list(fill)


@pytest.mark.wide
async def test_a_new_receipt_marks_a_corrected_fill_and_the_old_receipt_stays_valid(venue, client):
    venue.enter(*TRADE)
    before, voters = await client.fill_receipt(1), await client.voters()
    take_back(venue.leader, 1)
    after = check_receipt(await client.fill_receipt(1), voters)
    assert after.text == check_receipt(before, voters).text + "corrected true\n"
    assert body(await client.balance_receipt())[2:] == ["balance USD 1000.0000"]


async def test_a_lagging_voter_does_not_sign_a_busted_fill_as_valid(venue, client, monkeypatch):
    venue.enter(*TRADE)
    url, lagging = list(venue.nodes.items())[1]
    with monkeypatch.context() as patched:
        patched.setattr(lagging, "on_message", lambda *_: None)
        take_back(venue.leader, 1)
    assert lagging.state.exchange.adjustments.records == []
    answer = await client.at(url).get("/v1/receipts/fill", {"trade_id": "1"})
    assert body(answer.document)[-1] == "corrected true"


@pytest.mark.wide
async def test_an_instance_raises_no_alarm_at_a_settlement_correction_a_dividend_or_a_bust(venue, client):
    instance = await venue.instance()
    contract = "instrument RAIN price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1 quote=USD floor=0 cap=9"
    venue.enter(contract, *TRADE, "bob sell 1 RAIN @ 4 id=b2", "alice buy 1 RAIN @ 4 id=a2", "status RAIN halted")
    venue.enter("settle RAIN 9")
    await asyncio.sleep(1)
    books = instance.auditor.tape_reader.books
    venue.leader.execute(CorrectSettlement("RAIN", Number(0, 0), "it was dry"))
    venue.enter("bob deposits 100 USD ref=c")
    venue.leader.execute(PayDividend("COIN", Number(1, 0), "USD", "bob", "q1"))
    take_back(venue.leader, 1)
    await asyncio.sleep(8)
    status = await instance.status()
    assert (status["status"], status["unchecked"], status["found_fills"]) == ("confirmed", [], 2)
    assert instance.auditor.tape_reader.books is books
    assert (
        books.mirror.exchange.books["RAIN"].settlement_price,
        len(venue.leader.state.exchange.adjustments.records),
    ) == (0, 3)


async def test_the_receipt_of_a_self_trade_has_both_fills(venue, client):
    venue.enter("alice sell 1 ACME @ 10 id=1", "alice buy 1 ACME @ 10 id=2")
    sides = [line for line in body(await client.fill_receipt(1)) if line.startswith(("side", "liquidity"))]
    assert sides == ["side sell", "liquidity maker", "side buy", "liquidity taker"]


@pytest.mark.wide
async def test_a_balance_receipt_includes_only_changes_before_its_time(venue, client):
    venue.enter(*TRADE)
    traded_at = venue.leader.state.exchange.time
    assert body(await client.balance_receipt(before=1)) == ["account alice", "before 1"]
    assert body(await client.balance_receipt(before=traded_at))[2:] == ["balance USD 1000.0000"]
    await asyncio.sleep(60)
    instance = await venue.instance()
    at_instance = (await instance.client.get("/v1/receipts/balance")).document
    for receipt in (await client.balance_receipt(before=traded_at + 1), await client.balance_receipt(), at_instance):
        assert body(receipt)[2:] == ["balance COIN 2", "balance USD 979.9800"]
        assert len(check_receipt(receipt, await client.voters()).signers) >= 2


@pytest.mark.wide
async def test_a_balance_receipt_is_refused_if_it_depends_on_missing_history(venue, client):
    before_gap = venue.leader.state.exchange.time + 1
    first, second, third = venue.nodes.values()
    with first.by_snapshot(), second.by_snapshot(), third.by_snapshot():
        venue.enter("alice deposits 5 USD ref=missed")
    venue.enter(*TRADE)
    assert await refusal(client.balance_receipt(before=before_gap)) == (404, "not_held")
    assert body(await client.balance_receipt())[2:] == ["balance COIN 2", "balance USD 984.9800"]


async def test_no_voter_signs_a_fill_inside_a_history_gap_even_if_it_knows_the_trade(venue, client):
    first, second, third = venue.nodes.values()
    with first.by_snapshot(), second.by_snapshot(), third.by_snapshot():
        venue.enter(*TRADE)
    with pytest.warns(IncompleteWarning):
        assert len(await client.fills(account="alice")) == 1
    assert await refusal(client.fill_receipt(1)) == (404, "not_held")


@pytest.mark.wide
async def test_a_balance_receipt_for_the_near_future_waits_for_that_time(venue, client):
    before = venue.leader.log_time_now + 600_000_000
    asyncio.get_running_loop().call_later(0.1, venue.enter, "alice deposits 5 USD ref=meanwhile")
    assert body(await client.balance_receipt(before=before))[1:] == [f"before {before}", "balance USD 1005.0000"]


@pytest.mark.wide
async def test_a_fill_receipt_preserves_a_negative_price_and_special_characters(venue, client):
    name = '"\\+%~'
    sell, buy = trade("POWER", "-12.50", "1")
    deposits = [{**one, "reference": "more"} for one in CONTRACTS[3:]]
    await (await venue.client(client.url, ADMIN)).submit_many(
        [CONTRACTS[2], *deposits, sell, {**buy, "client_order_id": name}]
    )
    assert {"price -12.50", f"client_order_id {name}"} <= {*body(await client.fill_receipt(1))}


@pytest.mark.wide
async def test_receipts_for_other_accounts_unknown_fills_or_future_times_are_refused(venue, client):
    venue.enter(*TRADE, "carol sell 1 ACME @ 10 id=1", "bob buy 1 ACME @ 10 id=2")
    assert await refusal(client.fill_receipt(1, "bob")) == (403, "forbidden")
    assert await refusal(client.balance_receipt("bob")) == (403, "forbidden")
    assert await refusal(client.fill_receipt(2)) == await refusal(client.fill_receipt(3)) == (404, "unknown_fill")
    assert await refusal(client.balance_receipt(before=2**62)) == (400, "malformed")


@pytest.mark.wide
async def test_a_receipt_is_issued_only_if_a_majority_of_the_voters_is_reachable(venue, client):
    venue.enter(*TRADE)
    _, second, third = venue.listeners.values()
    third.cut(refuse=True)
    venue.leader.disconnect("n3")
    assert check_receipt(await client.fill_receipt(1), await client.voters()).signers == ("n1", "n2")
    second.cut(refuse=True)
    venue.leader.disconnect("n2")
    with pytest.raises(NoQuorumError):
        await client.fill_receipt(1)


async def test_the_receipt_check_rejects_each_kind_of_invalid_receipt(venue, client):
    venue.enter(*TRADE)
    receipt, voters = await client.fill_receipt(1), await client.voters()
    text, _, signatures = receipt.partition("\n\n")
    of_n1 = signatures.splitlines(keepends=True)[0]
    stranger = Signer("n2", bytes(32)).sign(f"{text}\n").signatures[0].format()
    foreign = Voters("f" * 32, 1, Voters.parse(voters).verifiers).format()
    for given, trusted, words in (
        (receipt.replace("quantity 2", "quantity 3"), voters, "does not fit the text"),
        (receipt + of_n1 * 1_000, voters, "64 KiB"),
        (receipt, foreign, "belongs to the cluster"),
        (f"{text}\n\n{of_n1}{of_n1}{stranger}", voters, "only n1 signed it"),
        (voters, voters, "not a receipt"),
    ):
        with pytest.raises(InvalidNoteError, match=words):
            check_receipt(given, trusted)


async def test_receipts_and_instances_need_feature_level_5(tmp_path, stack):
    venue = await InstanceVenue(tmp_path, stack, is_upgraded=False).open()
    client = await venue.client(next(iter(venue.nodes)))
    assert await refusal(client.balance_receipt()) == (409, "feature_not_enabled")
    assert await refusal(client.get("/v1/checkpoint")) == (409, "feature_not_enabled")
    assert (await (await venue.instance()).fault()).code == "feature_not_enabled"


async def test_a_node_serves_checkpoints_and_block_hashes_for_recent_tree_sizes(venue, client):
    await venue.trade(3)
    page = (await client.get("/v1/tape/blocks", {"from": "1"})).document
    assert (page["first"], len(page["hashes"])) == (1, page["size"] - 1)
    assert (await client.get("/v1/checkpoint", {"size": "1"})).document.splitlines()[1] == "1"
    assert await refusal(client.get("/v1/checkpoint", {"size": "99"})) == (503, "not_caught_up")


async def test_the_digest_of_large_books_queues_behind_other_large_reads(venue, client):
    venue.enter(*(f"bob sell 1 ACME @ 900 id=s{number}" for number in range(SMALL_READING + 1)))
    await asyncio.sleep(1)
    async with venue.apps[client.url].exchange_service.slices.reading("another client", SMALL_READING + 1):
        large = asyncio.create_task(client.get("/v1/checkpoint", {"books": "true"}))
        await client.get("/v1/checkpoint")
        await asyncio.sleep(0.2)
        assert not large.done()
    assert "\nbooks " in (await large).document
