"""Serves the market stream WebSockets /ws and /stream, and parses stream names."""

import asyncio
import re
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final
from weakref import WeakSet

import msgspec
from msgspec import Raw, ValidationError
from starlette.types import Scope

from raftbook.errors import NotReadyError
from raftbook.extras.binance.common.backend import Backend
from raftbook.extras.binance.common.calls import is_listed
from raftbook.extras.binance.common.errors import BinanceError, Fault, fault_of
from raftbook.extras.binance.common.shapes import MILLISECOND_NS
from raftbook.extras.binance.handlers.klines import read_zone
from raftbook.extras.binance.market_streams import (
    NOTHING,
    AggregateTrades,
    BlockTrades,
    BookTicker,
    BookUpdates,
    Changes,
    PartialBook,
    Stream,
    Trades,
)
from raftbook.extras.binance.timed_streams import SUMMARIES, AllSummaries, Klines, Summaries, Timed, refresh
from raftbook.extras.binance.websocket import Message, MessageId, MessageSession, Options
from raftbook.formats.json import Json
from raftbook.market_data.candles import ALL_INTERVALS
from raftbook.queries.venue import instruments_of
from raftbook.serving.server.conversation import POLICY_VIOLATION, TRY_AGAIN_LATER, Socket
from raftbook.serving.server.formats.frames import Encoding
from raftbook.serving.server.formats.problems import unexpected
from raftbook.serving.service.exchange_service import SubscriptionOptions
from raftbook.serving.service.reads import Reads

_RAW: Final = "/ws/"
_COMBINED: Final = "/stream/"
PATHS: Final = (_RAW, _COMBINED)
"""Events at /ws are bare. Those at /stream come with the name of their stream."""

MOST_STREAMS: Final = 1_024
TICK_S: Final = 1.0
JOIN_S: Final = 5.0
_PROPERTY: Final = "combined"
_AT_ONCE: Final = 32
"""How many subscriptions are made in one loop iteration."""

_UNKNOWN_PROPERTY: Final = Fault(400, 0, "Unknown property")
_NO_BOOLEAN: Final = Fault(400, 1, "Invalid value type: expected Boolean")
_NO_METHOD: Final = Fault(400, 2, "Invalid request: missing field `method`")
_NO_LIST: Final = Fault(400, 2, "Invalid request: `params` must be an array of strings")
_NO_JSON: Final = Fault(400, 3, 'Invalid JSON: expected an object such as {"method": "LIST_SUBSCRIPTIONS", "id": 1}')
_TOO_MANY: Final = Fault(400, 2, f"Invalid request: a connection can listen to {MOST_STREAMS} streams")
_UNKNOWN_METHOD: Final = Fault(
    400,
    2,
    "Invalid request: unknown variant, expected one of `SUBSCRIBE`, `UNSUBSCRIBE`, `LIST_SUBSCRIPTIONS`, "
    "`SET_PROPERTY`, `GET_PROPERTY`",
)

_names_in: Final = msgspec.json.Decoder(list[str]).decode
_values_in: Final = msgspec.json.Decoder(list[object]).decode


_ZONE: Final = "+08:00"
"""The only time zone that a stream's name can have."""
_KINDS: Final[Mapping[str, Callable[[Reads, str, str], Stream]]] = {
    "trade": Trades,
    "aggTrade": AggregateTrades,
    "blockTrade": BlockTrades,
    "bookTicker": BookTicker,
    **{kind: partial(Summaries, summary) for kind, summary in SUMMARIES.items()},
    **{f"kline_{interval}": partial(Klines, interval, 0) for interval in ALL_INTERVALS},
    **{f"kline_{interval}@{_ZONE}": partial(Klines, interval, read_zone(_ZONE)) for interval in ALL_INTERVALS},
}
"""Maps the part of a stream's name after the symbol (`trade` in `btcusdt@trade`) to the stream's constructor."""
_DEPTH: Final = re.compile(r"depth(5|10|20)?(?:@(100|1000)ms)?", re.ASCII)
_ALL_TICKERS: Final = re.compile(r"!(miniTicker|ticker(?:_\w+)?)@arr(@[0-9]{1,5}ms)?", re.ASCII)
"""Matches the all-market ticker streams. python-binance adds an undocumented interval, which is ignored."""


