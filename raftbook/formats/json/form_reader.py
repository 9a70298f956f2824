# Compiled with mypyc.
"""Makes a command from a decoded form: checks its values, and fills in defaults."""

from collections.abc import Callable
from typing import Any, Final, final

from msgspec import UNSET
from mypy_extensions import i64

from raftbook.errors import InvalidCommandError
from raftbook.formats.json.fields import DEFAULT_ACCOUNT, MAX_VALID_FOR_S, FieldReader, expected_of, invalid
from raftbook.formats.json.forms import FORMS, SYMBOL, Admit, Conditions, Form, fields_in_json, may_be_null
from raftbook.vocabulary.command_bytes import MAX_COMMAND_BYTES, MAX_QUESTION_BYTES, encode_command, fault_of_leg
from raftbook.vocabulary.commands import (
    COMMANDS,
    FIELDS_SET_BY_NODES,
    NO_QUANTITY,
    OF_TRADERS,
    AddInstrument,
    AddNode,
    AddQuestion,
    Command,
    CorrectPayment,
    CorrectQuestion,
    CreateKey,
    NewList,
    NewOrder,
    RemoveNode,
    SettleQuestion,
    TransferList,
    Uncross,
)
from raftbook.vocabulary.fields import ANY_NUMBER, Amount, Kind, fields_of
from raftbook.vocabulary.records import Leg
from raftbook.vocabulary.types import (
    ALL_ACCOUNTS,
    MAX_INTEGER,
    MOST_LEGS,
    MOST_LIST_ORDERS,
    ListType,
    Number,
    OrderType,
    Role,
    TimeInForce,
    TradingStatus,
    row_of,
)


def _with_any_price(kind: Kind) -> Kind:
    return kind._replace(lowest=ANY_NUMBER) if isinstance(kind, Amount) and kind.is_price else kind


@final
class _FormReader:
    """The field readers and the layout of one form class."""

    __slots__ = ("account_at", "command", "fields", "first", "is_order", "names_order")

    def __init__(self, form: type[Form], any_price: bool) -> None:
        self.command = command = COMMANDS[str(form.__struct_config__.tag)]
        self.is_order = command is NewOrder
        self.names_order = "order_id" in command._fields
        self.account_at: i64 = command._fields.index("account") if command in OF_TRADERS else -1
        declared = fields_in_json(command)
        self.fields = [
            FieldReader(
                field.name,
                _with_any_price(field.kind) if any_price else field.kind,
                may_be_null=may_be_null(command, field),
            )
            for field in declared
        ]
        self.first: i64 = form.__struct_fields__.index(declared[0].name)
        """The index of the command's first field in the form. The other fields follow it, in the command's order."""


_READERS: Final[dict[type[Form], _FormReader]] = {}
_READERS_OF_ANY_PRICE: Final[dict[type[Form], _FormReader]] = {}
_UNSET: Final[object] = UNSET
_LIMIT: Final = OrderType.LIMIT
_MARKET: Final = OrderType.MARKET
# The indexes of fields in a NewOrder, which never change. They are literals, since the compiler inlines those.
_CLIENT_ORDER_ID: Final = 2
_ORDER_TYPE: Final = 4
_TIME_IN_FORCE: Final = 5
_PRICE: Final = 6
_QUANTITY: Final = 7
_POST_ONLY: Final = 8
_EXPIRE_TIME: Final = 12
_SPEND: Final = 14
_PROCEEDS: Final = 19
assert NewOrder._fields[_PROCEEDS] == "proceeds"
_new_tuple: Final[Any] = tuple.__new__
_LEG_FIELDS: Final = {field.name: FieldReader(field.name, field.kind, may_be_null=False) for field in fields_of(Leg)}
_SYMBOL: Final = FieldReader("symbol", SYMBOL.kind, may_be_null=False)


def _reader(form: type[Form], any_price: bool) -> _FormReader:
    readers = _READERS_OF_ANY_PRICE if any_price else _READERS
    reader = readers.get(form)
    if reader is None:
        reader = readers[form] = _FormReader(form, any_price)
    return reader


