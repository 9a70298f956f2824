"""Formats a list of line numbers for a message. Pure."""

from collections.abc import Sequence
from typing import Final

_MOST_NOTED: Final = 5


def lines_named(numbers: Sequence[int]) -> str:
    """Returns text like `line 2`, or `lines 2, 3, 4, 5, 6 and 10 more`."""
    named = ", ".join(map(str, numbers[:_MOST_NOTED]))
    more = f" and {len(numbers) - _MOST_NOTED:,} more" if len(numbers) > _MOST_NOTED else ""
    return f"{'line' if len(numbers) == 1 else 'lines'} {named}{more}"
