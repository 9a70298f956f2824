"""Handles a single-value option that is given several times. Typer would silently keep the last value."""

from typing import Any, Final

from typer.core import TyperCommand

from cli.display.errors import tell

SETTINGS: Final = frozenset(
    {"--url", "--api-key", "--ca-file", "--cert-file", "--cert-key-file", "--listen", "--output", "--format"}
    | {"--timeout", "--timeout-s", "--wait", "--valid-for", "--consistency", "--at-least", "--days"}
    | {"--limit", "--depth", "--interval", "--interval-ms", "--seeds", "--nodes", "--steps", "--jobs"}
    | {"--seconds", "--kill-leader-every", "--rate", "--repetitions", "--backlog", "--subscribers"}
    | {"--orders-per-second", "--trades", "--observers"}
)
"""Options that only tune how a command runs. The last value wins, so that a script can override its own defaults."""
PLACES: Final = frozenset(
    {"--config", "--shards", "--id", "--data-dir", "--data", "--folder", "--seed", "--write", "--plot"}
)
"""Options where a repeat may be an override or a mistake. The last value wins, with a warning."""


class Command(TyperCommand):
    """A command that refuses conflicting values for an option, unless that option is in SETTINGS or PLACES."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        rest = super().parse_args(ctx, list(args))
        if ctx.resilient_parsing:  # A shell is completing the line.
            return rest
        options: list[Any] = [one for one in self.params if one.param_type_name == "option"]
        single = [one for one in options if not (one.is_flag or one.multiple or one.opts[0] in SETTINGS)]
        parser = self.make_parser(ctx)
        for option in single:
            parser.add_option(option, option.opts, option.name, action="append")
        given, _, _ = parser.parse_args(list(args))
        for option in single:
            name, values = option.opts[0], given.get(option.name, ())
            meaning = option.type_descriptor.parameter_info.parser or str
            if others := [value for value in values[:-1] if meaning(value) != meaning(values[-1])]:
                both = f"{name} takes one value, but got {others[0]!r} and {values[-1]!r}"
                if name not in PLACES:
                    ctx.fail(f"{both}; give it once, or run the command once for each")
                tell(f"warning: {both}; only the last counts")
        return rest
