"""Checks the commands and arguments that users pass to the client, and converts them for requests."""

from collections.abc import AsyncIterable, Callable, Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from functools import cache
from typing import Any, Final, TypeAlias, cast
from urllib.parse import quote

from msgspec import UNSET

from raftbook.basics.near_names import nearest
from raftbook.basics.references import id_text
from raftbook.client.values.ids import random_id
from raftbook.client.values.own_ids import ID_NAMES, ONLY_TEXT, AccountLike, IdLike, with_text_ids
from raftbook.client.values.plain_values import is_frame, plain, plain_fields, rows_of
from raftbook.errors import InvalidCommandError
from raftbook.formats.json import OPERATIONS, command_to_json, dumps, fields_from_json, value_of_field
from raftbook.formats.json.form_reader import id_in_list
from raftbook.formats.json.typed.iso_times import parse_bound
from raftbook.formats.json.typed.spellings import field_named
from raftbook.vocabulary.commands import Command
from raftbook.vocabulary.stamps import Stamp
lazy from raftbook.formats.json.forms import FORMS

type CommandLike = Command | Mapping[str, object]
"""A command as a mapping of its JSON fields, or as a value of `raftbook.vocabulary.commands`."""

NumberLike: TypeAlias = str | int | float | Decimal
"""A price, a quantity or an amount. A float means the digits that Python shows. The numbers of numpy work too."""

TimeLike: TypeAlias = int | str | datetime | date
"""Nanoseconds since the epoch, a `datetime` with a time zone, a `date` (its start in UTC), or ISO 8601 text."""

DeadlineLike: TypeAlias = int | str | datetime
"""Nanoseconds since the epoch, or a time with its zone. A day alone is refused, since it has a start and an end."""

ID_FIELDS: Final = {"new": "client_order_id", "new_list": "client_list_id"}
"""Maps an `op` to the id field by which the exchange recognizes a resent order or list."""

_PRICES: Final = ("price", "stop_price", "trailing_percent", "peg")
_DECIDE_THE_TYPE: Final = frozenset({"order_type", "spend", "proceeds"})
type _Fields = Mapping[str, object]
_EXAMPLE: Final = (
    '{"op": "new", "symbol": "ACME", "account": "alice", "side": "buy", "price": "100.25", "quantity": "5"}'
)
_NO_ACCOUNT: Final = "account: got None, so nothing was sent; name an account, or leave `account` out for the default"
_EXAMPLES: Final = {
    "symbol": ' such as "ACME"',
    "account": ' such as "alice"',
    "client_order_id": ' such as "order-1"',
    "client_list_id": ' such as "list-1"',
    "list_type": ', "oco", "oto" or "otoco"',
    "side": ', "buy" or "sell"',
    "status": ' such as "trading"',
}


class Forwarded(dict[str, object]):
    """A command that an instance or a gateway passes on. It keeps its caller's stamp, and gets no other."""

    def __init__(self, fields: Mapping[str, object], stamp: Stamp | None) -> None:
        super().__init__(fields)
        self.stamp = stamp


def as_document(command: CommandLike, new_id: Callable[[], str] = random_id) -> Mapping[str, object]:
    """Returns the JSON fields of a command, with aliases such as `cl_ord_id` changed to raftbook's names.

    A new order or list without an id gets one from `new_id`, so that it can be submitted again safely. Raises TypeError
    if `command` is not a command, and InvalidCommandError for NaN, a time without a zone, or an account of None.
    """
    if type(command) is Forwarded:
        return Forwarded(_document(dict(command), new_id, dict), command.stamp)  # The API takes no numbers as ids.
    if isinstance(command, (dict, Mapping)):  # Test for dict first: it is much faster than Mapping.
        document = _document(command if isinstance(command, dict) else dict(command), new_id, with_text_ids)
        if document.get("account", "") is None and document.get("op") != "set_account_limits":
            raise InvalidCommandError(_NO_ACCOUNT, "account")
        return document
    if isinstance(command, Command):
        return command_to_json(command)
    raise TypeError(f"command: expected a mapping such as {_EXAMPLE}; got {shortened(command)}")


def _document(command: _Fields, new_id: Callable[[], str], with_ids: Callable[[_Fields], _Fields]) -> _Fields:
    if not ONLY_TEXT.issuperset(map(type, command.values())):
        command = _with_plain_values(command, with_ids)
    document = _in_own_names(command)
    if (field := missing_id(document)) is not None:
        return {**document, field: new_id()}
    return {**document}  # A copy: the caller may reuse its dict while this command waits.