def command_from_values(
    form: type[Form],
    given: tuple[Any, ...],
    generate_client_order_id: Callable[[], str] | None,
    admit: Admit | None = None,
    any_price: bool = False,
    account: str = DEFAULT_ACCOUNT,
) -> Command:
    """Builds the command from the `given` field values of a form. Raises InvalidCommandError.

    Without `admit`, a command with a condition is refused. Without `any_price`, which is for contracts, an order is
    refused if its price is not above zero. `account` is for a trader's command that names none.
    """
    reader = _reader(form, any_price)
    values: list[Any] = [None] * len(reader.fields)
    index: i64 = reader.first
    for field in reader.fields:
        value = given[index]
        if value is not None and value is not _UNSET:
            values[index - reader.first] = field.read(value)
        index += 1
    if reader.account_at >= 0 and values[reader.account_at] is None:
        values[reader.account_at] = account
    if reader.is_order:
        _complete_order(values, given[reader.first + _PRICE], generate_client_order_id)
    elif reader.names_order:
        _complete_change(values)
    elif reader.command is NewList:
        _complete_list(values, generate_client_order_id, _reader(FORMS["new"], any_price))
    else:
        _complete(reader.command, values)
    # This equals `command(*values)`, but takes half the time.
    made: Command = _new_tuple(reader.command, values)
    valid_for_s = given[0]  # `valid_for_s` is the first field of every form.
    if not reader.is_order and reader.command is RemoveNode:
        # A node must check a removal that names no condition, too.
        conditions = Conditions(valid_for_s, None, given[index])
        return made if admit is None and valid_for_s is None else _admitted(made, conditions, admit)
    symbol = given[index] if index < len(given) else None
    if valid_for_s is None and symbol is None:
        return made
    return _admitted(made, Conditions(valid_for_s, symbol), admit)


def _complete_order(values: list[Any], given_price: object, generate_client_order_id: Callable[[], str] | None) -> None:
    """Fills in the defaults of a new order. `values` are in the order of the fields of NewOrder.

    An order for an amount of money defaults to a market order. The time in force defaults to `gtd` if there is an
    `expire_time`, and otherwise depends on the order type.
    """
    if values[_CLIENT_ORDER_ID] is None:
        if generate_client_order_id is None:
            raise invalid("client_order_id", "missing", expected_of("client_order_id") or "")
        values[_CLIENT_ORDER_ID] = generate_client_order_id()
    has_amount = values[_SPEND] is not None or values[_PROCEEDS] is not None
    if has_amount:
        given = [NewOrder._fields[at] for at in (_QUANTITY, _SPEND, _PROCEEDS) if values[at] is not None]
        if len(given) > 1:
            raise InvalidCommandError(f"{given[0]}, {given[1]}: both are given; give one of them", given[1])
        values[_QUANTITY] = NO_QUANTITY
    elif values[_QUANTITY] is None:
        raise invalid("quantity", "missing", expected_of("quantity") or "")
    if values[_ORDER_TYPE] is None:
        if values[_PRICE] is None and given_price is not _UNSET and not has_amount:
            raise InvalidCommandError("price: got null; give a price, or name an order_type that needs none", "price")
        values[_ORDER_TYPE] = _MARKET if has_amount else _LIMIT
    if values[_TIME_IN_FORCE] is None:
        expires = values[_EXPIRE_TIME] is not None
        values[_TIME_IN_FORCE] = TimeInForce.GTD if expires else row_of(values[_ORDER_TYPE]).time_in_force
    values[_POST_ONLY] = values[_POST_ONLY] or False


def _complete_list(values: list[Any], generate_client_order_id: Callable[[], str] | None, reader: _FormReader) -> None:
    """Fills in defaults, and reads the orders. `values` are in the order of the fields of NewList."""
    symbol, account, name, list_type, items = values[:5]
    if name is None:
        if generate_client_order_id is None:
            raise invalid("client_list_id", "missing", expected_of("client_list_id") or "")
        name = generate_client_order_id()
    if not 0 < len(items) <= MOST_LIST_ORDERS:
        raise invalid("orders", f"{len(items)} orders are given", expected_of("orders") or "")
    orders = []
    for place, item in enumerate(items):
        defaults = {"symbol": symbol, "account": account, "client_order_id": id_in_list(name, place)}
        try:
            orders.append(_order_of_list(reader, item, defaults, is_exit=place > 0 and list_type is not ListType.OCO))
        except InvalidCommandError as error:
            raise of_list_order(place, error) from error
    values[:5] = [symbol, account, name, list_type, tuple(orders)]


def id_in_list(client_list_id: str, place: int) -> str:
    """Returns the default client order id of the order at this position in a list."""
    return f"{client_list_id}-{place + 1}"


