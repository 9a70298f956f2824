"""The order flow of AMZN on Nasdaq, 2012-06-21, through the exchange: the book of every line must be Nasdaq's."""

import gzip
from collections import defaultdict
from itertools import islice
from typing import TYPE_CHECKING

import pytest

from raftbook.engine import (
    AddAsset,
    Command,
    Deposit,
    Entry,
    Exchange,
    Execution,
    Number,
    OrderStatus,
    RaiseLevel,
    Run,
    Trade,
)
from tests.support.recorded_flow import INSTRUMENT, RecordedCommand, read_recorded_flow

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.campaign

FLOW = "AMZN_flow_5.csv.gz"
BOOK = "AMZN_2012-06-21_34200000_57600000_orderbook_5.csv.gz"
LEVELS = 5
LAST_ROW = 155_935
"""The whole day."""
NO_ASK, NO_BID = (9_999_999_999, 0), (-9_999_999_999, 0)


def book_line(exchange: Exchange) -> list[int]:
    """The best five levels as the source file writes them: ask price, ask size, bid price, bid size, and the next."""
    bids, asks = exchange.depth("AMZN", LEVELS)
    asks += [NO_ASK] * (LEVELS - len(asks))
    bids += [NO_BID] * (LEVELS - len(bids))
    return [value for ask, bid in zip(asks, bids, strict=True) for value in (*ask, *bid)]


TRADERS = 7
ASSETS = ("USD", "AMZN")


def backed_by_money() -> list[Command]:
    """Every trader has plenty of dollars and of shares. A maker gets 0.2 %, a taker pays 0.3 %."""
    deposits = [
        Deposit(f"trader-{number}", asset, Number(amount, 0), asset)
        for number in range(TRADERS)
        for asset, amount in zip(ASSETS, (10**12, 10**6), strict=True)
    ]
    backed = {"base_asset": "AMZN", "quote_asset": "USD", "maker_fee": Number(-2, 1), "taker_fee": Number(3, 1)}
    return [RaiseLevel(3), AddAsset("USD", 4), AddAsset("AMZN", 0), INSTRUMENT._replace(**backed), *deposits]


def of_a_trader(command: Command) -> Command:
    """The recording does not say whose an order is, so that follows from its id."""
    return command._replace(account=f"trader-{sum(command.client_order_id.encode()) % TRADERS}")


def test_replaying_nasdaq_order_flow_reproduces_the_recorded_trades_and_book(order_flow_data: Path):
    """With money, which is neither made nor lost by any command."""
    exchange = Exchange()

    def accepted(command: Command) -> Execution:
        index = exchange.log_index + 1
        [execution] = exchange.apply(index, Entry(index, (Run("test", index, (command,)),)))
        assert execution.accepted, execution
        return execution

    for command in backed_by_money():
        accepted(command)
    before = total_balances(exchange)
    assert before == (TRADERS * 10**16, TRADERS * 10**6)
    commands_of_row: dict[int, list[RecordedCommand]] = defaultdict(list)
    for recorded in read_recorded_flow(order_flow_data / FLOW, "nasdaq", LAST_ROW):
        commands_of_row[recorded.row].append(recorded)

    row = 0
    with gzip.open(order_flow_data / BOOK, "rt") as expected_books:
        for row, expected_book in enumerate(islice(expected_books, LAST_ROW), start=1):
            for recorded in commands_of_row[row]:
                execution = accepted(of_a_trader(recorded.command))
                assert total_balances(exchange) == before, recorded
                trades = [event for event in execution.events if isinstance(event, Trade)]
                makers = [trade.maker_client_order_id for trade in trades]
                assert makers == ([] if recorded.expected_maker is None else [recorded.expected_maker]), recorded
                if recorded.expected_maker is not None:
                    assert execution.order is not None
                    assert execution.order.status is OrderStatus.FILLED
            assert book_line(exchange) == list(map(int, expected_book.split(","))), f"the book after row {row}"

    assert row == LAST_ROW
    exchange.check()
    assert Exchange.from_snapshot(exchange.to_snapshot()).to_snapshot() == exchange.to_snapshot()


def total_balances(exchange: Exchange) -> tuple[int, ...]:
    """Of each asset, over all accounts. `exchange.balances` would make objects that take most of the time."""
    accounts = exchange.registry.accounts.values()
    return tuple([sum([account.balance(asset).amount for account in accounts]) for asset in ASSETS])
