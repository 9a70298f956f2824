"""Calls that name no account, orders as arguments, and the errors of wrong calls."""

import asyncio
import json
from copy import deepcopy
from pathlib import Path

import pytest
from msgspec import UNSET

import raftbook
from raftbook.client import RaftbookClient
from raftbook.client.policy.pacing import Window
from raftbook.errors import ConfigError, InvalidCommandError, InvalidKeyError, UnreachableError
from raftbook.security.signing import format_key
from raftbook.vocabulary.commands import RevokeKey
from raftbook.vocabulary.types import Role
from tests.support.api_keys import creation_of, key_of
from tests.support.client.access import ALICE, KEY, ORDER, locked_node


@pytest.fixture
def alice():
    with raftbook.in_memory("single", account="alice") as exchange:
        yield exchange


def owner(report):
    return report["order"]["account"] if report["status"] == "accepted" else report["reason"]


@pytest.mark.parametrize(
    ("named", "expected"),
    [
        ({}, "alice"),
        ({"account": "bob"}, "bob"),
        ({"Account": "bob"}, "bob"),
        ({"account": "default"}, "default"),
        ({"account": ""}, "malformed"),
        ({"Account": ""}, "malformed"),
    ],
)
def test_a_command_without_an_account_uses_the_account_of_the_client(alice, named, expected):
    assert owner(alice.submit(ORDER | named)) == owner(deepcopy(alice).submit(ORDER | named)) == expected


@pytest.mark.wide
@pytest.mark.parametrize("column", ["account", "Account"])
def test_an_empty_account_cell_in_a_data_frame_is_refused_and_holds_up_no_cancel(alice, column):
    import pandas as pd  # noqa: PLC0415 (slow to import)

    frame = pd.DataFrame([ORDER | {column: "bob"}, ORDER])
    with pytest.raises(InvalidCommandError, match="row 1 of the data frame is empty"):
        alice.submit_many(frame)
    assert alice.orders(account="bob") == alice.orders(account="default") == []
    reports = alice.submit_many(pd.DataFrame([ORDER, {"op": "cancel_all", column: "bob"}]))
    assert [(one["status"], one.get("field")) for one in reports] == [("rejected", "account"), ("accepted", None)]
    assert [*map(owner, alice.submit_many(frame.drop(columns=column)))] == ["alice", "alice"]


def test_private_reads_default_to_the_account_of_the_client(alice):
    for account in ("bob", UNSET):
        alice.sell("ACME", 2, price=5, account=account, client_order_id="a")
        alice.buy("ACME", 2 if account else 1, price=5, account="carol")
    with alice.own_orders() as feed:
        own = [
            *alice.orders(status="all"),
            *alice.fills(),
            alice.order(client_order_id="a"),
            alice.account(),
            next(feed),
        ]
    assert [one["account"] for one in own] == ["alice"] * 5
    assert [len(page) for what in ("fills", "trades") for page in alice.history(what)] == [1, 2]
    assert len(alice.fills(account="carol")) == 2


def test_limits_set_for_account_none_apply_to_all_accounts_even_if_the_client_has_an_account(alice):
    alice.set_account_limits(None, max_open_orders=1)
    assert [alice.buy("ACME", 1, price=1, account="bob")["status"] for _ in "12"] == ["accepted", "rejected"]
    with alice.session() as session:
        session.submit(ORDER)
    assert len(alice.orders()) == 1
    alice.cancel_all()
    assert (len(alice.orders()), len(alice.orders(account="bob"))) == (0, 1)


def test_cancel_and_replace_use_the_account_of_the_given_order_or_report(alice):
    report = alice.sell("ACME", 5, price=9, account="bob")
    assert alice.replace(report, price=8)["order"]["price"] == "8.00"
    assert alice.cancel(*alice.orders(account="bob"))["order"]["status"] == "canceled"


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"status": "rejected"}, "rejected command"),
        ({"status": "pending"}, "is pending"),
        ({"status": "skipped"}, "is skipped"),
        ({"orders": []}, "of a list"),
        ({"order": None}, "expected an order"),
    ],
)
def test_cancel_and_replace_refuse_a_report_without_exactly_one_accepted_order(alice, change, words):
    report = alice.submit(ORDER)
    for call in (alice.cancel, alice.replace):
        with pytest.raises(ValueError, match=words):
            call(report | change)
    assert alice.log_index == report["log_index"]


