"""How commands declare their options, and the options that several of them share.

    class Read(NamedTuple):
        at_least: Annotated[int | None, number("--at-least", "Wait until …")] = None

    Asset = Annotated[Any, options.fields_of_command(AddAsset, "asset")]

    @app.command()
    @options.grouped
    def add(*, asset: Asset, read: Read, output: options.Output = None) -> None: ...

Typer reads the annotations at run time.
"""

import inspect
import math
from collections.abc import Callable, Iterable
from functools import wraps
from typing import Annotated, Any, Final, Literal, NamedTuple, get_type_hints

import typer
from msgspec import UNSET, UnsetType

from cli.common import completion
from cli.display.errors import option_of
from cli.display.output import OutputFormat
from raftbook.errors import InvalidCommandError
from raftbook.vocabulary.commands import (
    FIELDS_SET_BY_NODES,
    OF_TRADERS,
    AddInstrument,
    CancelOrder,
    Capture,
    Command,
    NewOrder,
    Release,
    ReplaceOrder,
    Uncross,
)
from raftbook.vocabulary.fields import Amount, Field, Flag, Text, Whole, Word, alternatives, fields_of
from raftbook.vocabulary.types import MAX_ENDED, MAX_INTEGER
lazy from raftbook.formats.json import parse_instrument_spec
lazy from raftbook.formats.json.typed.iso_times import mistaken_unit, parse_bound, parse_time
lazy from raftbook.formats.json.typed.spellings import NUMBERS, value_of
lazy from raftbook.formats.json.typed.typed_numbers import doubt_about, read_number, split_units

DEFAULT_ACCOUNT: Final = "default"
_NEEDED: Final = inspect.Parameter.empty

# ---------------------------------------------------------------- groups of options


class Group(NamedTuple):
    """Options that a command receives as one value. `make` builds that value from the options' values."""

    make: Callable[..., Any]
    options: list[inspect.Parameter]


def grouped(function: Callable[..., None]) -> Callable[..., None]:
    """Lets a command take groups of options: NamedTuples with an option in each field, and `fields_of_command`."""
    parameters = inspect.signature(function).parameters.values()
    groups = {one.name: group for one in parameters if one.default is _NEEDED and (group := group_of(one.annotation))}

    @wraps(function)
    def command(**given: Any) -> None:
        for name, group in groups.items():
            given[name] = group.make(**{option.name: given.pop(option.name) for option in group.options})
        function(**given)

    options = [option for one in parameters for option in (groups[one.name].options if one.name in groups else [one])]
    command.__signature__ = inspect.Signature(options)  # type: ignore[attr-defined]  # Typer reads this one.
    command.__annotations__ = {option.name: option.annotation for option in options}
    return command


def _option(name: str, hint: Any, default: Any) -> inspect.Parameter:
    return inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=default, annotation=hint)


def group_of(hint: Any) -> Group | None:
    """Returns the group of options that this parameter type stands for, or None."""
    if isinstance(hint, type) and issubclass(hint, tuple):
        defaults: dict[str, Any] = hint._field_defaults  # type: ignore[attr-defined]
        hints = get_type_hints(hint, include_extras=True)
        return Group(hint, [_option(name, hints[name], defaults[name]) for name in hints])
    first = getattr(hint, "__metadata__", (None,))[0]
    return first if isinstance(first, Group) else None


def group_with(hint: type, name: str, option: Any, default: Any) -> Group:
    """Returns the options of a NamedTuple, with the declaration of the option `name` replaced."""
    group = group_of(hint)
    assert group is not None, "it is a NamedTuple"
    return Group(hint, [_option(name, option, default) if one.name == name else one for one in group.options])


# ---------------------------------------------------------------- the fields of commands

_OTHER_NAMES: Final = {
    "order_type": "--type",
    "time_in_force": "--tif",
    "maker_fee": "--maker",
    "taker_fee": "--taker",
}
_METAVARS: Final = {
    "trade_id": "TRADE_ID",
    "paid_asset": "PAID_ASSET",
    "explanation": "TEXT",
    "rules": "TEXT",
    "max_position": "QUANTITY",
}


