# Compiled with mypyc.
"""Parses new orders, cancels and replaces straight from a log entry's bytes. A plain call sets the fields instead.

    new order      8c 01 01  symbol account client_order_id side order_type time_in_force price quantity post_only
                             not_after
                   90 01 01  … stop_price display_quantity expire_time self_trade_prevention
                   91 01 01  … spend; its quantity is [0, 0]
    cancel order   86 01 02  account order_id client_order_id not_after
    replace order  88 01 04  account order_id client_order_id price quantity not_after
                   8b 01 04  … stop_price display_quantity expire_time
                   8c 01 04  … replace_id

These forms are frozen. A longer new order has a tail (vocabulary/commands.py), which the general decoder reads.

A price or quantity is a mantissa with the number of its decimals. Whatever is missing is NONE, or "" for a text.
"""

from typing import TYPE_CHECKING, Final, final

from raftbook.engine.book.order import Order
from raftbook.engine.book.terms import OrderRequest, OrderTerms, tail_of
from raftbook.engine.state.name_cache import NameCache
from raftbook.vocabulary.cbor import (
    ARRAY,
    FALSE,
    HEAD_SIZES,
    NEGATIVE,
    NULL,
    SHORT_TEXT_SIZES,
    TEXT,
    TRUE,
    UNSIGNED,
    CborReader,
    encode_item,
    head_at,
    size_of_string,
)
from raftbook.vocabulary.codes import (
    BUY,
    CANCEL_ORDER,
    DECREMENT_AND_CANCEL,
    GTC,
    GTD,
    LIMIT,
    NEW_ORDER,
    NO_PREVENTION,
    NONE,
    REPLACE_ORDER,
    SELL,
    or_none,
)
from raftbook.vocabulary.command_bytes import COMMAND_VERSION, decode_command, encode_command
from raftbook.vocabulary.commands import FIELD_COUNTS, FROZEN_FIELDS, NO_QUANTITY, CancelOrder, NewOrder, ReplaceOrder
from raftbook.vocabulary.types import (
    CLIENT_ORDER_IDS,
    IDENTIFIERS,
    LAST_ORDER_TYPE,
    MAX_DECIMALS,
    MAX_INTEGER,
    Number,
    OrderType,
    Side,
    TimeInForce,
)

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.account import Account
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.book.registry import OrderRegistry
    from raftbook.engine.state.catalog import Catalog
    from raftbook.engine.state.feature_level import FeatureLevel
    from raftbook.vocabulary.commands import Command

OTHER: Final = 0
"""Stands for any command that is not about one order. The general decoder makes an object of it (commands.py)."""

# The first byte of each frozen form: the CBOR head of an array with the version, the type and the fields.
_SHORT_ORDER: Final = ARRAY + 2 + 10
_LONG_ORDER: Final = ARRAY + 2 + 14
_SPENDING_ORDER: Final = ARRAY + 2 + 15
_CANCEL: Final = ARRAY + 2 + 4
_SHORT_REPLACE: Final = ARRAY + 2 + 6
_LONG_REPLACE: Final = ARRAY + 2 + 9
_REPLACE_WITH_ID: Final = ARRAY + 2 + 10
_REPLACE_ID_LEVEL: Final[i64] = FIELD_COUNTS[ReplaceOrder][10]
_SPEND_LEVEL: Final[i64] = FIELD_COUNTS[NewOrder][FROZEN_FIELDS]

_NUMBER: Final = ARRAY + 2
_NO_QUANTITY: Final = b"\x82\x00\x00"
_INTEGER_64: Final = 0x1B
_NO_WORD: Final = "a number that stands for no word"


@final
class ListPlace:
    """An order's part in its list. Immutable."""

    __slots__ = ("implied_quantity", "is_exit", "is_legacy", "place", "reference_price")

    def __init__(
        self, place: i64, is_exit: bool, is_legacy: bool, implied_quantity: i64 = NONE, reference_price: i64 = NONE
    ) -> None:
        self.place: Final = place
        """The order's position, from 0. NONE if it is in no list."""
        self.is_exit: Final = is_exit
        self.is_legacy: Final = is_legacy
        self.implied_quantity: Final = implied_quantity
        """The quantity that an exit gets if it names none."""
        self.reference_price: Final = reference_price
        """The least price from which an exit that buys counts its highest price, if it has no stop price."""


_NO_LIST: Final = ListPlace(NONE, False, False)


