"""Endpoints that preview the next steps of a schedule, and what a settlement would pay."""

from datetime import datetime, timedelta, timezone
from typing import Final

from starlette.requests import Request

from raftbook.errors import ProblemError
from raftbook.formats.json import Json, documents, record_to_json
from raftbook.formats.json.numbers import number_text, parse_number, price_text
from raftbook.queries.contracts import Payout, payout_of
from raftbook.queries.markets import outlook_of, status_of
from raftbook.queries.venue import instruments_of
from raftbook.serving.api.http import problem_codes
from raftbook.serving.api.http.endpoint import Handlers, HttpAnswer, read_endpoint
from raftbook.serving.api.reading.query import Parameter, Query, settle_read
from raftbook.time_zones import offset_at
from raftbook.vocabulary.fields import ANY_NUMBER, pattern_of
from raftbook.vocabulary.records import Schedule
from raftbook.vocabulary.types import DAY_NS, SECOND_NS, Number, Reason

_TAG: Final = "Market"
_AHEAD_NS: Final = 7 * DAY_NS
_NUMBER: Final = r"-?(?:0|[1-9][0-9]{0,18})(?:\.[0-9]{1,40})?(?:[eE][+-]?[0-9]{1,2})?"
_PRICE: Final = Parameter(
    "price",
    {"type": "string", "pattern": pattern_of(_NUMBER), "examples": ["1"]},
    "The result of the contract.",
    required=True,
    expectation="a decimal number from the floor to the cap",
)


class InstrumentHandlers(Handlers):
    @read_endpoint("/v1/instruments/{symbol}/schedule", documents.Timetable, tag=_TAG)
    async def get_schedule(self, _: Request, query: Query) -> HttpAnswer:
        """The schedule of an instrument, with its `steps`: the changes of its status in the next seven days.

        With batch auctions, only the next auction is listed. For a halted instrument, only its end is listed.
        """
        log_index = await settle_read(self._service, query)
        symbol, state = query["symbol"], self._reads.state
        now, resume_status, schedule, phase, steps = outlook_of(state, symbol, self._reads.log_time_now, _AHEAD_NS)
        document: Json = {"symbol": symbol, "status": status_of(state, symbol).label, "timestamp": now, "steps": []}
        if resume_status is not None:
            document["resume_status"] = resume_status.label
        if schedule is not None:
            document["schedule"] = record_to_json(schedule)
            document["steps"] = [
                {"time": time, "local_time": _local_time(schedule, time), "status": status.label}
                for time, status in steps
            ]
        if phase is not None:
            document["phase"] = phase.label
        return HttpAnswer(document, log_index)

    @read_endpoint(
        "/v1/instruments/{symbol}/payout", documents.Payout, query=(_PRICE,), problems=problem_codes.PAYOUT, tag=_TAG
    )
    async def payout(self, _: Request, query: Query) -> HttpAnswer:
        """What longs and shorts would get if a contract were settled at `price`. This changes nothing.

        After the settlement, it says what is still to be paid.
        """
        log_index = await settle_read(self._service, query)
        symbol, state = query["symbol"], self._reads.state
        number = parse_number(query["price"].encode(), ANY_NUMBER)
        payout = (Reason.OUT_OF_RANGE, number) if isinstance(number, str) else payout_of(state, symbol, number)
        if not isinstance(payout, Payout):
            raise ProblemError(409, payout[0].value, str(payout[1]))
        document = {name: number_text(one) if type(one) is Number else one for name, one in payout._asdict().items()}
        document["price"] = price_text(payout.price, instruments_of(state)[symbol])
        return HttpAnswer({"symbol": symbol, **document}, log_index)


def _local_time(schedule: Schedule, time: int) -> str:
    second = time // SECOND_NS
    zone = timezone(timedelta(seconds=offset_at(schedule.offsets or (), second)))
    return datetime.fromtimestamp(second, zone).isoformat()