_OF_ONE_ORDER: Final = (NewOrder, CancelOrder, ReplaceOrder)


def fields_of_command(
    command: type[Command], *arguments: str, without: Iterable[str] = (), **explanations: str
) -> Group:
    """Returns a group with an option for each field of a command. The fields in `arguments` are positional instead.

    The command receives their values as one dict. The field declarations (vocabulary/commands.py) supply the parsers,
    and the help of fields that are not in `explanations`.
    """
    left_out = ("not_after", *without, *FIELDS_SET_BY_NODES.get(command, ()))
    fields = {field.name: field for field in fields_of(command) if field.name not in left_out}
    # Cancel and replace also accept a symbol. The node checks it, but does not write it to the log.
    if command in (CancelOrder, ReplaceOrder):
        fields["symbol"] = fields_of(NewOrder)[0]
    options = []
    for name in dict.fromkeys((*arguments, *fields)):
        settings = _settings(fields[name])
        added = fields[name].added
        if name in _METAVARS:
            settings["metavar"] = _METAVARS[name]
        settings["help"] = explanations.get(name, (added and added.description) or settings["help"])
        if name in arguments:
            declared = typer.Argument(**settings)
        else:
            option = "--then" if (command, name) == (Uncross, "status") else _OTHER_NAMES.get(name, option_of(name))
            declared = typer.Option(option, **settings)
        default = _default(command, fields[name])
        hint: Any = bool if default is False else str if default is _NEEDED else str | None
        options.append(_option(name, Annotated[hint, declared], default))
    return Group(_given, [*options, _option("valid_for_s", ValidFor, None)])


def _default(command: type[Command], field: Field) -> object:
    if isinstance(field.kind, Flag):
        return False
    # These options are optional: --file may supply the order, and the API key may supply the account.
    if command in _OF_ONE_ORDER or (command in OF_TRADERS and field.name == "account"):
        return None
    if command in (Capture, Release) and field.name == "reference":
        return _NEEDED
    # A new `reference` is never required, since submission.py generates one if the user gives none.
    is_needed = not field.is_optional and field.name not in ("reference", *command._field_defaults)
    return _NEEDED if is_needed else None


def _given(**fields: object) -> dict[str, object]:
    """Returns the fields as a dict. A flag that is not given becomes None."""
    return {name: None if value is False else value for name, value in fields.items()}


def _settings(field: Field) -> dict[str, Any]:
    """Returns the Typer settings of the option or argument for this field."""
    name, kind, *_ = field
    words = name.removesuffix("_s").split("_")
    told = f"The {' '.join(words)}"
    if isinstance(kind, Word):
        return {"help": None, **_one_of_words(list(kind.labels), one_of(list(kind.labels), name))}
    if isinstance(kind, Amount):
        metavar = "PERCENT" if kind.unit.startswith("percent") else words[-1].upper()
        return {"help": kind.description, "metavar": metavar, "parser": amount(name)}
    if isinstance(kind, Whole) and kind.unit.startswith("nanoseconds"):
        told += ", such as 2026-11-30T16:00:00Z, or in nanoseconds since the epoch."
        return {"help": told, "metavar": "TIME", "parser": moment}
    if isinstance(kind, Whole):
        return {"help": f"{told}.", "metavar": kind.unit.upper() or "N", "parser": whole_number(kind.lowest)}
    if isinstance(kind, Text):
        completed = {"autocompletion": completion.symbols} if name == "symbol" else {}
        return {"help": f"{told}, such as {kind.example}.", "metavar": words[-1].upper(), **completed}
    return {"help": told}


# ---------------------------------------------------------------- single options


def text(name: str, metavar: str, explanation: str, *, default: Any = None, **settings: Any) -> Any:
    """An option with a value. It is required if its default is `...`. `settings` go to typer.Option."""
    return typer.Option(default, name, metavar=metavar, help=explanation, **settings)


