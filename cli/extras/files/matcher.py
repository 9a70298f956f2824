"""Runs JSON commands through a local engine, for `raftbook match`."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Annotated, Any, Final

import msgspec

from cli.common.local_engine import ORIGIN, book_of
from raftbook.basics.near_names import nearest
from raftbook.engine.exchange import Exchange
from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.lines import Line, id_of_line, with_checked_assets
from raftbook.formats.json import (
    Json,
    admitted,
    command_from_json,
    dumps,
    fields_from_json,
    record_to_json,
    value_of_field,
)
from raftbook.formats.json.decimals import ExchangeDecimals
from raftbook.formats.json.report_text import event_text
from raftbook.formats.json.typed.iso_times import parse_time
from raftbook.time_zones import with_offsets
from raftbook.vocabulary import RawRun, encode_command, encode_entry
from raftbook.vocabulary.commands import AddInstrument, Command
from raftbook.vocabulary.event_bytes import split_events
from raftbook.vocabulary.types import MAX_INTEGER, NEWEST_LEVEL, Reason

_SYMBOLS_NAMED: Final = 3
_SYMBOL: Final = msgspec.json.Decoder(str)
_NAME: Final = msgspec.json.Decoder(str | None)
_READS: Final = {"book": ("symbol", "depth"), "positions": ("account", "symbol"), "balances": ("account", "asset")}
"""Maps each read operation that an input line can request to its allowed fields."""
_MAY_BE_FOR_MATCHER: Final = re.compile("|".join(["timestamp", *_READS, r"\\"]).encode())
"""Finds a timestamp or a read, which no command has, or an escape that could hide one."""
_UNKNOWN_SYMBOL: Final = b'"reason":"unknown_symbol"'
_NULL: Final = msgspec.Raw(b"null")
_TIMESTAMP: Final = msgspec.json.Decoder(Annotated[int, msgspec.Meta(ge=0, le=MAX_INTEGER)] | None)
_DEPTH: Final = msgspec.json.Decoder(Annotated[int, msgspec.Meta(ge=1, le=MAX_INTEGER)] | None)


class Matcher:
    """An exchange that executes each command as a log entry of its own.

    The default `account` is "default". The default `client_order_id` on line N is "line-N". `instrument_events` are the
    events of the `instruments` that it starts with.
    """

    def __init__(self, instruments: Sequence[AddInstrument] = ()) -> None:
        self.exchange = Exchange(feature_level=NEWEST_LEVEL)
        self.refused: list[int] = []
        """The numbers of the lines that could not be read."""
        self._unknown_symbols: Counter[str] = Counter()
        self._order_ids: dict[int, object] = {}
        """Maps a line number to the id that the exchange gave its order. Only for tables with their own order ids."""
        self.instrument_events = [event for command in instruments for event in self.execute(command)]

    def answer(self, line: Line) -> list[bytes]:
        """Executes one line. Returns JSON texts: its events, the data that it queries, or a rejection."""
        try:
            return self._answer(line)
        except InvalidCommandError as error:
            self.refused.append(line.number)
            rejection = _rejection(line, Reason.MALFORMED, str(line.explained(error)))
            return [dumps(rejection if error.field is None else {**rejection, "field": error.field})]

    def notes(self) -> Iterator[str]:
        """Explains the commonest symbols for which commands were refused."""
        for symbol, count in self._unknown_symbols.most_common(_SYMBOLS_NAMED):
            near = nearest(symbol, self.exchange.instruments.keys() - {symbol})
            hint = f"did you mean {' or '.join(near)}? Letter case counts" if near else "add it with --instrument"
            yield f"{count:,} command{'s' * (count > 1)} refused: there is no instrument {symbol}; {hint}"

    def execute(self, command: Command, timestamp: int = 0) -> list[bytes]:
        """Executes the command at log time `timestamp`, or later, since log time never goes back. Returns all events.

        First come the orders that expired meanwhile, then the command's events, then the indications of auctions.
        All holders of a settled contract are paid at once.
        """
        events = self._apply(timestamp, encode_command(command))
        while self.exchange.has_unfinished_work:
            events += self._apply(0)
        return events

    def _apply(self, timestamp: int, *commands: bytes) -> list[bytes]:
        """Executes the next log entry as a node does. Returns its events as JSON."""
        exchange, instruments = self.exchange, self.exchange.instruments
        run = RawRun(ORIGIN, exchange.watermarks.get(ORIGIN, 0) + 1, commands)
        result = exchange.execute(exchange.log_index + 1, encode_entry(timestamp, [run] if commands else []))
        assert result.event_count or not commands, "every command is answered"
        return [event_text(event, instruments) for event in split_events(result.events, result.event_count)]

    def book(self, symbol: str, depth: int | None = None) -> Json:
        return book_of(self.exchange, self.exchange.log_index, symbol, depth)

    def _answer(self, line: Line) -> list[bytes]:
        exchange, decimals = self.exchange, ExchangeDecimals(self.exchange)
        line = with_checked_assets(line, decimals)
        if (text := line.text) is None:
            raise InvalidCommandError(line.fault)
        log_time = exchange.time
        if line.order_line in self._order_ids or _MAY_BE_FOR_MATCHER.search(text):
            fields = fields_from_json(text)
            log_time = max(_timestamp(fields.pop("timestamp", _NULL)), log_time)
            if isinstance(op := value_of_field(fields.get("op")), str) and op in _READS:
                del fields["op"]
                return self._answer_read(line, op, fields, log_time)
            if line.order_line in self._order_ids:
                del fields["client_order_id"]
                fields["order_id"] = self._order_ids[line.order_line]
            text = dumps(fields)
        try:
            command = command_from_json(
                text,
                generate_client_order_id=lambda: id_of_line(line.number),
                admit=lambda command, conditions: admitted(command, conditions, exchange, log_time),
                decimals=decimals,
            )
        except InvalidCommandError:
            fields_from_json(text)  # If the line is not valid JSON, say that rather than what is wrong with a field.
            raise
        events = self.execute(with_offsets(command, log_time), log_time)
        if _UNKNOWN_SYMBOL in events[-1]:
            self._unknown_symbols[str(msgspec.json.decode(events[-1]).get("symbol"))] += 1
        for event in map(msgspec.json.decode, events) if line.order_line == line.number else ():
            if event["event"] == "order_accepted":
                self._order_ids[line.number] = event["order_id"]
        return events

    def _answer_read(self, line: Line, op: str, fields: dict[str, msgspec.Raw], log_time: int) -> list[bytes]:
        """Answers a read operation. If `log_time` advances the clock, the events up to that time come first."""
        exchange = self.exchange
        for name in fields:
            if name not in _READS[op]:
                detail = f"{name[:36]}: {op} has no such field; it takes {' and '.join(_READS[op])}"
                raise InvalidCommandError(detail, name[:36])
        decoder: msgspec.json.Decoder[Any] = _SYMBOL if op == "book" else _NAME
        symbol = _read("symbol", decoder, fields.get("symbol", _NULL), "the symbol of an instrument")
        account, asset = (_read(name, _NAME, fields.get(name, _NULL), "a name") for name in ("account", "asset"))
        depth = _read("depth", _DEPTH, fields.get("depth", _NULL), "a whole number of levels, 1 or more")
        if symbol is not None and symbol not in exchange.instruments:
            hint = "add it with --instrument, or with the command add_instrument"
            return [dumps(_rejection(line, Reason.UNKNOWN_SYMBOL, f"there is no instrument {symbol[:24]!r}; {hint}"))]
        if asset is not None and asset not in exchange.assets:
            detail = f"there is no asset {asset[:24]!r}; add it with add_asset"
            return [dumps(_rejection(line, Reason.UNKNOWN_ASSET, detail))]
        events = self._apply(log_time) if log_time > exchange.time else []
        if op == "book":
            return [*events, dumps(self.book(symbol, depth))]
        records = exchange.positions(account, symbol) if op == "positions" else exchange.balances(account, asset)
        return [*events, dumps({op: [record_to_json(record) for record in records]})]


def _timestamp(raw: msgspec.Raw) -> int:
    """Parses a line's timestamp into nanoseconds. Returns 0 for null."""
    if isinstance(text := value_of_field(raw), str) and not text.isdecimal():
        with suppress(ValueError):
            raw = msgspec.Raw(b"%d" % parse_time(text))
    expected = 'whole nanoseconds since the epoch, or a time such as "2027-03-25T08:00:00Z"'
    return _read("timestamp", _TIMESTAMP, raw, expected) or 0


def _read[Value](field: str, decoder: msgspec.json.Decoder[Value], raw: msgspec.Raw, expected: str) -> Value:
    try:
        return decoder.decode(raw)
    except (msgspec.DecodeError, RecursionError) as error:
        raise InvalidCommandError(f"{field}: expected {expected}", field) from error


def _rejection(line: Line, reason: Reason, detail: str) -> Json:
    return {"event": "command_rejected", "reason": reason.value, "detail": detail, "line": line.number}
