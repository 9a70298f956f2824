# Compiled with mypyc.
"""Types that declare a request and its parameters, and the `Call` that its handler gets.

HTTP and /ws-api both pass the parameters as strings: numbers and `true` as the client wrote them, lists as JSON.
"""

import re
from collections.abc import Awaitable, Callable, Mapping
from functools import lru_cache
from typing import Any, Final, NamedTuple, final

import msgspec

from raftbook.cluster.config.binance_rules import Rules, SymbolRules, cached_rules
from raftbook.extras.binance.common.errors import (
    INVALID_SYMBOL,
    MALFORMED,
    UNAVAILABLE,
    UNREAD,
    BinanceError,
    Fault,
)
from raftbook.extras.binance.common.rate_limits import RateLimits
from raftbook.extras.binance.common.shapes import MILLISECOND_NS
from raftbook.formats.json.numbers import parse_number
from raftbook.queries import State
from raftbook.queries.venue import instruments_of
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.serving.service.reads import Reads
from raftbook.vocabulary.commands import Command
from raftbook.vocabulary.execution import Report
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import MAX_INTEGER, Number, Role

TIMEOUT_S: Final = 5.0
"""How long a handler waits for the history database, or for a command's result."""

_MOST_MILLISECONDS: Final = 10**14
"""Timestamps below this value are read as milliseconds, and the others as microseconds."""
_LATEST: Final = MAX_INTEGER // 2
"""Times are clamped to this value (in the year 2116), so that adding a duration still fits in 64 bits."""


@final
class Signer:
    """The authenticated sender of a request. `account` is the account that the sender's API key belongs to."""

    def __init__(self, caller: Caller, account: str, sent_at: int, not_after: int | None, order_id: str) -> None:
        self.caller = caller
        self.account = account
        self.sent_at = sent_at
        """The request's timestamp in ns, by the client's clock."""
        self.not_after = not_after
        """When the request expires, in ns by the clock that timestamps the Raft log."""
        self.order_id = order_id
        """The client order id to use if the request gives none. Resending a signed request yields the same id."""


Submit = Callable[[Caller, Command], Awaitable[Report]]


@final
class Call:
    """A parsed request for a handler. `values` maps each parameter name to the value sent, its default, or None."""

    def __init__(
        self,
        service: NodeExchangeService,
        caller: Caller,
        values: dict[str, Any],
        limits: RateLimits,
        signer: Signer | None = None,
    ) -> None:
        self.exchange_service = service
        self.caller = caller
        self.values = values
        self.limits = limits
        self.signer = signer
        """The authenticated sender, or None if the request needs no API key."""
        self.submit: Submit | None = None
        """Submits a command so that it runs after the WebSocket's earlier commands. None for an HTTP request."""

    @property
    def reads(self) -> Reads:
        return self.exchange_service.reads

    @property
    def is_strict(self) -> bool:
        return self.exchange_service.reads.config.binance.strict

    @property
    def rules(self) -> Rules | None:
        return rules_of(self.exchange_service.reads)

    @property
    def symbol_rules(self) -> SymbolRules | None:
        """The `[binance] exchange_info` rules for the request's `symbol`, or None if it has none."""
        rules = self.rules
        return None if rules is None else rules.of(self.values["symbol"])

    @property
    def known_signer(self) -> Signer:
        """The authenticated sender. Use it only in a request that needs an API key."""
        assert self.signer is not None, "the request is declared without a role"
        return self.signer

    def times(self) -> tuple[int, int]:
        """Returns `startTime` and `endTime` as a half-open range in ns."""
        from_time, to_time = self.values.get("startTime"), self.values.get("endTime")
        return from_time or 0, MAX_INTEGER if to_time is None else to_time + MILLISECOND_NS

    def instrument(self) -> Instrument:
        return self.instrument_in(self.reads.state)

    def instrument_in(self, state: State) -> Instrument:
        instrument = instruments_of(state).get(self.values["symbol"])
        if instrument is None or not is_listed(instrument):
            raise no_such_symbol(self.reads.stale_since)
        return instrument


def rules_of(reads: Reads) -> Rules | None:
    """Returns the rules in the setting `[binance] exchange_info`, or None. They turn on Binance's strict checks."""
    text = reads.config.binance.exchange_info
    return None if text is None else cached_rules(text)


def no_such_symbol(stale_since: int | None) -> BinanceError:
    """Returns "Invalid symbol". A node that may be behind returns "try again", since the symbol may be new."""
    return BinanceError(INVALID_SYMBOL if stale_since is None else UNAVAILABLE)


def is_listed(instrument: Instrument) -> bool:
    """Whether this API offers the instrument: only if it has a base asset and an upper-case symbol.

    Stream names have the symbol in lower case, so symbols must not differ by case alone.
    """
    return instrument.base_asset is not None and is_in_capitals(instrument.symbol)


def is_in_capitals(symbol: str) -> bool:
    return symbol == symbol.upper()


Handler = Callable[[Call], Awaitable[object]]
"""A request's handler. It returns a JSON document, which may contain `Raw` JSON and lazy arrays (`Items`, `Parts`)."""