@pytest.mark.parametrize(
    ("call", "error", "words"),
    [
        (lambda one: one.place_order, AttributeError, "did you mean buy or sell or submit"),
        (lambda one: one.create_instrument, AttributeError, r"did you mean add_instrument\?"),
        (lambda one: one.create_account, AttributeError, "begins with its first deposit or order"),
        (lambda _: raftbook.Client, AttributeError, r"use raftbook.connect\(url\)"),
        (lambda _: raftbook.AsyncClient, AttributeError, r"RaftbookClient\(url\) with asyncio"),
        (lambda one: one.transfer_many, AttributeError, "did you mean transfer_list or submit_many"),
        (lambda one: one.balances(as_of=1), TypeError, r"use balances\(before=…\)"),
        (lambda one: one.get_balance, AttributeError, "did you mean balances"),
        (lambda one: one.book("ACME").asks, AttributeError, r'use book\["asks"\]'),
        (lambda _: RaftbookClient().__enter__(), TypeError, "async with"),
        (lambda one: one.buy("ACME", 4, 100), TypeError, r"the call is buy\(symbol, quantity, price=…"),
        (lambda one: one.cancel(7), ValueError, "order_id=…"),
        (lambda one: one.cancel(one.submit(ORDER), order_id=7), ValueError, "leave out"),
        (lambda one: one.cancel_after(30), TypeError, "timeout_s=30"),
        (lambda one: one.cancel_all(), TypeError, 'give account="alice"'),
        (lambda one: next(one.own_orders()), TypeError, 'give account="alice"'),
        (lambda _: RaftbookClient(account=""), ConfigError, "account: this name is not valid"),
        (lambda _: RaftbookClient(api_key=Path("alice.key")), InvalidKeyError, "read_text"),
    ],
)
def test_the_error_for_a_misused_method_shows_the_correct_call(call, error, words):
    with raftbook.in_memory("single") as exchange, pytest.raises(error, match=words):
        call(exchange)


def test_a_live_book_has_no_prices_before_it_is_opened(alice):
    alice.submit(ORDER)
    book = alice.local_book("ACME")
    for name in ("bids", "asks", "top", "last_price", "indication"):
        with pytest.raises(RuntimeError, match=r"use `with client\.local_book"):
            getattr(book, name)
    assert (book.stale_since is None, "not open" in book._repr_html_()) == (False, True)
    with book:
        assert book.stale_since is None
    assert book.bids == [("1.00", "1")]


async def test_a_live_book_is_stale_while_it_opens(client):
    book = client.local_book("ACME")
    opening = asyncio.create_task(book.__aenter__())
    await asyncio.sleep(0)
    assert (book.asks, book.stale_since is None) == ([], False)
    await (await opening).__aexit__()


@pytest.mark.parametrize("text", [json.dumps({"key": KEY})[:-1], json.dumps({"secret": KEY}), f"key: {KEY}"])
def test_the_error_for_a_damaged_key_file_does_not_quote_it(text):
    with pytest.raises(InvalidKeyError) as caught:
        RaftbookClient(api_key=text)
    assert KEY[-20:] not in str(caught.value)


async def in_calls(client, commands):
    """Concurrent requests may overtake each other on the network, so only one call gets a slot at a time."""
    client._connection.pending.slots.get().window = Window(1)
    return await asyncio.gather(*map(client.submit, commands))


async def in_a_session(client, commands):
    async with client.session() as session:
        return await asyncio.gather(*map(session.send, commands))


async def in_a_pipeline(client, commands):
    return [report async for _, report in client.pipeline(commands)]


async def in_one_request(client, commands):
    return await client.submit_once(commands, wait_s=1)


def delay_reads(client, failures=0):
    """Returns the paths of the client's reads. Each takes 0.1 s, and the first ones fail."""
    get, paths = client._connection.get, []

    async def slow(path):
        paths.append(path)
        await asyncio.sleep(0.1)
        if len(paths) <= failures:
            raise UnreachableError("no answer")
        return await get(path)

    client._connection.get = slow
    return paths