def _with_plain_values(command: _Fields, with_ids: Callable[[_Fields], _Fields]) -> _Fields:
    command = plain_fields(with_ids(command))
    array = "orders" if "orders" in command else "legs" if "legs" in command else None
    if array is not None and isinstance(items := _rows_if_frame(command[array], array), list | tuple):
        copies = [dict(plain_fields(with_ids(one))) if isinstance(one, Mapping) else one for one in items]
        if array == "legs" and any(isinstance(one, dict) and one.get("account", "") is None for one in copies):
            raise InvalidCommandError(_NO_ACCOUNT, "legs")
        return {**command, array: copies}
    return command


@cache
def _all_fields() -> frozenset[str]:
    return frozenset({"op"}).union(*(form.__struct_fields__ for form in FORMS.values()))


@cache
def _order_fields() -> frozenset[str]:
    return frozenset(FORMS["new"].__struct_fields__) - {"side"}


def new_order(side: str, symbol: str, fields: Mapping[str, object]) -> dict[str, object]:
    """Builds the new order of `buy` or `sell`. Without an `order_type`, the given prices decide the type.

    Raises TypeError for an unknown field, and for a price of None that would make it a market order.
    """
    # Refuse unknown fields. Otherwise a misspelled price would make a market order.
    if not _order_fields().issuperset(fields):
        unknown = min(fields.keys() - _order_fields())
        near = nearest(field_named(unknown) or unknown, _order_fields())
        hint = f"did you mean {near[0]}?" if near else f"an order has {', '.join(sorted(_order_fields()))}"
        raise TypeError(f"{unknown}: unknown argument; {hint}")
    if fields.get("account", UNSET) is None:
        raise TypeError(_NO_ACCOUNT)
    named = {name: value for name, value in fields.items() if value is not None and value is not UNSET}
    if "price" not in named and _DECIDE_THE_TYPE.isdisjoint(named):
        # A price of None would take the limit from a stop or a peg too.
        for name in _PRICES if named.keys().isdisjoint(_PRICES) else _PRICES[:1]:
            if fields.get(name, UNSET) is None:
                raise TypeError(
                    f"{name}: got None, so nothing was sent; give a value, leave {name} out, or name the order_type, "
                    'such as "market"'
                )
    has_limit = "price" in named or "peg" in named
    if "stop_price" in named or "trailing_percent" in named:
        order_type = "stop_limit" if has_limit else "stop"
    else:
        order_type = "limit" if has_limit else "market"
    return {"op": "new", **texts(symbol=symbol), "side": side, "order_type": order_type, **named}


def order_name(
    first: AccountLike | Mapping[str, Any], client_order_id: IdLike | None, order_id: int | None, symbol: str | None
) -> dict[str, object]:
    """Returns the fields by which a cancel or replace names its order. `first` is an account, an order or a report."""
    if not isinstance(first, Mapping):
        if (client_order_id is None) == (order_id is None):
            raise ValueError("give either client_order_id=… or order_id=…, or else the order itself or its report")
        name = given(client_order_id=client_order_id) if order_id is None else {"order_id": order_id}
        return {**account_field(first), **name, **given(symbol=symbol)}
    if (client_order_id, order_id, symbol) != (None, None, None):
        raise ValueError("the order has its ids and its symbol; leave out client_order_id, order_id and symbol")
    if (status := first.get("status")) in ("pending", "skipped"):
        raise ValueError(f"this report is {status}, so it has no order; name the order with client_order_id=…")
    if status == "rejected":
        raise ValueError(f"this report is of a rejected command ({first.get('reason')}), which entered no order")
    if "orders" in first:
        raise ValueError('this report is of a list; give one of its orders, such as report["orders"][0]')
    order, names = first.get("order") or first, ("account", "order_id", "symbol")
    if any(order.get(name) is None for name in names):
        raise ValueError(f"expected an order, or the report that entered it; got {shortened(first)}")
    return {name: order[name] for name in names}


def missing_id(document: Mapping[str, object]) -> str | None:
    """Returns the name of the id field if a new order or list has no id yet. Otherwise returns None."""
    op = document.get("op")
    field = ID_FIELDS.get(op) if isinstance(op, str) else None
    return field if field is not None and document.get(field) is None else None


def times(**parameters: TimeLike | None) -> dict[str, str]:
    """Converts the times that are not None to nanoseconds, as text. Nodes of every release accept that form.

    Raises ValueError for an invalid time.
    """
    found = {}
    for name, value in parameters.items():
        if value is not None:
            try:
                found[name] = str(parse_bound(value.isoformat() if isinstance(value, date) else str(plain(value))))
            except ValueError as error:
                raise ValueError(f"{name}: {error}") from None
    return found


def checked_commands[Commands](commands: Commands) -> Commands:
    """Returns `commands` unchanged, or its rows if it is a data frame.

    Raises TypeError if it is a single command, or is not iterable.
    """
    if type(commands) is list:
        return commands
    is_one = isinstance(commands, str | bytes | Mapping | Command)
    if is_one or not isinstance(commands, Iterable | AsyncIterable):
        raise TypeError(f"commands: expected a list such as [{_EXAMPLE}]; got {shortened(commands)}")
    return _rows_if_frame(commands)