class Parameter(NamedTuple):
    """A request parameter. `read` parses its text. If `read` raises ValueError, the client gets the error `fault`.

    `form` is Binance's regular expression for the text. It is enforced only if `[binance] exchange_info` is set.
    """

    read: Callable[[str], Any]
    default: Any = None
    is_required: bool = False
    fault: Fault = MALFORMED
    form: str = ""


@final
class Request:
    """Declares an endpoint, such as `GET /api/v3/depth`. `name` is its method on /ws-api, or "" if it is HTTP only.

    `role` is the minimum role of the API key that signs the request. It is None for public requests.
    """

    __slots__ = ("_defaults", "_required", "handle", "method", "name", "parameters", "path", "role")

    def __init__(
        self, http: str, name: str, handle: Handler, role: Role | None = None, /, **parameters: Parameter
    ) -> None:
        self.method, _, self.path = http.partition(" ")
        self.name = name
        self.handle = handle
        self.role = role
        self.parameters = parameters
        self._defaults = {name: parameter.default for name, parameter in parameters.items()}
        self._required = [name for name, parameter in parameters.items() if parameter.is_required]

    def read(self, given: dict[str, str]) -> dict[str, Any]:
        """Parses the parameters and adds defaults. Raises BinanceError if one is unknown, missing or malformed."""
        values = self._defaults.copy()
        for name, text in given.items():
            parameter = self.parameters.get(name)
            if parameter is None:
                raise BinanceError(UNREAD)
            try:
                values[name] = parameter.read(text)
            except ValueError:
                raise BinanceError(parameter.fault if text else MALFORMED, name) from None
        for name in self._required:
            if name not in given:
                raise BinanceError(MALFORMED, name)
        return values


# --- Values -----------------------------------------------------------------------------------------------------------

WHOLE_FORM: Final = "^[0-9]{1,20}$"
DECIMAL_FORM: Final = r"^([0-9]{1,20})(\.[0-9]{1,20})?$"


def _text(text: str) -> str:
    if not text:
        raise ValueError
    return text


def _texts(text: str) -> list[str]:
    """Parses a JSON array of strings. Text that does not start with "[" becomes a list of one."""
    if text[:1] != "[":
        return [_text(text)]
    try:
        return msgspec.json.decode(text, type=list[str])
    except msgspec.MsgspecError as error:
        raise ValueError from error


def exact_number(text: str) -> int:
    """Parses a whole number of at most 19 digits."""
    if not (text.isascii() and text.isdigit() and len(text) < 20):
        raise ValueError
    return int(text)


def whole_number(text: str) -> int:
    """Parses an id, a time or a count. A value beyond 64 bits is clamped to the largest that fits."""
    return min(exact_number(text), MAX_INTEGER)


def read_time(text: str) -> int:
    """Parses a time in milliseconds or microseconds, and returns it in ns."""
    time = whole_number(text)
    return min(time * (MILLISECOND_NS if time < _MOST_MILLISECONDS else 1_000), _LATEST)


def _first_time(text: str) -> int:
    """Parses the start of a range, rounded up to a millisecond, since answers show whole milliseconds."""
    time = read_time(text)
    return time + -time % MILLISECOND_NS


def _last_time(text: str) -> int:
    """Parses the end of a time range, rounded down to a millisecond."""
    time = read_time(text)
    return time - time % MILLISECOND_NS


@lru_cache(maxsize=4096)
def number(text: str) -> Number:
    """Parses a positive decimal number exactly. Cached, as prices and quantities repeat."""
    found = parse_number(text.encode(), 1)
    if isinstance(found, Number):
        return found
    raise ValueError(text)


def matching(pattern: str) -> Parameter:
    matches = re.compile(pattern, re.ASCII).fullmatch

    def read(text: str) -> str:
        if matches(text) is None:
            raise ValueError(text)
        return text

    return Parameter(read)


def up_to(most: int, default: int) -> Parameter:
    """Returns a parameter for a positive count. A value above `most` is clamped."""

    def read(text: str) -> int:
        count = whole_number(text)
        if count == 0:
            raise ValueError
        return min(count, most)

    return Parameter(read, default, form=WHOLE_FORM)


def word_of[T](values: Mapping[str, T]) -> Callable[[str], T]:
    """Returns a parser that maps each of these words to its value."""

    def read(text: str) -> T:
        if text not in values:
            raise ValueError(text)
        return values[text]

    return read


TEXT: Final = Parameter(_text)
TEXTS: Final = Parameter(_texts)
REQUIRED: Final = TEXT._replace(is_required=True)
FLAG: Final = Parameter(word_of({"true": True, "false": False}))
NUMBER: Final = Parameter(whole_number, form=WHOLE_FORM)
AMOUNT: Final = Parameter(number, form=DECIMAL_FORM)
START_TIME: Final = Parameter(_first_time, form=WHOLE_FORM)
END_TIME: Final = Parameter(_last_time, form=WHOLE_FORM)