def flag(name: str, explanation: str, *, default: bool = False) -> Any:
    return typer.Option(default, name, help=explanation)


def number(name: str, explanation: str, *, least: int = 1, metavar: str = "N", default: Any = None) -> Any:
    return text(name, metavar, explanation, default=default, parser=whole_number(least))


def number_or_all(name: str, explanation: str) -> Any:
    """An option whose value is a number, "all" or None."""

    def parse(value: str) -> int | str:
        try:
            return "all" if value.lower() == "all" else whole_number(1)(value)
        except typer.BadParameter as error:
            raise typer.BadParameter(f"{error.message}, or all") from None

    return text(name, "N", explanation, parser=parse)


def limit(most: int) -> Any:
    return number_or_all("--limit", f"List at most this many, up to {most}, or `all`. Default: 100.")


def duration(name: str, explanation: str, *, metavar: str = "S", default: Any = None) -> Any:
    return text(name, metavar, explanation, default=default, parser=seconds)


def choice(name: str, words: list[str], explanation: str | None = None, *, field: str = "", default: Any = None) -> Any:
    """An option that takes one of `words`, with shell completion. An order's `field` also accepts other spellings."""
    return typer.Option(default, name, help=explanation, **_one_of_words(words, one_of(words, field)))


def choice_argument(metavar: str, words: list[str], explanation: str) -> Any:
    settings: dict[str, Any] = _one_of_words(words, one_of(words)) | {"metavar": metavar}
    return typer.Argument(help=explanation, **settings)


def _one_of_words(words: list[str], parser: Callable[[str], Any]) -> dict[str, Any]:
    def complete(incomplete: str) -> list[str]:
        return [word for word in words if word.startswith(incomplete)]

    return {"parser": parser, "metavar": "|".join(words), "autocompletion": complete}


def _output_of(*formats: OutputFormat, default: str = "table on a terminal, otherwise json") -> Any:
    words = [member.value for member in formats]
    settings = _one_of_words(words, lambda value: OutputFormat(one_of(words)(value)))
    return typer.Option("--output", "-o", help=f"The output format. Default: {default}.", **settings)


# ---------------------------------------------------------------- parsers


def one_of(allowed: list[str], field: str = "") -> Callable[[str], str]:
    """A parser that takes one of these words. For a field of orders it takes other spellings too, such as `BUY`."""

    def parse(value: str) -> str:
        if value in allowed:
            return value
        meant = value_of(field, value)
        if meant not in allowed:
            raise typer.BadParameter(f"'{value}' is not valid; expected {alternatives(allowed)}")
        return meant

    return parse


def amount(field: str) -> Callable[[str], str]:
    """A parser of amounts: `1,500.25` becomes `1500.25`. Whether the text is a number is checked later.

    An ambiguous number such as `1,500`, a currency sign and a unit are left as they are. submission.py resolves them
    once it knows the instrument or the asset.
    """

    def parse(value: str) -> str:
        return value_of(field if field in NUMBERS else "price", value)

    return parse


def _plain_number(value: str | float, decimals: int | None = None) -> str | float:
    """Returns the number without thousands separators, and with a decimal point."""
    if not isinstance(value, str) or value.isdecimal():
        return value
    if split_units(value)[0]:
        return value  # Keep a unit or currency sign, so that parsing fails: 5 min is not 5 s.
    plain = read_number(value, decimals=decimals)
    if "," in plain and (doubt := doubt_about(value)):
        raise typer.BadParameter(doubt)
    return plain


def whole_number(minimum: int, maximum: int | None = None) -> Callable[[str], int]:
    """A parser that takes an integer from `minimum` to `maximum`."""

    def parse(value: str | int) -> int:
        try:
            number = int(_plain_number(value, 0))
        except ValueError:
            number = minimum - 1
        if number < minimum:
            raise typer.BadParameter(f"'{value}' is not valid; expected a whole number of {minimum} or more")
        if maximum is not None and number > maximum:
            raise typer.BadParameter(f"'{value}' is too large; expected at most {maximum}")
        return number

    return parse