def stream_of(reads: Reads, name: str) -> Stream | None:
    if (tickers := _ALL_TICKERS.fullmatch(name)) and tickers[1] in SUMMARIES:
        return AllSummaries(SUMMARIES[tickers[1]], reads, name)
    small_symbol, _, kind = name.partition("@")
    symbol = small_symbol.upper()
    instrument = instruments_of(reads.state).get(symbol)
    if instrument is None or not is_listed(instrument) or small_symbol != symbol.lower():
        return None
    if kind in _KINDS:
        return _KINDS[kind](reads, name, symbol)
    depth = _DEPTH.fullmatch(kind)
    if depth is None:
        return None
    levels, interval_ms = depth.groups()
    stream = PartialBook(reads, name, symbol, int(levels)) if levels else BookUpdates(reads, name, symbol)
    stream.interval_s = int(interval_ms or 1000) / 1000
    return stream


def _no_such_streams(names: list[str], *, has_others: bool) -> BinanceError:
    listed = ", ".join(f"`{name[:64]}`" for name in names[:3]) + (f" and {len(names) - 3} more" if names[3:] else "")
    others = "; the other streams are subscribed" if has_others else ""
    text = f"Invalid request: unknown stream {listed}; expected a name such as `btcusdt@trade`, with a listed symbol"
    return BinanceError(Fault(400, 2, f"{text} in small letters{others}"))


class Streams:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._timed: WeakSet[Timed] = WeakSet()
        """The streams to refresh every second. Weak, so that a stream disappears with its last subscriber."""
        self._ticking: asyncio.Task[None] | None = None

    def refresh(self, stream: Timed) -> None:
        """Refreshes the stream every second for as long as it has readers."""
        self._timed.add(stream)
        if self._ticking is None:
            self._ticking = asyncio.create_task(self._tick())

    async def _tick(self) -> None:
        while streams := [*self._timed]:
            try:
                await refresh(streams, self._backend.exchange_service)
            except NotReadyError:
                pass  # The history database is catching up.
            except Exception as error:  # noqa: BLE001 (the next second may do better)
                unexpected(error)
            self._backend.exchange_service.delivery.changed()
            del streams
            await asyncio.sleep(TICK_S)
        self._ticking = None


