"""Reads logs of FIX 4.2 to 4.4 and 5.0, with one message per line. extras/fix/codec/orders.py interprets the messages.

A log may be looser than a FIX session allows. It may have any separator, wrong checksums, words such as BUY, and no
ClOrdID or symbol. This module turns such a line into a valid message.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Final

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.lines import Fields, Line, LineFormat
from raftbook.extras.fix.codec import kinds
from raftbook.extras.fix.codec.codec import DATA_TAGS, SOH, FieldError, GarbledError, Message, parse
from raftbook.extras.fix.codec.fields import OF_ASSETS
from raftbook.extras.fix.codec.orders import (
    CHANGE_KINDS,
    ORDER_KINDS,
    ORDER_TYPES,
    SIDES,
    TIMES_IN_FORCE,
    OrderRequest,
    RefusedError,
    UnchangeableFields,
    translated,
)
from raftbook.formats.json.fields import DEFAULT_ACCOUNT
from raftbook.formats.json.typed.spellings import value_of
from raftbook.formats.json.views import command_to_json
from raftbook.vocabulary.commands import NewList, NewOrder, ReplaceOrder

_BEGIN: Final = b"8=FIX"
_SEPARATOR: Final = re.compile(r"\x01|\^A|\||;")
_FIELD: Final = re.compile(r"[0-9]+=.+", re.DOTALL)
_PLAIN_NUMBER: Final = re.compile(r"-?[0-9]*\.?[0-9]*")
_WORDS: Final = {
    tag: (field, {meaning.label: value for value, meaning in meanings.items()})
    for tag, field, meanings in (
        ("54", "side", SIDES),
        ("40", "order_type", ORDER_TYPES),
        ("59", "time_in_force", TIMES_IN_FORCE),
    )
}
"""Maps each tag that may hold a word such as BUY to (raftbook's field name, {word: FIX value})."""
_NUMBERS: Final = {**dict.fromkeys(("38", "111", "1138"), "quantity"), **dict.fromkeys(("44", "99", "152"), "price")}
"""Maps each numeric tag to the raftbook field whose number formats it accepts."""
_FIRST_STAND_IN: Final = 987_654_321_000_000_001
_MOST_ORDERS: Final = 200_000


def is_fix(line: bytes) -> bool:
    """Whether the line has a FIX message. A log may write something before it, such as the time."""
    return _BEGIN in line[:200]


def _fields_in(text: bytes) -> list[tuple[str, str]]:
    """Returns the (tag, value) pairs of the line's FIX message. Skips empty fields and other text."""
    message = text.partition(_BEGIN)[2].decode("latin-1").rstrip()
    separator = _SEPARATOR.search(message)  # Use the first separator found. Other kinds may occur inside values.
    parts = [part for part in message.split(separator[0] if separator else SOH) if part]
    try:
        fields = Message(parts[1:] or ["35="], "", "").fields()  # Only the real parser finds where a data field ends.
    except GarbledError:
        pairs = [part.partition("=") for part in parts if _FIELD.fullmatch(part)]
        return [(tag, value) for tag, _, value in pairs if tag not in DATA_TAGS]
    return [(tag, value) for tag, value in fields if value]


class _LooseMessage:
    """The fields of one log line. Missing or non-FIX values get placeholders, so that the FIX parser accepts them."""

    def __init__(self, kind: str, fields: Sequence[tuple[str, str]]) -> None:
        self.kind = kind
        self._stand_ins: dict[str, str | None] = {}
        spelled = [(tag, self._spelled(tag, value)) for tag, value in fields if tag != "35"]
        self.fields = spelled if kind == kinds.NEW_ORDER_LIST else [*dict.fromkeys(spelled)]
        self.values = dict(self.fields)
        if kind == kinds.NEW_ORDER_SINGLE:
            lacking = {"11": self._stand_in(None), "55": self._stand_in(None), "40": "2"}
            lacking |= {"40": "1"} if "152" in self.values else {}
            self.fields += [field for field in lacking.items() if field[0] not in self.values]
        elif kind != kinds.NEW_ORDER_LIST:
            self.replace("11", self._stand_in(None))  # A cancel or replace command has no id of its own.

    def _spelled(self, tag: str, value: str) -> str:
        if tag in _WORDS:
            field, values = _WORDS[tag]
            return values.get(value_of(field, value), value)
        if tag in _NUMBERS and self.kind != kinds.NEW_ORDER_LIST:
            number = value_of(_NUMBERS[tag], value.encode("latin-1").decode(errors="replace"))
            return number if _PLAIN_NUMBER.fullmatch(number) else self._stand_in(number)
        return " ".join(value.split()) if tag == "18" else value

    def _stand_in(self, value: str | None) -> str:
        """Returns a unique number to give the FIX parser instead of `value`. `json_of` later restores `value`."""
        text = str(_FIRST_STAND_IN + len(self._stand_ins))
        self._stand_ins[text] = value
        return text

    def replace(self, tag: str, value: str) -> None:
        self.fields = [*(field for field in self.fields if field[0] != tag), (tag, value)]

    def request(self) -> OrderRequest:
        """Translates the fields into a request. Raises InvalidCommandError."""
        body = "".join(f"{tag}={value}{SOH}" for tag, value in [("35", self.kind), *self.fields])
        try:
            return translated(parse(body), self.values.get("1", DEFAULT_ACCOUNT))
        except (FieldError, GarbledError, RefusedError) as error:
            raise InvalidCommandError(str(error)) from None

    def json_of(self, request: OrderRequest) -> Fields:
        fields = command_to_json(request.command) | ({} if "1" in self.values else {"account": None})
        real = {name: self._stand_ins.get(one, one) if isinstance(one, str) else one for name, one in fields.items()}
        return {name: value for name, value in real.items() if value is not None}


class FixLog(LineFormat):
    """Reads the messages of a log in order. Like a FIX session, it remembers the ClOrdIDs and the terms of orders.

    In FIX, a replace gives an order a new ClOrdID. In raftbook, the order keeps its first one.
    """

    _skipped = "lines skipped, because they are resent, or not of the message types D, E, F, G and q"

    def __init__(self, notes: list[str], defaults: Mapping[str, str]) -> None:
        super().__init__(notes, defaults)
        self._first_ids: dict[str, dict[str, str]] = {}
        """Maps a replace's ClOrdID to {account: the order's first ClOrdID}. The account is "" if none was given."""
        self._terms: dict[tuple[str, str], UnchangeableFields] = {}
        """The terms of the latest orders, by account and first ClOrdID."""
        self._mass_cancels: set[tuple[str, str, str | None]] = set()
        """The mass cancels seen. Each is stored as (account, ClOrdID, MsgSeqNum) and as (account, ClOrdID, None)."""
        self._to_compare: tuple[tuple[str, str], ...] = ()
        """The current message's fields, if they must be checked against the instrument's assets. Otherwise empty."""

    def take(self, line: Line) -> Sequence[Line]:
        self._to_compare = ()
        return [one._replace(fix_fields=self._to_compare) for one in super().take(line)]

    def _commands(self, text: bytes) -> list[Fields]:
        fields = _fields_in(text)
        kind = dict(fields).get("35", "")
        if kind not in ORDER_KINDS:
            return []
        message = _LooseMessage(kind, fields)
        account, name, original = (message.values.get(tag, "") for tag in ("1", "11", "41"))
        if self._is_resent(message, account, name):
            return []
        first_id = self._first_id(account, original)
        if kind in CHANGE_KINDS and first_id != original:
            message.replace("41", first_id)
        request = message.request()
        command = request.command
        if isinstance(command, ReplaceOrder):
            _check_terms(request.terms, self._terms.get((account, first_id), UnchangeableFields()))
            self._first_ids.setdefault(name, {})[account] = first_id
        elif isinstance(command, NewOrder | NewList):
            orders = command.orders if isinstance(command, NewList) else [command]
            self._remember(account, orders, message.values.get("55"))
        if kind != kinds.ORDER_CANCEL_REQUEST and not OF_ASSETS.isdisjoint(message.values):
            self._to_compare = tuple(fields)
        return [message.json_of(request)]

    def _first_id(self, account: str, name: str) -> str:
        """Returns the first ClOrdID of the order now called `name`. An empty `account` matches any account."""
        known = self._first_ids.get(name, {})
        return known.get(account) or known.get("") or (name if account else next(reversed(known.values()), name))

    def _is_resent(self, message: _LooseMessage, account: str, name: str) -> bool:
        """Whether the message repeats a replace or a mass cancel. The exchange detects other duplicates itself."""
        values = message.values
        is_duplicate, is_resend = values.get("43") == "Y", values.get("97") == "Y"
        if message.kind == kinds.ORDER_CANCEL_REPLACE_REQUEST:
            return (is_duplicate or is_resend) and account in self._first_ids.get(name, {})
        if message.kind != kinds.ORDER_MASS_CANCEL_REQUEST:
            return False
        by_number, by_name = (account, name, values.get("34")), (account, name, None)
        is_known = (is_duplicate and by_number in self._mass_cancels) or (is_resend and by_name in self._mass_cancels)
        self._mass_cancels |= {by_number, by_name}
        return is_known

    def _remember(self, account: str, orders: Sequence[NewOrder], symbol: str | None) -> None:
        if len(self._terms) >= _MOST_ORDERS:
            self._terms = dict([*self._terms.items()][_MOST_ORDERS // 2 :])
        for order in orders:
            terms = UnchangeableFields(*(getattr(order, name) for name in UnchangeableFields._fields))
            self._terms[account, order.client_order_id] = terms._replace(symbol=symbol)


def _check_terms(asked: UnchangeableFields, known: UnchangeableFields) -> None:
    """Raises InvalidCommandError if a replace tries to change a fixed term of the order, such as its side."""
    for name, wanted, actual in zip(UnchangeableFields._fields, asked, known, strict=True):
        if wanted is not None and actual is not None and wanted != actual:
            raise InvalidCommandError(f"a replace cannot change {name}; cancel the order, and enter a new one")
