"""How the reference engine changes the last price and the stops when a trade is busted (SEMANTICS.md, rule 66)."""

from typing import Final

from raftbook.extras.simulator.oracle.naive_contracts import width_of
from raftbook.extras.simulator.oracle.naive_records import LARGEST, NaiveBook, NaiveRecords, in_units, refuse_unless
from raftbook.vocabulary.commands import CorrectTrade
from raftbook.vocabulary.events import TradeBroken
from raftbook.vocabulary.types import EventKind, Reason, TradingStatus

OF_OTHER_TRADES: Final = {"previous_trade_id", "previous_price", "latest_trade_id", "latest_price"}
_Named = tuple[int, int] | None
"""A trade's (id, price), or None if the command names no such trade."""


def other_trades(records: NaiveRecords, book: NaiveBook, command: CorrectTrade) -> list[_Named]:
    """Validates and returns two trades that a bust command names: [the one before the busted trade, the latest]."""
    instrument = book.instrument
    prices = range(width_of(instrument) + 1) if instrument.is_contract else range(1, LARGEST + 1)
    found: list[_Named] = []
    for trade_id, number, trade_ids in (
        (command.previous_trade_id, command.previous_price, range(command.trade_id)),
        (command.latest_trade_id, command.latest_price, range(command.trade_id, records.trade_count + 1)),
    ):
        refuse_unless((trade_id is None) == (number is None), Reason.UNKNOWN_TRADE)
        if trade_id is None or number is None:
            found.append(None)
            continue
        price = in_units(number, instrument.price_decimals, Reason.UNKNOWN_TRADE) - instrument.floor
        fits = trade_id in trade_ids and price in prices and price % instrument.tick_size == 0
        refuse_unless(fits, Reason.UNKNOWN_TRADE)
        found.append((trade_id, price))
    return found


def break_trade(
    records: NaiveRecords, book: NaiveBook, terms: tuple[int, int, int], latest: _Named, previous: dict[int, _Named]
) -> None:
    """Updates last price and stops for a bust of `terms` = (id, price, quantity).

    `previous` maps the id of each busted trade to the trade before it.
    """
    trade_id, price, _ = terms
    before = book.last_price, [stop.best for stop in book.untriggered]
    known = book.standing[-10:] if book.status is TradingStatus.ENDED else book.standing
    if known or latest or book.last_price == price:
        older = known[0] if known else latest
        while older and older[0] in previous:
            older = previous[older[0]]
        book.standing = [one for one in known if one[0] != trade_id] or ([older] if older else [])
        book.last_price = book.standing[-1][1] if book.standing else None
    for stop in book.untriggered:
        if stop.trailing_since is not None and stop.best == price and stop.trails_from <= trade_id:
            is_first = stop.trails_from == trade_id
            earlier = [number for number, _ in book.standing if number <= stop.trails_from]
            stop.trails_from = max(earlier, default=stop.trails_from)
            seen = [its_price for number, its_price in book.standing if number >= stop.trails_from]
            if price not in seen:
                seen = [one for one in seen if is_first or (one > price if stop.buys else one < price)]
                seen = seen or [one for one in [book.last_price] if one is not None]
                stop.best = min([*seen, LARGEST]) if stop.buys else max([*seen, 0])
    if before != (book.last_price, [stop.best for stop in book.untriggered]):
        for stop in book.untriggered:
            stop.is_paused = True
    last_id = book.standing[-1][0] if book.standing else None
    records.tell_of(book.instrument.symbol, TradeBroken, EventKind.TRADE_BROKEN, *terms, book.last_price, last_id)