class StreamSession(MessageSession):
    def __init__(self, streams: Streams, backend: Backend, scope: Scope, options: Options, socket: Socket) -> None:
        super().__init__(backend, scope, options, socket)
        self._streams = streams
        self._is_combined = f"{scope['path']}/".startswith(_COMBINED)
        # ccxt numbers its connections: /ws/0, /ws/1 and so on.
        in_path = [name for name in scope["path"].split("/")[2:] if not name.isdigit()]
        socket.hold(self._begin([*dict.fromkeys(filter(None, in_path + options.streams))]))

    async def _begin(self, names: list[str]) -> None:
        try:
            # A node that has just started does not know the instruments yet.
            await self._backend.reads.wait_joined(timeout_s=JOIN_S)
        except NotReadyError:
            self._socket.end(TRY_AGAIN_LATER, "this node has just started; try again, or use another node")
            return
        known, refusal = ([], BinanceError(_TOO_MANY)) if len(names) > MOST_STREAMS else self._checked(names)
        if refusal is not None:
            self._refuse(None, refusal)
        if known or refusal is None:
            await self._subscribe(dict.fromkeys(known, NOTHING))
        else:
            self._socket.end(POLICY_VIOLATION, "the streams in the address are refused; the last message says why")

    def _checked(self, names: list[str]) -> tuple[list[str], BinanceError | None]:
        """Returns the valid stream names, and an error for the others. One wrong name does not block the rest."""
        is_known = {name: stream_of(self._backend.reads, name) is not None for name in dict.fromkeys(names)}
        known, unknown = ([name for name, found in is_known.items() if found is wanted] for wanted in (True, False))
        return known, _no_such_streams(unknown, has_others=bool(known)) if unknown else None

    async def closed(self) -> None:
        for name in self._names:
            self._unsubscribe(name)
        await super().closed()

    # Requests.

    def _take(self, data: bytes, _: Encoding, /) -> None:
        message = self._read(data)
        if message is None:
            return
        try:
            self._admit()
            self._carry_out(message)
        except Exception as error:  # noqa: BLE001 (told by `_refuse`)
            self._refuse(message.id, error)

    def _carry_out(self, message: Message) -> None:
        """Carries out a request. The answer to a subscription is sent before its first event."""
        match message.method:
            case "SUBSCRIBE":
                names = _read(_names_in, message.params)
                if len({*self._names, *names}) > MOST_STREAMS:
                    raise BinanceError(_TOO_MANY)
                known, refusal = self._checked(names)
                if refusal is None:
                    self._answer(message.id, None)
                else:
                    self._refuse(message.id, refusal)
                self._socket.hold(self._subscribe(dict.fromkeys(known, NOTHING)))
            case "UNSUBSCRIBE":
                for name in _read(_names_in, message.params):
                    self._unsubscribe(name)
                self._answer(message.id, None)
            case "LIST_SUBSCRIPTIONS":
                self._answer(message.id, self._names)
            case "GET_PROPERTY":
                if _read(_values_in, message.params) != [_PROPERTY]:
                    raise BinanceError(_UNKNOWN_PROPERTY)
                self._answer(message.id, self._is_combined)
            case "SET_PROPERTY":
                values = _read(_values_in, message.params)
                if values[:1] != [_PROPERTY]:
                    raise BinanceError(_UNKNOWN_PROPERTY)
                if len(values) != 2 or not isinstance(values[1], bool):
                    raise BinanceError(_NO_BOOLEAN)
                positions = {name: self._unsubscribe(name) for name in self._names}
                self._is_combined = values[1]
                self._answer(message.id, None)
                self._socket.hold(self._subscribe(positions))
            case _:
                raise BinanceError(_UNKNOWN_METHOD)

    def _answer(self, message_id: MessageId, result: object) -> None:
        self._outlet.say({"result": result, "id": message_id})

    def _refuse(self, message_id: MessageId, error: Exception) -> None:
        """Sends an error. `code` and `msg` go at the top level, as documented, and in `error`, where clients look."""
        fault = fault_of(error).to_json()
        self._outlet.say({**fault, "error": fault, "id": message_id})

    def _refuse_malformed(self, error: Exception) -> None:
        self._refuse(None, BinanceError(_NO_METHOD if isinstance(error, ValidationError) else _NO_JSON))

    def _farewell(self) -> Json:
        event = {"e": "serverShutdown", "E": self._backend.reads.log_time_now // MILLISECOND_NS}
        return {"stream": "!serverShutdown", "data": event} if self._is_combined else event

    # Subscriptions.

    @property
    def _names(self) -> list[str]:
        return [name for (name,) in self._channel.subscriptions]

    async def _subscribe(self, positions: Mapping[str, int]) -> None:
        """Subscribes to each named stream from its position. Each subscription counts against the rate limit."""
        self._channel.caller.count_more(len(positions))
        for number, (name, position) in enumerate(positions.items(), 1):
            self._subscribe_to(name, position)
            if number % _AT_ONCE == 0:
                await asyncio.sleep(0)

    def _subscribe_to(self, name: str, position: int) -> None:
        reads, subscriptions = self._backend.reads, self._channel.subscriptions
        stream = stream_of(reads, name)
        if stream is None or (name,) in subscriptions:
            return
        stream.is_combined = self._is_combined
        if isinstance(stream, Changes):
            if position == NOTHING:
                position = reads.feed.sequence(stream.symbol)
        else:
            position = NOTHING
            if isinstance(stream, Timed):
                self._streams.refresh(stream)
        # The lambda ignores a `position` beyond the stream's head. That is normal for a depth stream, whose head stays
        # put during events that change no price level.
        self._follow((name,), stream, SubscriptionOptions(Encoding.JSON, position, stream.interval_s, lambda _: None))

    def _unsubscribe(self, name: str) -> int:
        """Unsubscribes. Returns how far the client has read (or NOTHING), for a new subscription to resume from."""
        position = self._channel.unsubscribe((name,))
        return NOTHING if position is None else position


def _read[T](decode: Callable[[Raw], list[T]], params: Raw) -> list[T]:
    try:
        return decode(params)
    except msgspec.MsgspecError:
        raise BinanceError(_NO_LIST) from None
