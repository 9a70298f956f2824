"""The current command about an order. Its fields are read where they stand in the log entry.

    new order      8c 01 01  symbol account client_order_id side order_type time_in_force price quantity post_only
                             not_after
                   90 01 01  … stop_price display_quantity expire_time self_trade_prevention
                   91 01 01  … spend; its quantity is [0, 0]
    cancel order   86 01 02  account order_id client_order_id not_after
    replace order  88 01 04  account order_id client_order_id price quantity not_after
                   8b 01 04  … stop_price display_quantity expire_time

A price or quantity is a mantissa with the number of its decimals. Whatever is missing is NONE, or "" for a text.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from raftbook.engine.order import OrderRequest, Terms
from raftbook.vocabulary import decode_command
from raftbook.vocabulary.cbor import FALSE, NULL, TEXT, TRUE, UNSIGNED, CborReader, end_of_string
from raftbook.vocabulary.codes import CANCEL_ORDER, NEW_ORDER, NONE, REPLACE_ORDER
from raftbook.vocabulary.types import (
    CLIENT_ORDER_ID_PATTERN,
    IDENTIFIER_PATTERN,
    MAX_DECIMALS,
    MAX_INTEGER,
    SYMBOL_PATTERN,
)

if TYPE_CHECKING:
    from re import Pattern

    from mypy_extensions import i64

    from raftbook.engine.order import Account, Order
    from raftbook.engine.order_book import OrderBook
    from raftbook.vocabulary.commands import Command, Malformed

OTHER: Final = 0
"""The number of a command that is not about one order: it becomes an object (commands.py)."""

_MOST_NAMES: Final = 10_000
"""So many combinations of names are remembered."""
_NUMBER: Final = 0x82
_NO_QUANTITY: Final = b"\x82\x00\x00"
_INTEGER_64: Final = 0x1B
_NO_WORD: Final = "a number that stands for no word"


def _table_of(pattern: Pattern[str]) -> bytes:
    """For `bytes.translate`: it changes exactly the characters that the pattern does not allow."""
    return bytes([byte if pattern.fullmatch(chr(byte)) else byte ^ 1 for byte in range(256)])


_IN_IDENTIFIERS: Final = _table_of(IDENTIFIER_PATTERN)
_IN_CLIENT_ORDER_IDS: Final = _table_of(CLIENT_ORDER_ID_PATTERN)


def _check_text(raw: bytes, allowed: bytes, longest: i64) -> None:
    """Raises ValueError if it has other characters. A pattern takes several times as long."""
    if not 0 < len(raw) <= longest or raw.translate(allowed) != raw:
        raise ValueError("a text that is empty or too long, or has a character that is not allowed")


@final
class _Names:
    """What a command names before anything else. `symbol` is "" if it names none. What is unknown is None."""

    __slots__ = ("account", "book", "known_account", "symbol")

    def __init__(self) -> None:
        self.symbol = ""
        self.book: OrderBook | None = None
        self.account = ""
        self.known_account: Account | None = None


@final
class Request(OrderRequest):
    """`trusted` commands come from a program that uses the engine as a library: they may have values that the log
    refuses, such as a quantity of zero, which the engine then refuses with an event.
    """

    __slots__ = (
        "_accounts",
        "_books",
        "_names",
        "account",
        "begin",
        "book",
        "display_quantity",
        "display_quantity_decimals",
        "end",
        "expire_time",
        "feature_level",
        "known_account",
        "known_order",
        "malformed",
        "not_after",
        "number_decimals",
        "order_id",
        "original",
        "price",
        "price_decimals",
        "quantity",
        "quantity_decimals",
        "spend",
        "spend_decimals",
        "stop_price",
        "stop_price_decimals",
        "terms",
    )

    def __init__(self, books: dict[bytes, OrderBook], accounts: dict[bytes, Account]) -> None:
        """`books` and `accounts` are those that exist, by the name as commands have it."""
        super().__init__()
        self._books = books
        self._accounts = accounts
        self._names: dict[bytes, _Names] = {}
        self.feature_level: i64 = 1
        """That of the exchange. It decides which client order ids are valid, and whether there is `spend`."""
        self.begin: i64 = 0
        self.end: i64 = 0
        self.original: Command | None = None
        """What the caller gave, if it came as an object."""
        self.malformed: Malformed | None = None
        """Stands for bytes that are not a command."""
        self.book: OrderBook | None = None
        """That of the symbol, None if there is none."""
        self.account = ""
        self.known_account: Account | None = None
        self.known_order: Order | None = None
        """The account's live order of this client order id."""
        self.order_id: i64 = NONE
        self.price: i64 = NONE
        self.price_decimals: i64 = 0
        self.quantity: i64 = NONE
        self.quantity_decimals: i64 = 0
        self.stop_price: i64 = NONE
        self.stop_price_decimals: i64 = 0
        self.display_quantity: i64 = NONE
        self.display_quantity_decimals: i64 = 0
        self.expire_time: i64 = NONE
        self.spend: i64 = NONE
        """Stands in place of `quantity`, which is NONE then."""
        self.spend_decimals: i64 = 0
        self.not_after: i64 = NONE
        self.number_decimals: i64 = 0
        """Of the number that was read last."""
        self.terms = Terms(NONE, NONE, NONE, NONE, NONE)
        """In the instrument's units. `validation.py` sets them."""

    def forget_accounts(self) -> None:
        """Call this when accounts are dropped."""
        self._names.clear()

    def read(self, raw: bytes, begin: i64, end: i64, trusted: bool) -> i64:
        """Read the command at `begin`, and say which it is: NEW_ORDER, CANCEL_ORDER, REPLACE_ORDER or OTHER.

        Raises ValueError or IndexError if it is one of the three, but not valid.
        """
        self.raw, self.begin, self.end = raw, begin, end
        self.original = None
        self.malformed = None
        if end - begin < 4 or raw[begin + 1] != 1:
            return OTHER
        length: i64 = raw[begin]
        number: i64 = raw[begin + 2]
        self.at = begin + 3
        if number == NEW_ORDER and (length in (0x8C, 0x90) or (length == 0x91 and self.feature_level > 2)):
            self._read_new_order(length, trusted)
        elif number == CANCEL_ORDER and length == 0x86:
            self._read_order_name(trusted)
            self.not_after = self._time()
        elif number == REPLACE_ORDER and length in (0x88, 0x8B):
            self._read_replace_order(length, trusted)
        else:
            return OTHER
        if self.at != end:
            raise ValueError("the command is cut short, or bytes follow it")
        return number

    def _read_new_order(self, length: i64, trusted: bool) -> None:
        raw, begin = self.raw, self.at
        at = end_of_string(raw, end_of_string(raw, begin, TEXT), TEXT)
        self._find_names(raw[begin:at], trusted)
        begin, at = at, end_of_string(raw, at, TEXT)
        self._read_client_order_id(begin, at, trusted)
        side: i64 = raw[at]
        order_type: i64 = raw[at + 1]
        time_in_force: i64 = raw[at + 2]
        if not (1 <= side <= 2 and 1 <= order_type <= 4 and 1 <= time_in_force <= 5):
            raise ValueError(_NO_WORD)
        self.side, self.order_type, self.time_in_force = side, order_type, time_in_force
        self.at = at + 3
        self.price = self._number(1, trusted)
        self.price_decimals = self.number_decimals
        self.spend = NONE
        if length == 0x91:
            self._pass_over_quantity()
        else:
            self.quantity = self._number(1, trusted)
            self.quantity_decimals = self.number_decimals
            if self.quantity == NONE:
                raise ValueError("a new order needs a quantity")
        at = self.at
        flag: i64 = raw[at]
        if flag not in (FALSE, TRUE):
            raise ValueError("neither true nor false")
        self.post_only = flag == TRUE
        self.at = at + 1
        self.not_after = self._time()
        self.self_trade_prevention = NONE
        if length > 0x8C:
            self._read_later_terms(1, trusted)
            self.self_trade_prevention = self._prevention()
            if length == 0x91:
                self.spend = self._number(1, trusted)
                self.spend_decimals = self.number_decimals
                if self.spend == NONE:
                    raise ValueError("the longest form of an order without `spend`")
            elif self.self_trade_prevention == NONE and self._has_no_later_terms():
                raise ValueError("the long form of an order without later fields")
        else:
            self._forget_later_terms()

    def _pass_over_quantity(self) -> None:
        if self.raw[self.at : self.at + 3] != _NO_QUANTITY:
            raise ValueError("an order with `spend` has the quantity [0, 0]")
        self.at += 3
        self.quantity = NONE

    def _read_replace_order(self, length: i64, trusted: bool) -> None:
        self._read_order_name(trusted)
        self.time_in_force = NONE
        self.price = self._number(1, trusted)
        self.price_decimals = self.number_decimals
        self.quantity = self._number(0, trusted)
        self.quantity_decimals = self.number_decimals
        self.not_after = self._time()
        if length > 0x88:
            self._read_later_terms(0, trusted)
            if self._has_no_later_terms():
                raise ValueError("the long form of a replace without later fields")
        else:
            self._forget_later_terms()

    def _read_order_name(self, trusted: bool) -> None:
        """The account, and exactly one of order id and client order id."""
        raw, begin = self.raw, self.at
        at = end_of_string(raw, begin, TEXT)
        self._find_names(raw[begin:at], trusted)
        if raw[at] == NULL:
            self.order_id = NONE
            self.at = end_of_string(raw, at + 1, TEXT)
            self._read_client_order_id(at + 1, self.at, trusted)
            return
        self.at = at
        self.order_id = self.integer()
        self.client_order_id = b""
        if raw[self.at] != NULL or (self.order_id < 1 and not trusted):
            raise ValueError("an order id from 1 on, or a client order id, names the order")
        self.at += 1

    def _read_later_terms(self, least_display_quantity: i64, trusted: bool) -> None:
        self.stop_price = self._number(1, trusted)
        self.stop_price_decimals = self.number_decimals
        self.display_quantity = self._number(least_display_quantity, trusted)
        self.display_quantity_decimals = self.number_decimals
        self.expire_time = self._time()

    def _forget_later_terms(self) -> None:
        self.stop_price = NONE
        self.display_quantity = NONE
        self.expire_time = NONE

    def _has_no_later_terms(self) -> bool:
        return self.stop_price == NONE and self.display_quantity == NONE and self.expire_time == NONE

    # Single fields.

    def _find_names(self, raw: bytes, trusted: bool) -> None:
        """The symbol, if the command has one, and the account."""
        names = self._names.get(raw)
        if names is None:
            names = self._new_names(raw, trusted)
        self.book = names.book
        self.symbol = names.symbol
        self.known_account = names.known_account
        self.account = names.account

    def _new_names(self, raw: bytes, trusted: bool) -> _Names:
        reader = CborReader(raw, 0)
        names = _Names()
        account = reader.text_bytes()
        if reader.at < len(raw):
            symbol, account = account, reader.text_bytes()
            names.symbol = symbol.decode()
            names.book = self._books.get(symbol)
            if names.book is None and not trusted and SYMBOL_PATTERN.fullmatch(names.symbol) is None:
                raise ValueError("not a valid symbol")
        names.account = account.decode()
        names.known_account = self._accounts.get(account)
        if names.known_account is None:
            if not trusted:
                _check_text(account, _IN_IDENTIFIERS, 36)
        elif names.book is not None or not names.symbol:
            if len(self._names) >= _MOST_NAMES:
                self._names.clear()
            self._names[raw] = names
        return names

    def _read_client_order_id(self, begin: i64, end: i64, trusted: bool) -> None:
        raw = self.raw
        size = end - begin
        text = raw[begin + (1 if size < 25 else 2 if size < 258 else 3) : end]
        account = self.known_account
        self.client_order_id = text
        self.known_order = None if account is None else account.open_orders.get(text)
        if self.known_order is None and not trusted:
            if self.feature_level == 1:
                _check_text(text, _IN_IDENTIFIERS, 36)
            else:
                _check_text(text, _IN_CLIENT_ORDER_IDS, 64)

    def _prevention(self) -> i64:
        value: i64 = self.raw[self.at]
        self.at += 1
        if value == NULL:
            return NONE
        if not 1 <= value <= 5:
            raise ValueError(_NO_WORD)
        return value

    def _time(self) -> i64:
        """Nanoseconds since the epoch."""
        if self.raw[self.at] == NULL:
            self.at += 1
            return NONE
        return self.head(UNSIGNED)

    def _number(self, least: i64, trusted: bool) -> i64:
        """The mantissa of a number, whose decimals are in `number_decimals` then."""
        raw, at = self.raw, self.at
        first: i64 = raw[at]
        if first != _NUMBER:
            if first != NULL:
                raise ValueError("not a number")
            self.at = at + 1
            return NONE
        self.at = at + 1
        if trusted and raw[at + 1] == _INTEGER_64 and raw[at + 2] > 0x7F:
            self.at = at + 10
            self.head(UNSIGNED)
            self.number_decimals = BEYOND_64_BITS
            return MAX_INTEGER
        if trusted:
            mantissa = self.integer()
            self.number_decimals = self.head(UNSIGNED)
            return BELOW_ZERO if mantissa < 0 else mantissa
        mantissa = self.head(UNSIGNED)
        decimals: i64 = raw[self.at]
        self.at += 1
        self.number_decimals = decimals
        if mantissa < least or decimals > MAX_DECIMALS:
            raise ValueError("a number that is out of range")
        return mantissa

    # The whole command.

    def is_late(self, time: i64) -> bool:
        """Whether the time has passed until which it may be executed."""
        return self.not_after != NONE and time > self.not_after

    def command_reader(self) -> CborReader:
        """Reads the command again from its start."""
        self.at = self.begin
        return self

    def command(self) -> Command:
        """The command as an object. O(size)."""
        if self.original is not None:
            return self.original
        return decode_command(self.raw[self.begin : self.end], self.feature_level)


BELOW_ZERO: Final = -2
"""The mantissa of every number below zero."""
BEYOND_64_BITS: Final = -1
"""The decimals of every number whose mantissa does not fit."""
