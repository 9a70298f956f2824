"""Endpoints that look ahead: the steps of a schedule, and what a settlement would pay."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from itertools import takewhile
from typing import Final

from starlette.requests import Request

from raftbook.engine.contracts import settlement_price
from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.schedules import status_after_halt
from raftbook.errors import ProblemError
from raftbook.formats.json import Json, decimal_text, record_to_json
from raftbook.formats.json.numbers import parse_number, price_text
from raftbook.serving.doors.v1.http import problem_codes
from raftbook.serving.doors.v1.http.answers import Payout, Timetable
from raftbook.serving.doors.v1.http.endpoint import Answer, Handlers, read_endpoint
from raftbook.serving.doors.v1.reading.query import Parameter, Query, settle_read
from raftbook.time_zones import offset_at
from raftbook.vocabulary.fields import ANY_NUMBER, pattern_of
from raftbook.vocabulary.records import Schedule
from raftbook.vocabulary.types import DAY_NS, SECOND_NS, Reason, TradingStatus

_TAG: Final = "Market"
_AHEAD_NS: Final = 7 * DAY_NS
_NUMBER: Final = r"-?(?:0|[1-9][0-9]{0,18})(?:\.[0-9]{1,18})?(?:[eE][+-]?[0-9]{1,2})?"
_PRICE: Final = Parameter(
    "price",
    {"type": "string", "pattern": pattern_of(_NUMBER), "examples": ["1"]},
    "The result of the contract.",
    required=True,
    expectation="a decimal number from the floor to the cap",
)


class InstrumentHandlers(Handlers):
    @read_endpoint("/v1/instruments/{symbol}/schedule", Timetable, tag=_TAG)
    async def get_schedule(self, _: Request, query: Query) -> Answer:
        """The schedule of an instrument, with its steps in the next seven days.

        Of batch auctions, the steps have only the next one. A halted instrument has no step but its end.
        """
        log_index = await settle_read(self._desk, query)
        symbol, exchange = query["symbol"], self._reads.state.exchange
        book, now = exchange.books[symbol], max(self._reads.log_time_now, exchange.time)
        document: Json = {"symbol": symbol, "status": book.status.label, "timestamp": now, "steps": []}
        if book.status is TradingStatus.HALTED:
            document["resume_status"] = status_after_halt(book, now).label
        if (calendar := book.calendar) is not None:
            document["schedule"] = record_to_json(calendar.schedule)
            if calendar.has_phases:
                document["phase"] = calendar.phase_at(calendar.reached(now)).status.label
            document["steps"] = [
                {"time": time, "local_time": _local_time(calendar.schedule, time), "status": status.label}
                for time, status in takewhile(
                    lambda step: step[0] <= now + _AHEAD_NS, exchange.coming_steps(symbol, now)
                )
            ]
        return Answer(document, log_index)

    @read_endpoint("/v1/instruments/{symbol}/payout", Payout, query=(_PRICE,), problems=problem_codes.PAYOUT, tag=_TAG)
    async def payout(self, _: Request, query: Query) -> Answer:
        """What longs and shorts would get if a contract were settled at `price`. This changes nothing.

        After the settlement, it says what is still to be paid.
        """
        log_index = await settle_read(self._desk, query)
        book = self._reads.state.exchange.books[query["symbol"]]
        number = parse_number(query["price"].encode(), ANY_NUMBER)
        price = Refusal(Reason.OUT_OF_RANGE, number) if isinstance(number, str) else settlement_price(book, number)
        if isinstance(price, Refusal):
            raise ProblemError(409, price.reason.value, str(price.detail))
        instrument, settlement, contract = book.instrument, book.listing.settlement, book.listing.contract
        assert settlement is not None
        assert contract is not None
        to_longs = contract.amount(price, contract.open_interest)
        document = {
            "symbol": book.symbol,
            "price": price_text(price, instrument),
            "asset": settlement.quote_asset,
            "position_count": len(contract.holders),
            "open_interest": decimal_text(contract.open_interest, instrument.quantity_decimals),
            "long_per_unit": decimal_text(price, instrument.price_decimals),
            "short_per_unit": decimal_text(contract.width - price, instrument.price_decimals),
            "long_amount": decimal_text(to_longs, settlement.quote_decimals),
            "short_amount": decimal_text(contract.collateral - to_longs, settlement.quote_decimals),
        }
        return Answer(document, log_index)


def _local_time(schedule: Schedule, time: int) -> str:
    second = time // SECOND_NS
    zone = timezone(timedelta(seconds=offset_at(schedule.offsets or (), second)))
    return datetime.fromtimestamp(second, zone).isoformat()
