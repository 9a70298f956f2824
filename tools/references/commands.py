"""The command reference, from the Typer application itself."""

import enum
import inspect
import re
from collections import Counter
from typing import TYPE_CHECKING, Any, Final

import typer

from cli.main import app
from tools.references.repeated_rows import EarlierRows

if TYPE_CHECKING:
    from collections.abc import Iterator

_OF_TYPER: Final = ("help", "install_completion", "show_completion")
"""Options that every Typer program has; the page says so once."""
_OF_CONNECTION: Final = [
    f"`--{name}`" for name in ("url", "api-key", "ca-file", "cert-file", "cert-key-file", "feed-url", "proxy")
]
_SHARED_BY: Final = 3
"""An option of so many commands is explained once for all of them."""


def render() -> str:
    """The options that most commands share, then each command: what it does, how it is written, what it takes."""
    root: Any = typer.main.get_command(app)
    commands = list(_commands(root, ("raftbook",)))
    # As `raftbook --help` groups them.
    panels = {name: str(child.rich_help_panel or "Commands") for name, child in root.commands.items()}
    count = Counter(_row(option) for _, command in commands for option in _options(command))
    # If an option has several meanings, only the most common one is shared.
    usual = {row.split(" | ")[0]: row for row, _ in reversed(count.most_common())}.values()
    shared = [row for row, times in count.items() if times >= _SHARED_BY and row in usual]
    lines = ["## Shared options", "", "| | |", "|---|---|", *shared, ""]
    lines += [f"The *options of a connection* are {', '.join(_OF_CONNECTION)}.", ""]
    earlier = EarlierRows()
    for panel in dict.fromkeys(panels.values()):
        lines += [f"## {panel}", ""]
        lines += [
            _section(" ".join(path), command, shared, earlier) for path, command in commands if panels[path[1]] == panel
        ]
    return "\n".join(lines)


def command_names() -> list[str]:
    """Every command there is: `raftbook node start`, …"""
    return [" ".join(path) for path, _ in _commands(typer.main.get_command(app), ("raftbook",))]


def _commands(command: Any, path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], Any]]:
    for name, child in getattr(command, "commands", {}).items():
        if child.hidden:
            continue
        if hasattr(child, "commands"):
            yield from _commands(child, (*path, name))
        else:
            yield (*path, name), child


def _section(name: str, command: Any, shared: list[str], earlier: EarlierRows) -> str:
    arguments = [parameter for parameter in command.params if parameter.param_type_name == "argument"]
    options = _options(command)
    usage = " ".join([name, *(_usage(argument) for argument in arguments), *(["[OPTIONS]"] if options else [])])
    rows = [f"| {_choices(_metavar(argument))} | {_explained(argument)} |" for argument in arguments]
    own = {f"`{option.opts[0]}`": _row(option) for option in options if _row(option) not in shared}
    repeated, reference = earlier.take_out(f"[{name}](#{name.replace(' ', '-')})", own)
    rows += [row for option, row in own.items() if option not in repeated]
    lines = [f"### {name}", "", _prose(inspect.cleandoc(command.help or "")), ""]
    if arguments:
        lines += ["```text", usage, "```", ""]
    if rows:
        lines += ["| | |", "|---|---|", *rows, ""]
    lines += reference
    others = ", ".join(f"`{option.opts[0]}`" for option in options if _row(option) in shared)
    if others:
        others = others.replace(", ".join(_OF_CONNECTION), "those of a connection")
        lines += [f"[Shared](#shared-options): {others}.", ""]
    return "\n".join(lines)


def _options(command: Any) -> list[Any]:
    return [
        parameter
        for parameter in command.params
        if parameter.param_type_name == "option" and parameter.name not in _OF_TYPER and not parameter.hidden
    ]


def _row(option: Any) -> str:
    return f"| {_declared(option)} | {_explained(option)} |"


def _metavar(argument: Any) -> str:
    return str(argument.metavar or argument.name.upper())


def _usage(argument: Any) -> str:
    name = _metavar(argument)
    return name if argument.required or name.startswith("[") else f"[{name}]"


def _declared(option: Any) -> str:
    """`--quantity Q`, with every other way to write it."""
    names = ", ".join(f"`{name}`" for name in [*reversed(option.opts), *option.secondary_opts])
    if option.is_flag:
        return names
    metavar = option.metavar or option.name.upper()
    return f"{names} {_choices(metavar)}"


def _choices(metavar: str) -> str:
    """As code, but without bars: most readers of Markdown take them for the end of a cell."""
    if "|" not in metavar:
        return f"`{metavar}`"
    return " or ".join(f"`{choice}`" for choice in metavar.strip("[]").split("|"))


def _explained(parameter: Any) -> str:
    words = _in_cell(_prose(re.sub(r"\s+", " ", parameter.help or "").strip()))
    facts = []
    if parameter.required and parameter.param_type_name == "option":  # The usage line says it of arguments.
        facts.append("required")
    default = parameter.default
    if isinstance(default, enum.Enum):
        default = default.value
    # What says its default in words says it better.
    if (
        default is not None
        and not getattr(parameter, "is_flag", False)
        and "Default:" not in words
        and not callable(default)
    ):
        facts.append(f"default: `{default:g}`" if isinstance(default, float) else f"default: `{default}`")
    variables = [parameter.envvar] if isinstance(parameter.envvar, str) else list(parameter.envvar or ())
    facts += [f"variable: `{variable}`" for variable in variables]
    return " ".join(part for part in (words, f"({'; '.join(facts)})" if facts else "") if part)


def _prose(text: str) -> str:
    """Options that a sentence names become code, unless they stand within code."""
    return re.sub(r"(`[^`]*`)|(?<![\w-])--[a-z][a-z-]*", lambda found: found[1] or f"`{found[0]}`", text)


def _in_cell(text: str) -> str:
    """Bars of the prose are escaped; those within code are no borders of a cell."""
    return "`".join(part if index % 2 else part.replace("|", "\\|") for index, part in enumerate(text.split("`")))