def moment(value: str | int) -> int:
    """A parser of times: nanoseconds since the epoch, or ISO 8601 with an offset. Returns nanoseconds."""
    text = str(value)
    try:
        time_ns = parse_time(text)
    except ValueError as error:
        raise typer.BadParameter(str(error)) from error
    if not 0 <= time_ns <= MAX_INTEGER:
        raise typer.BadParameter(f"'{text}' is out of range; the year must be between 1970 and 2262")
    if mistake := mistaken_unit(time_ns):
        raise typer.BadParameter(mistake)
    return time_ns


def bound(value: str | int) -> int:
    """A parser of the start or the end of a period: as `moment`, or a date. Returns nanoseconds."""
    try:
        return parse_bound(str(value))
    except ValueError as error:
        raise typer.BadParameter(str(error)) from error


def instrument_spec(value: str) -> AddInstrument:
    """A parser of instruments: SYMBOL,price_decimals=2,tick_size=0.01,…"""
    try:
        return parse_instrument_spec(value)
    except InvalidCommandError as error:
        raise typer.BadParameter(str(error)) from error


def seconds(value: str | float, expected: str = "a number of seconds") -> float:
    """A parser of positive durations in seconds."""
    try:
        time_s = float(_plain_number(value))
    except ValueError:
        time_s = 0.0
    if not 0 < time_s < math.inf:
        raise typer.BadParameter(f"'{value}' is not valid; expected {expected} above zero")
    return time_s


# ---------------------------------------------------------------- options of several commands

Ended = Annotated[
    int | None,
    typer.Option(
        "--ended",
        metavar="N",
        help="Of the ended markets in which nobody has a position, show only the newest N.",
        parser=whole_number(0, MAX_ENDED),
    ),
]
Output = Annotated[OutputFormat | None, _output_of(OutputFormat.TABLE, OutputFormat.JSON)]
OutputOrCsv = Annotated[OutputFormat | None, _output_of(*OutputFormat)]
"""For commands whose answer is a list."""
OutputOfNote = Annotated[
    OutputFormat | None, _output_of(OutputFormat.TABLE, OutputFormat.JSON, default="plain text, even when piped")
]
ValidFor = Annotated[
    float | None,
    duration(
        "--valid-for",
        "Refuse the command if it does not reach the log within this many seconds. Default: 5.",
        default=...,
    ),
]
Symbol = Annotated[
    str, typer.Argument(metavar="SYMBOL", autocompletion=completion.symbols, help="The instrument, such as ACME.")
]
SymbolFilter = Annotated[
    str | None, text("--symbol", "SYMBOL", "Only this instrument.", autocompletion=completion.symbols, default=...)
]


class Read(NamedTuple):
    """How up to date an answer must be; see raftbook.client.ReadOptions."""

    consistency: Annotated[
        Literal["local", "linearizable"] | None,
        choice(
            "--consistency",
            ["local", "linearizable"],
            "How fresh the answer is: local (default) may lag; linearizable has all confirmed commands.",
            default=...,
        ),
    ] = None
    at_least: Annotated[
        int | None,
        number(
            "--at-least",
            "Wait until the node has reached this log index. Use your last order's index to see its effect.",
            least=0,
            metavar="INDEX",
            default=...,
        ),
    ] = None


ROSTER_SHEET: Final = "The roster's sheet, if the workbook has several."
ROSTER_COLUMN: Final = (
    "Which roster column has name, first, last, email, id, account or an asset: name=Pupil, USD=3, skip=4."
)
ROSTER_ENCODING: Final = "The encoding of a roster that is not Unicode, such as cp1252 or cp1250."


def or_unset[T](value: T | None) -> T | UnsetType:
    """Returns an optional value, such as `--account`, as the client takes it. The client refuses None."""
    return UNSET if value is None else value