@pytest.mark.parametrize("send", [in_calls, in_a_session, in_a_pipeline, in_one_request])
async def test_the_account_of_an_api_key_is_looked_up_only_once(send):
    named = ORDER | {"account": "alice"}
    async with locked_node() as (url, _), RaftbookClient(url, api_key=json.dumps({"key": KEY}) + "\n") as client:
        paths = delay_reads(client)
        await send(client, [named, named])
        assert paths == []
        reports = [*await send(client, [ORDER, named, ORDER]), *await send(client, [ORDER])]
        assert [(owner(one), one["order"]["order_id"]) for one in reports] == [("alice", n) for n in (3, 4, 5, 6)]
        assert paths == ["/v1/key"]


async def test_a_failed_account_lookup_does_not_disconnect_a_session():
    async with locked_node() as (url, _), RaftbookClient(url, api_key=KEY) as client:
        delay_reads(client, failures=3)
        async with client.session() as session:
            hasty, patient = session.send(ORDER, wait_s=0.2), session.send(ORDER)
            with pytest.raises(UnreachableError, match="could not be sent in time: no answer"):
                await hasty
            assert ((await patient)["order"]["order_id"], session.reconnections) == (1, 0)


@pytest.mark.parametrize(("accounts", "expected"), [(["*"], "default"), (["ann", "bob"], "forbidden")])
async def test_a_key_for_several_accounts_sets_no_default_account(accounts, expected):
    key = key_of(Role.TRADE, "several1")
    async with locked_node() as (url, node), RaftbookClient(url, api_key=format_key(key)) as client:
        node.execute(creation_of(key, *accounts))
        assert owner(await client.submit(ORDER)) == expected


async def test_a_key_sets_no_default_account_if_the_venue_does_not_require_keys(nodes):
    nodes.service.execute(creation_of(ALICE, "alice"))
    async with RaftbookClient(nodes.first, api_key=KEY) as client:
        assert owner(await client.submit(ORDER)) == "default"


@pytest.mark.wide
@pytest.mark.parametrize("name", ["account", "Account", "acct", "Account ID"])
def test_a_data_frame_index_supplies_the_account_unless_a_column_does(alice, name):
    import pandas as pd  # noqa: PLC0415 (slow to import)

    frame = pd.DataFrame([ORDER, ORDER], index=pd.Index(["bob", "dan"], name=name))
    for indexed in (frame, frame.set_index("symbol", append=True)):
        assert [*map(owner, alice.submit_many(indexed))] == ["bob", "dan"]
    for column in ("account", "Account"):
        assert [*map(owner, alice.submit_many(frame.assign(**{column: "carol"})))] == ["carol"] * 2


async def test_a_pipeline_retries_a_failed_account_lookup_until_it_times_out():
    async with locked_node() as (url, _), RaftbookClient(url, api_key=KEY) as client:
        delay_reads(client, failures=20)
        with pytest.raises(UnreachableError, match="no answer"):
            await anext(client.pipeline([ORDER], stall_timeout_s=1))
        reports = await in_a_pipeline(client, [ORDER, ORDER | {"account": "alice"}])
        assert [(owner(one), one["order"]["order_id"]) for one in reports] == [("alice", 1), ("alice", 2)]


async def test_a_pipeline_with_a_revoked_key_asks_for_the_account_only_once():
    async with locked_node() as (url, node), RaftbookClient(url, api_key=KEY) as client:
        await client.cluster()
        node.execute(RevokeKey(ALICE.key_id))
        paths = delay_reads(client)
        with pytest.raises(raftbook.RaftbookError, match="revoked"):
            await in_a_pipeline(client, [ORDER])
        assert paths == ["/v1/key"]


async def test_cancel_all_logs_the_warning_if_the_account_is_unknown(nodes, caplog):
    async with RaftbookClient(nodes.first, account="alice") as client:
        await client.cancel_all()  # A program may begin so, before its account is known.
        await in_calls(client, [ORDER] * 3)
        report = await client.cancel_all("alcie")
        await client.cancel_all("alice")
    assert [one for one in caplog.messages if "cancel_all" in one] == [
        f"cancel_all(account='alcie'): {report['warning']}"
    ]
