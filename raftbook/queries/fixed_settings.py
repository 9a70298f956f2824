"""The settings of an instrument or an asset that cannot change, and the messages that suggest alternatives."""

from collections.abc import Sequence
from typing import Final

from raftbook.vocabulary.commands import AddInstrument, SetFees, SetLimits

_CHANGING: Final = (*SetLimits._fields, *SetFees._fields, "end_time", "status")
FIXED: Final = tuple(name for name in AddInstrument._fields if name not in _CHANGING)
FIXED_DECIMALS: Final = (
    "an asset's decimals cannot change once it is in use; `raftbook asset add` corrects an unused asset; otherwise add "
    "one with a new name, to which orders and balances do not move"
)


def cannot_change(settings: Sequence[str]) -> str:
    """Returns the message that these settings of an instrument cannot change, with advice on what to do instead."""
    text = (
        f"an instrument's {', '.join(settings)} cannot change; use `raftbook instrument add` with a new symbol, to "
        "which orders and positions do not move"
    )
    if {"base_asset", "quote_asset"}.isdisjoint(settings):
        return text
    return f"{text}; an instrument without assets can get them, if you close it, clear it and add it again"