@final
class EngineRequest(OrderRequest):
    """The fields of the current command, whose bytes are `raw[begin:end]`. The object is reused for each command.

    `original` is set if a program that uses the engine as a library passed the command as an object. Such a command may
    have values that the log's decoder rejects, such as a quantity of zero. The engine then refuses it with an event.
    """

    __slots__ = (
        "_catalog",
        "_is_short_order",
        "_names",
        "account",
        "at",
        "begin",
        "book",
        "display_quantity",
        "display_quantity_decimals",
        "end",
        "expire_time",
        "has_later_terms",
        "in_list",
        "known_account",
        "known_order",
        "least_price",
        "level",
        "not_after",
        "number_decimals",
        "order_id",
        "original",
        "plain",
        "price",
        "price_decimals",
        "quantity",
        "quantity_decimals",
        "raw",
        "registry",
        "replace_id",
        "spend",
        "spend_decimals",
        "stop_price",
        "stop_price_decimals",
        "terms",
    )

    def __init__(self, catalog: Catalog, registry: OrderRegistry, level: FeatureLevel) -> None:
        super().__init__()
        self._catalog = catalog
        self.registry = registry
        self._names = NameCache(catalog, registry)
        self.level = level
        self.least_price: i64 = 1
        """The lowest price mantissa that the log allows at the current feature level. BELOW_ZERO allows any."""
        self.raw = b""
        self.at: i64 = 0
        """The offset in `raw` just after the number that was read last."""
        self.begin: i64 = 0
        self.end: i64 = 0
        self.original: Command | None = None
        """The command, if the caller passed it as an object. A Malformed stands for bytes that are not a command."""
        self.plain: i64 = OTHER
        """The command's type if a plain call set the fields (plain_calls.py), else OTHER. A plain call has no bytes."""
        self._is_short_order = False
        """Whether the bytes are a valid new order that `_short_order` can rebuild, which is faster than decoding it."""
        self.book: OrderBook | None = None
        """The book of the command's symbol, or None."""
        self.account = ""
        self.known_account: Account | None = None
        self.known_order: Order | bytes | None = None
        """The account's order that the command names: a live one, or the bytes of a closed one."""
        self.order_id: i64 = NONE
        self.price: i64 = NONE
        self.price_decimals: i64 = 0
        self.quantity: i64 = NONE
        self.quantity_decimals: i64 = 0
        self.has_later_terms = False
        """Whether a rare field may be set: any after `not_after` in a new order or a replace."""
        self.stop_price: i64 = NONE
        self.stop_price_decimals: i64 = 0
        self.display_quantity: i64 = NONE
        self.display_quantity_decimals: i64 = 0
        self.expire_time: i64 = NONE
        self.spend: i64 = NONE
        """The amount of money to spend. If it is set, `quantity` is NONE."""
        self.spend_decimals: i64 = 0
        self.replace_id: bytes | None = None
        self.not_after: i64 = NONE
        self.number_decimals: i64 = 0
        """The decimals of the number that was read last."""
        self.terms = OrderTerms(NONE, NONE, NONE, NONE, NONE)
        """The order's prices and quantities in the instrument's units. validation.py sets them."""
        self.in_list = _NO_LIST
        """Each order of a list has a request of its own (`of_order`), so the reused request never has another value."""

    def of_order(self, order: NewOrder) -> EngineRequest:
        """Create a separate EngineRequest for `order`, whose fields must have the right types."""
        request = EngineRequest(self._catalog, self.registry, self.level)
        request.original = order
        request.take(order)
        return request

    def forget_names(self) -> None:
        """Clear the cache of symbols and accounts. Call it when accounts are dropped, or books are archived."""
        self._names.clear()

    def read(self, raw: bytes, begin: i64, end: i64, original: Command | None) -> i64:
        """Read the command at `begin`, and say which it is: NEW_ORDER, CANCEL_ORDER, REPLACE_ORDER or OTHER.

        Raises ValueError or IndexError if it is one of the three, but not valid.
        """
        self.raw = raw
        self.begin = begin
        self.end = end
        self.original = original
        self.plain = OTHER
        self._is_short_order = False
        if self.has_later_terms:
            self._forget_later_terms()
        if end - begin < 4:
            return OTHER
        if raw[begin + 1] != COMMAND_VERSION:
            return self._read_other_form()
        form: i64 = raw[begin]
        number: i64 = raw[begin + 2]
        if number == NEW_ORDER and (
            form in (_SHORT_ORDER, _LONG_ORDER) or (form == _SPENDING_ORDER and self.level.number >= _SPEND_LEVEL)
        ):
            at = self._read_new_order(raw, begin + 3, form)
        elif number == CANCEL_ORDER and form == _CANCEL:
            at = self._read_not_after(raw, self._read_order_name(raw, begin + 3))
        elif number == REPLACE_ORDER and (
            form in (_SHORT_REPLACE, _LONG_REPLACE)
            or (form == _REPLACE_WITH_ID and self.level.number >= _REPLACE_ID_LEVEL)
        ):
            at = self._read_replace_order(raw, begin + 3, form)
        else:
            return self._read_other_form()
        if at != end:
            raise ValueError("the command is cut short, or bytes follow it")
        # A negative price is stored only as a marker, so such an order cannot be rebuilt from the fields.
        self._is_short_order = number == NEW_ORDER and form == _SHORT_ORDER and self.price != BELOW_ZERO
        return number

    def begin_plain(self, number: i64) -> None:
        """Reset the request for a plain call of type `number`. The caller then sets the fields of its shortest form."""
        self.plain = number
        self.begin = 0
        self.original = None
        self.not_after = NONE
        if self.has_later_terms:
            self._forget_later_terms()

    def _read_other_form(self) -> i64:
        """Handle a command in no frozen form: decode a new order with a tail, and return OTHER for all else."""
        raw, begin = self.raw, self.begin
        if raw[begin + HEAD_SIZES[raw[begin]] + 1] != NEW_ORDER:
            return OTHER
        command = self.command()
        if not isinstance(command, NewOrder):
            return OTHER
        self.take(command)
        return NEW_ORDER

    def take(self, order: NewOrder) -> None:
        """Set the fields from an object."""
        self.symbol, self.account = order.symbol, order.account
        self.book = self._catalog.find(order.symbol)
        self.known_account = self.registry.accounts.get(order.account)
        self.client_order_id = order.client_order_id.encode()
        self.known_order = self.registry.find(order.account, order.client_order_id)
        if self.known_order is None:
            self.known_order = self.registry.closed.find(order.account, self.client_order_id)
        self.side = int(order.side)
        self.order_type = int(order.order_type)
        self.time_in_force = int(order.time_in_force)
        self.post_only = order.post_only
        self.price, self.price_decimals = _parts(order.price)
        self.quantity, self.quantity_decimals = _parts(None if order.quantity == NO_QUANTITY else order.quantity)
        self.stop_price, self.stop_price_decimals = _parts(order.stop_price)
        self.display_quantity, self.display_quantity_decimals = _parts(order.display_quantity)
        self.spend, self.spend_decimals = _parts(order.spend)
        self.not_after = NONE if order.not_after is None else order.not_after
        self.expire_time = NONE if order.expire_time is None else order.expire_time
        self.self_trade_prevention = NONE if order.self_trade_prevention is None else int(order.self_trade_prevention)
        self.has_later_terms = True
        self.tail = tail_of(order)

    # These methods parse a command's fields from the offset `at`, and return the offset after them.

    def _read_new_order(self, raw: bytes, at: i64, form: i64) -> i64:
        size: i64 = SHORT_TEXT_SIZES[raw[at]]
        if size == 0:
            size = size_of_string(raw, at, TEXT)
        at = self._read_client_order_id(raw, self._read_names(raw, at, at + size))
        self.side = side = raw[at]
        self.order_type = order_type = raw[at + 1]
        self.time_in_force = time_in_force = raw[at + 2]
        if not (BUY <= side <= SELL and LIMIT <= order_type <= LAST_ORDER_TYPE and GTC <= time_in_force <= GTD):
            raise ValueError(_NO_WORD)
        self.price = self._number(raw, at + 3, self.least_price)
        self.price_decimals = self.number_decimals
        if form == _SPENDING_ORDER:
            self._pass_over_quantity(raw)
        else:
            self.quantity = self._number(raw, self.at, 1)
            self.quantity_decimals = self.number_decimals
            if self.quantity == NONE:
                raise ValueError("a new order needs a quantity")
        flag: i64 = raw[self.at]
        self.post_only = flag == TRUE
        if flag not in (FALSE, TRUE):
            raise ValueError("neither true nor false")
        at = self._read_not_after(raw, self.at + 1)
        if form == _SHORT_ORDER:
            return at
        at = self._read_later_terms(raw, at, 1)
        if raw[at] != NULL:
            self.self_trade_prevention = raw[at]
            if not NO_PREVENTION <= self.self_trade_prevention <= DECREMENT_AND_CANCEL:
                raise ValueError(_NO_WORD)
        if form == _LONG_ORDER:
            if self.self_trade_prevention == NONE and self._has_no_later_terms():
                raise ValueError("the long form of an order without later fields")
            return at + 1
        self.spend = self._number(raw, at + 1, 1)
        self.spend_decimals = self.number_decimals
        if self.spend == NONE:
            raise ValueError("the longest form of an order without `spend`")
        return self.at

    def _pass_over_quantity(self, raw: bytes) -> None:
        if raw[self.at : self.at + 3] != _NO_QUANTITY:
            raise ValueError("an order with `spend` has the quantity [0, 0]")
        self.at += 3
        self.quantity = NONE

    def _read_replace_order(self, raw: bytes, at: i64, form: i64) -> i64:
        self.time_in_force = NONE
        self.price = self._number(raw, self._read_order_name(raw, at), self.least_price)
        self.price_decimals = self.number_decimals
        self.quantity = self._number(raw, self.at, 0)
        self.quantity_decimals = self.number_decimals
        at = self._read_not_after(raw, self.at)
        if form == _SHORT_REPLACE:
            return at
        at = self._read_later_terms(raw, at, 0)
        if form == _LONG_REPLACE:
            if self._has_no_later_terms():
                raise ValueError("the long form of a replace without later fields")
            return at
        end: i64 = at + size_of_string(raw, at, TEXT)
        self.replace_id = replace_id = raw[at + HEAD_SIZES[raw[at]] : end]
        if not CLIENT_ORDER_IDS.allows(replace_id):
            raise ValueError("not a valid replace id")
        return end

    def _read_order_name(self, raw: bytes, at: i64) -> i64:
        """Read the account and either an order id or a client order id, and look the order up as `known_order`."""
        at = self._read_names(raw, at, at)
        if raw[at] == NULL:
            self.order_id = NONE
            return self._read_client_order_id(raw, at + 1)
        self.order_id = CborReader(raw, at).integer()
        self.client_order_id = b""
        self.known_order = self.registry.find_by_id(self.account, self.order_id)
        at += HEAD_SIZES[raw[at]]
        if raw[at] != NULL or (self.order_id < 1 and self.original is None):
            raise ValueError("an order id from 1 on, or a client order id, names the order")
        return at + 1

    def _read_later_terms(self, raw: bytes, at: i64, least_display_quantity: i64) -> i64:
        self.has_later_terms = True
        self.stop_price = self._number(raw, at, self.least_price)
        self.stop_price_decimals = self.number_decimals
        self.display_quantity = self._number(raw, self.at, least_display_quantity)
        self.display_quantity_decimals = self.number_decimals
        at = self.at
        if raw[at] != NULL:
            self.expire_time = head_at(raw, at, UNSIGNED)
        return at + HEAD_SIZES[raw[at]]

    def _forget_later_terms(self) -> None:
        self.has_later_terms = False
        self.stop_price = self.display_quantity = self.expire_time = self.self_trade_prevention = self.spend = NONE
        self.terms.stop_price = self.terms.display_quantity = self.terms.spend = NONE
        self.tail = None
        self.replace_id = None
        self.terms.entered = None

    def _has_no_later_terms(self) -> bool:
        return self.stop_price == NONE and self.display_quantity == NONE and self.expire_time == NONE

    def _read_names(self, raw: bytes, at: i64, account_at: i64) -> i64:
        """Read and look up the account at `account_at`, and the symbol before it if there is one."""
        end: i64 = account_at + SHORT_TEXT_SIZES[raw[account_at]]
        if end == account_at:
            end += size_of_string(raw, account_at, TEXT)
        names = self._names.find(raw[at:end], self.original is None)
        self.book = names.book
        self.symbol = names.symbol
        self.known_account = names.known_account
        self.account = names.account
        return end

    def _read_client_order_id(self, raw: bytes, at: i64) -> i64:
        """Read the client order id, and look its order up as `known_order`."""
        first: i64 = raw[at]
        end: i64 = at + SHORT_TEXT_SIZES[first]
        if end == at:
            end += size_of_string(raw, at, TEXT)
        self.client_order_id = text = raw[at + HEAD_SIZES[first] : end]
        account = self.known_account
        known: Order | bytes | None
        if account is None:
            known = self.registry.closed.find(self.account, text)
        else:
            known = account.open_orders.get(text)
            if known is None:
                known = account.closed_orders.get(text)
        self.known_order = known
        if known is None and self.original is None:
            check = IDENTIFIERS if self.level.number == 1 else CLIENT_ORDER_IDS
            if not check.allows(text):
                raise ValueError("not a valid client order id")
        return end

    def _read_not_after(self, raw: bytes, at: i64) -> i64:
        if raw[at] == NULL:
            self.not_after = NONE
            return at + 1
        self.not_after = head_at(raw, at, UNSIGNED)
        return at + HEAD_SIZES[raw[at]]

    def _number(self, raw: bytes, at: i64, least: i64) -> i64:
        """The mantissa of the number at `at`. Sets `number_decimals`, and `self.at` to its end."""
        if raw[at] != _NUMBER:
            if raw[at] != NULL:
                raise ValueError("not a number")
            self.at = at + 1
            return NONE
        at += 1
        if self.original is not None:
            return self._any_number(CborReader(raw, at))
        if raw[at] < NEGATIVE:
            mantissa = head_at(raw, at, UNSIGNED)
        elif head_at(raw, at, NEGATIVE) < MAX_INTEGER:
            mantissa = BELOW_ZERO
        else:
            raise ValueError("a number that is out of range")
        at += HEAD_SIZES[raw[at]]
        self.number_decimals = raw[at]
        self.at = at + 1
        if mantissa < least or self.number_decimals > MAX_DECIMALS:
            raise ValueError("a number that is out of range")
        return mantissa

    def _any_number(self, reader: CborReader) -> i64:
        """Read a number like `_number`, but also one that is out of range."""
        is_huge = reader.raw[reader.at] == _INTEGER_64 and reader.raw[reader.at + 1] > 0x7F
        if is_huge:
            reader.at += 9
            mantissa: i64 = MAX_INTEGER
        else:
            mantissa = reader.integer()
        self.number_decimals = reader.head(UNSIGNED)
        self.at = reader.at
        if is_huge:
            self.number_decimals = BEYOND_64_BITS
        return BELOW_ZERO if mantissa < 0 else mantissa

    # Views of the current command as a whole: its deadline, its object and its bytes.

    @property
    def counts_from_floor(self) -> bool:
        """Whether the price is already a distance from the contract's floor, as it is in a plain call."""
        return self.plain != OTHER

    def is_late(self, time: i64) -> bool:
        """Whether `time` is past the command's `not_after`."""
        return self.not_after != NONE and time > self.not_after

    def command(self) -> Command:
        """The command as an object. O(size)."""
        if self.original is not None:
            return self.original
        if self.plain != OTHER:
            return self._plain_command()
        if self._is_short_order:
            return self._short_order(None if self.price == NONE else Number(self.price, self.price_decimals))
        return decode_command(self.raw[self.begin : self.end], self.level.number)

    def encoded(self) -> bytes:
        """Return a buffer that has the encoded command at offset `begin`.

        A plain call, such as `Exchange.limit`, has no bytes yet, so this method encodes it.
        """
        if self.plain == OTHER:
            return self.raw
        if self.plain != CANCEL_ORDER:
            return encode_command(self._plain_command())
        # Encode a cancel directly. Many are refused because their orders have traded, and building the command object
        # would take longer than all the rest.
        name = self.client_order_id.decode() or None
        return encode_item((COMMAND_VERSION, CANCEL_ORDER, self.account, or_none(self.order_id), name, None))

    def _plain_command(self) -> Command:
        account, name = self.account, self.client_order_id.decode()
        if self.plain == CANCEL_ORDER:
            return CancelOrder(account, or_none(self.order_id), name or None)
        known = self.known_order
        listing = None if self.book is None else self.book.listing
        if self.plain == REPLACE_ORDER:
            listing = known.listing if isinstance(known, Order) else None
        floor: int = 0 if listing is None else listing.instrument.floor
        units: int = self.price
        price = None if units == NONE else Number(units + floor, self.price_decimals)
        if self.plain == NEW_ORDER:
            return self._short_order(price)
        quantity = None if self.quantity == NONE else Number(self.quantity, self.quantity_decimals)
        return ReplaceOrder(account, or_none(self.order_id), name or None, price, quantity)

    def _short_order(self, price: Number | None) -> NewOrder:
        """Build the new order from the fields of its shortest form."""
        assert self.quantity != NONE, "a new order has a quantity"
        return NewOrder(
            self.symbol,
            self.account,
            self.client_order_id.decode(),
            Side(self.side),
            OrderType(self.order_type),
            TimeInForce(self.time_in_force),
            price,
            Number(self.quantity, self.quantity_decimals),
            self.post_only,
            or_none(self.not_after),
        )


BELOW_ZERO: Final = -2
"""A marker that replaces any negative mantissa."""
BEYOND_64_BITS: Final = -1
"""A marker that replaces the decimals of a number whose mantissa exceeds 64 bits."""


def _parts(number: Number | None) -> tuple[int, int]:
    """Split a number into (mantissa, decimals), with the markers NONE, BELOW_ZERO and BEYOND_64_BITS."""
    if number is None:
        return NONE, 0
    if number.mantissa > MAX_INTEGER:
        return MAX_INTEGER, BEYOND_64_BITS
    return BELOW_ZERO if number.mantissa < 0 else number.mantissa, number.decimals
