"""A market whose orders are backed by money, as the commands that make it."""

from raftbook.engine import CorrectTrade, with_trade
from raftbook.formats.json import command_from_fields
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.types import NEWEST_LEVEL

SPOT = {
    "symbol": "SPOT",
    "price_decimals": 2,
    "quantity_decimals": 0,
    "base_asset": "COIN",
    "quote_asset": "USD",
    "maker_fee": "0.05",
    "taker_fee": "0.1",
    "fee_account": "venue",
}

MONEY = (
    {"op": "raise_level", "level": NEWEST_LEVEL},
    {"op": "add_asset", "asset": "COIN", "decimals": 0},
    {"op": "add_asset", "asset": "USD", "decimals": 2},
    {"op": "add_instrument", **SPOT},
    {"op": "deposit", "account": "alice", "asset": "USD", "amount": "1000", "reference": "w1"},
    {"op": "deposit", "account": "bob", "asset": "COIN", "amount": "10", "reference": "w1"},
)
"""alice has 1,000 USD, and bob has 10 COIN."""


def fund(service) -> None:
    for command in MONEY:
        service.execute(command_from_fields(command["op"], command))


def take_back(service, trade_id: int, explanation: str = "mistyped") -> None:
    """Corrects one of the latest trades at a node in memory."""
    exchange = service.state.exchange
    trades = (decode_trade(raw) for book in exchange.books.values() for raw in book.trades)
    trade = next(one for one in trades if one.trade_id == trade_id)
    service.execute(with_trade(CorrectTrade(trade_id, explanation), trade, exchange.instruments[trade.symbol]))
    assert exchange.adjustments.of_trade(trade_id) is not None


def balances_of(documents: list[dict]) -> dict[tuple[str, str], tuple[str, str]]:
    """(account, asset) -> (balance, held)."""
    return {(one["account"], one["asset"]): (one["balance"], one["held"]) for one in documents}