def _order_of_list(reader: _FormReader, item: object, defaults: dict[str, Any], *, is_exit: bool) -> NewOrder:
    values: list[Any] = []
    for name, field in zip(NewOrder._fields, reader.fields, strict=True):
        given = getattr(item, name, None)
        values.append(defaults.get(name) if given is None or given is _UNSET else field.read(given))
    if is_exit and values[_QUANTITY] is None and values[_SPEND] is None and values[_PROCEEDS] is None:
        values[_QUANTITY] = NO_QUANTITY
    _complete_order(values, getattr(item, "price", _UNSET), None)
    return NewOrder(*values)


def of_list_order(place: int, error: InvalidCommandError, array: str = "orders") -> InvalidCommandError:
    """Prefixes the error of an order or a leg with its position in the list, as in `orders[1].price`."""
    text, item = str(error), f"{array}[{place}]"
    if error.field is None or not text.startswith(error.field):
        return InvalidCommandError(f"{item}: {text}", item)
    return InvalidCommandError(f"{item}.{text}", f"{item}.{error.field}")


def _complete_change(values: list[Any]) -> None:
    """Completes and checks a cancel or replace. `values` begin with account, order id and client order id."""
    if (values[1] is None) == (values[2] is None):
        problem = "neither is given" if values[1] is None else "both are given"
        raise InvalidCommandError(f"order_id, client_order_id: {problem}; give exactly one of them", "client_order_id")


def _complete(command: type[Command], values: list[Any]) -> None:
    """Fills in defaults of the other commands."""
    if command is AddInstrument:
        for place in (3, 4):  # tick_size and lot_size default to the smallest step that the decimals allow.
            values[place] = values[place] or Number(1, values[place - 2])
    elif command is Uncross:
        values[1] = values[1] or TradingStatus.TRADING
    elif command is CreateKey and values[3] is None:
        values[3] = (ALL_ACCOUNTS,) if values[2] is Role.ADMIN else ()
    elif command is AddNode:
        values[3] = values[3] or False
    elif command is AddQuestion:
        _check_length(AddQuestion._make(values), "answers")
    elif command is SettleQuestion:
        _check_length(SettleQuestion._make(values), "winners")
    elif command is CorrectQuestion:
        _check_length(CorrectQuestion._make(values), "winners")
    elif command is TransferList:
        values[2] = _legs(values[2], values[0])
    elif command is CorrectPayment and values[2] == values[3]:
        raise InvalidCommandError("from_account, to_account: they are the same; name two accounts", "to_account")
    for name in FIELDS_SET_BY_NODES.get(command, ()):
        values.insert(command._fields.index(name), None)


def _legs(items: list[object], account: str) -> tuple[Leg, ...]:
    if not 0 < len(items) <= MOST_LEGS:
        raise invalid("legs", f"{len(items)} are given", expected_of("legs") or "")
    legs = []
    for place, item in enumerate(items):
        try:
            given = [(field, getattr(item, name)) for name, field in _LEG_FIELDS.items()]
            values: list[Any] = [None if value in (None, _UNSET) else field.read(value) for field, value in given]
            leg = Leg(values[0], values[1] or account, *values[2:])
            if (fault := fault_of_leg(leg)) is not None:
                raise InvalidCommandError(f"{fault[0]}: {fault[1]}", fault[0])  # noqa: TRY301
        except InvalidCommandError as error:
            raise of_list_order(place, error, "legs") from error
        legs.append(leg)
    return tuple(legs)


def _check_length(command: AddQuestion | SettleQuestion | CorrectQuestion, field: str) -> None:
    most_bytes = MAX_QUESTION_BYTES if field == "answers" else MAX_COMMAND_BYTES
    excess = len(encode_command(command._replace(not_after=MAX_INTEGER))) - most_bytes
    if excess > 0:
        advice = "use shorter names or rules" if field == "answers" else "check the names, or shorten the explanation"
        raise InvalidCommandError(f"{field}: the question is {excess} characters too long; {advice}", field)


def _admitted(command: Command, conditions: Conditions, admit: Admit | None) -> Command:
    valid_for_s, symbol, _ = conditions
    if valid_for_s is not None:
        if command.not_after is not None:
            raise InvalidCommandError(
                "valid_for_s: cannot be combined with not_after; leave one of them out", "valid_for_s"
            )
        if not 0 < valid_for_s <= MAX_VALID_FOR_S:
            raise invalid("valid_for_s", f"{valid_for_s:g} is out of range", expected_of("valid_for_s") or "")
    if symbol is not None:
        _SYMBOL.read(symbol)
    if admit is None:
        field = "symbol" if symbol is not None else "valid_for_s"
        raise InvalidCommandError(
            f"{field}: only a node can check this, and this command does not contact one; leave the field out", field
        )
    return admit(command, conditions)
