"""Runs JSON commands through a local engine, for `raftbook match`. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated, Final, TypeVar

import msgspec

from raftbook.engine.exchange import Exchange
from raftbook.errors import InvalidCommandError
from raftbook.json_format import Json, admitted, book_to_json, command_from_json, dumps, event_to_json, fields_from_json
from raftbook.json_format.decimals import ExchangeDecimals
from raftbook.order_files import Line
from raftbook.vocabulary.commands import AddInstrument, Command, Entry, Run
from raftbook.vocabulary.types import MAX_INTEGER, NEWEST_LEVEL, Reason

if TYPE_CHECKING:
    from raftbook.vocabulary.execution import Execution

Value = TypeVar("Value")

ORIGIN: Final = "local"
_SYMBOL: Final = msgspec.json.Decoder(str)
_NULL: Final = msgspec.Raw(b"null")
_TIMESTAMP: Final = msgspec.json.Decoder(Annotated[int, msgspec.Meta(ge=0, le=MAX_INTEGER)] | None)
_DEPTH: Final = msgspec.json.Decoder(Annotated[int, msgspec.Meta(ge=1, le=MAX_INTEGER)] | None)


def execute(exchange: Exchange, *commands: Command, timestamp: int = 0) -> list[Execution]:
    """Executes the commands as the next entry of a log. Those of other origins are the entry's own."""
    run = Run(ORIGIN, exchange.watermarks.get(ORIGIN, 0) + 1, commands)
    return exchange.apply(exchange.log_index + 1, Entry(timestamp, (run,)))


class Matcher:
    """An exchange that executes each command as a log entry of its own.

    The default `account` is "default". The default `client_order_id` on line N is "line-N". `instrument_events` are the
    events of the `instruments` that it starts with.
    """

    def __init__(self, instruments: Sequence[AddInstrument] = ()) -> None:
        self.exchange = Exchange(feature_level=NEWEST_LEVEL)
        self.refused: list[int] = []
        """The numbers of the lines that could not be read."""
        self.instrument_events = [event for command in instruments for event in self.execute(command)]

    def answer(self, line: Line) -> list[Json]:
        """Executes one line of input. Returns its events, a book, or a rejection if the line is not a command."""
        try:
            return self._answer(line)
        except InvalidCommandError as error:
            self.refused.append(line.number)
            rejection = _rejection(line, Reason.MALFORMED, str(error))
            return [rejection if error.field is None else {**rejection, "field": error.field}]

    def execute(self, command: Command, timestamp: int = 0) -> list[Json]:
        """Executes the command at log time `timestamp`, or later, since log time never goes back. Returns all events.

        First come the orders that expired meanwhile, then the command's events, then the indications of auctions.
        """
        exchange = self.exchange
        executions = execute(exchange, command, timestamp=timestamp)
        assert any(execution.origin == ORIGIN and execution.events for execution in executions), "every one is answered"
        return [event_to_json(event, exchange.instruments) for execution in executions for event in execution.events]

    def book(self, symbol: str, depth: int | None = None) -> Json:
        return book_of(self.exchange, self.exchange.log_index, symbol, depth)

    def _answer(self, line: Line) -> list[Json]:
        if line.text is None:
            raise InvalidCommandError(line.fault)
        fields = fields_from_json(line.text)
        timestamp = _read("timestamp", _TIMESTAMP, fields.pop("timestamp", _NULL), "whole nanoseconds since the epoch")
        if "op" in fields and bytes(fields["op"]) == b'"book"':
            del fields["op"]
            return [self._answer_book(line, fields)]
        log_time = max(timestamp or 0, self.exchange.time)
        command = command_from_json(
            dumps(fields),
            generate_client_order_id=lambda: f"line-{line.number}",
            admit=lambda command, conditions: admitted(command, conditions, self.exchange, log_time),
            decimals=ExchangeDecimals(self.exchange),
        )
        return self.execute(command, log_time)

    def _answer_book(self, line: Line, fields: dict[str, msgspec.Raw]) -> Json:
        for name in fields:
            if name not in ("symbol", "depth"):
                raise InvalidCommandError(f"{name[:36]}: book has no such field; it takes symbol and depth", name[:36])
        symbol = _read("symbol", _SYMBOL, fields.get("symbol", _NULL), "the symbol of an instrument")
        depth = _read("depth", _DEPTH, fields.get("depth", _NULL), "a whole number of levels, 1 or more")
        if symbol not in self.exchange.instruments:
            hint = "add it with --instrument, or with the command add_instrument"
            return _rejection(line, Reason.UNKNOWN_SYMBOL, f"there is no instrument {symbol[:24]!r}; {hint}")
        return self.book(symbol, depth)


def book_of(exchange: Exchange, log_index: int, symbol: str, depth: int | None) -> Json:
    instrument, status = exchange.instruments[symbol], exchange.books[symbol].status
    return book_to_json(
        symbol, log_index, *exchange.depth(symbol, depth), instrument, status, exchange.indication(symbol)
    )


def _read(field: str, decoder: msgspec.json.Decoder[Value], raw: msgspec.Raw, expected: str) -> Value:
    try:
        return decoder.decode(raw)
    except (msgspec.DecodeError, RecursionError) as error:
        raise InvalidCommandError(f"{field}: expected {expected}", field) from error


def _rejection(line: Line, reason: Reason, detail: str) -> Json:
    return {"event": "command_rejected", "reason": reason.value, "detail": detail, "line": line.number}