def is_lazy(value: object) -> bool:
    """Whether iterating over `value` may run the program's own code, as a generator or a database query does."""
    return isinstance(value, Iterable) and not (isinstance(value, Sequence | Mapping) or is_frame(value))


def _rows_if_frame[Commands](commands: Commands, array: str = "") -> Commands:
    are_legs = array == "legs"
    return cast("Commands", rows_of(commands, _all_fields(), are_legs=are_legs)) if is_frame(commands) else commands


def shortened(value: object) -> str:
    text = repr(value)
    return text if len(text) <= 60 else f"{text[:60]}…"


def _in_own_names(command: Mapping[str, object]) -> Mapping[str, object]:
    """Renames fields such as `cl_ord_id` as nodes do, since the client must know `op` and the client order id.

    Values stay as they are: the node reads `BUY` as well as `buy`. A command that cannot be read also stays as it is,
    and the node's answer says what is wrong.
    """
    op = command.get("op")
    if isinstance(op, str) and op in OPERATIONS and _all_fields().issuperset(command):
        return command
    try:
        own = fields_from_json(dumps(command))
    except InvalidCommandError, TypeError, ValueError, OverflowError, RecursionError:
        return command
    document = {name: command[name] if name in command else value_of_field(value) for name, value in own.items()}
    if "op" in own:
        document["op"] = value_of_field(own["op"])
    return document


def named_order_ids(commands: Iterable[Mapping[str, object]]) -> list[str]:
    """Returns the client order ids in these commands, including those that are derived from the id of a list."""
    return [str(name) for command in commands for name in _order_ids(command) if name is not None]


def _order_ids(command: Mapping[str, object]) -> Iterator[object]:
    yield command.get("client_order_id")
    orders, list_id = value_of_field(command.get("orders")), command.get("client_list_id")
    for place, order in enumerate(orders if isinstance(orders, list | tuple) else ()):
        own = value_of_field(_in_own_names(order).get("client_order_id")) if isinstance(order, Mapping) else None
        yield id_in_list(list_id, place) if own is None and isinstance(list_id, str) else own


def texts(**parameters: Any) -> dict[str, str]:
    """The parameters as plain text. Raises TypeError if one is not text, or for an id, an integer or a UUID."""
    for name, value in parameters.items():
        if type(value) is not str:
            if not isinstance(text := id_text(value) if name in ID_NAMES else value, str):
                raise TypeError(f"{name}: expected text{_EXAMPLES.get(name, '')}; got {shortened(value)}")
            parameters[name] = plain(text)
    return parameters


def given(**parameters: object) -> dict[str, str]:
    """Returns the parameters that are not None. Raises TypeError if one is not text."""
    return texts(**{name: value for name, value in parameters.items() if value is not None})


def account_field(account: object) -> dict[str, str]:
    """Returns the account as a field or parameter, or nothing if it is left out. Raises TypeError, also for None."""
    if account is None:
        raise TypeError(_NO_ACCOUNT)
    return {} if account is UNSET else texts(account=account)


def quoted(**parameter: object) -> str:
    """Returns the single keyword argument, percent-encoded for the path of a URL.

    Raises TypeError if it is not text, and ValueError if it is empty.
    """
    ((name, value),) = texts(**parameter).items()
    if not value:
        raise ValueError(f"{name}: expected text{_EXAMPLES.get(name, '')}; got ''")
    # Encode `.` and `..` too, or they would be resolved as relative paths.
    return quote(value, safe="") if value.strip(".") else value.replace(".", "%2E")


def path_of_order(account: IdLike, client_order_id: IdLike) -> str:
    return f"/v1/orders/by-client-id/{quoted(account=account)}/{quoted(client_order_id=client_order_id)}"


def seconds(**parameter: Any) -> float:
    """Returns the single keyword argument as a float. Raises TypeError if it is not a number."""
    ((name, value),) = parameter.items()
    try:
        return float(value)
    except TypeError, ValueError:
        raise TypeError(f"{name}: expected a number of seconds, such as 10; got {shortened(value)}") from None


def number_text(number: int | None) -> str | None:
    return None if number is None else str(plain(number))


def named(**fields: object) -> dict[str, object]:
    return {name: value for name, value in fields.items() if value is not None}


def freshness(read: Mapping[str, Any]) -> dict[str, str]:
    """Returns the parameters for the options of a read. Raises TypeError for an unknown option."""
    if unknown := sorted(read.keys() - {"consistency", "at_least"}):
        advice = "use balances(before=…)" if "as_of" in unknown else "a read also takes consistency and at_least"
        raise TypeError(f"{unknown[0]}: unknown argument; {advice}")
    return given(consistency=read.get("consistency"), at_least=number_text(read.get("at_least")))
