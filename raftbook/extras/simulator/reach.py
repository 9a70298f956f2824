"""Reports a simulation campaign's coverage: the commands, refusals, events and recoveries it reached or missed."""

from collections import Counter
from typing import Final

from raftbook.extras.simulator.life import Figures
from raftbook.extras.simulator.world.replay import PAUSED_STOPS
from raftbook.vocabulary.commands import COMMANDS, SESSION_COMMANDS
from raftbook.vocabulary.stamp_bytes import PASSED, REFUSED_AT_ADMISSION, TOO_EARLY, TOO_LATE
from raftbook.vocabulary.types import EventKind, Reason

RECOVERIES: Final = (
    "a node starts from its snapshot",
    "a node that stops leaves a snapshot",
    "a node starts with its recent results",
    "a node takes the snapshot of a peer",
    "a node is rebuilt",
    "another leader is elected",
    "a life runs without pre-vote",
    "a linearizable read is answered",
    "a linearizable read is refused",
    "an entry is cut",
    "a client gets the answer to a copy",
    "a copy gets the first report",
    *(f"a copy is answered with {reason}" for reason in (TOO_EARLY, TOO_LATE, PASSED, REFUSED_AT_ADMISSION)),
    "an instrument is archived",
    "an instance takes books",
    "an instance follows the tape",
    "an instance forgets an ended book",
)
_REFUSALS_OF_ORDERS: Final = ("order_rejected", "list_rejected", "cancel_rejected", "replace_rejected")


def never_seen(figures: Figures) -> dict[str, list[str]]:
    """Returns the commands, refusal reasons, events and recoveries that none of these simulation runs produced."""
    told = {word for name in figures.events for word in (name, *name.split(": "))}
    return {
        "commands": [op for op in (*COMMANDS, *SESSION_COMMANDS) if not figures.commands[op]],
        "reasons": [reason.value for reason in Reason if reason.value not in told],
        "events": [name for name in (*(kind.label for kind in EventKind), PAUSED_STOPS) if name not in told],
        "recoveries": [name for name in RECOVERIES if not figures.recoveries[name]],
    }


def refused_shares(figures: Figures) -> dict[str, float]:
    """Returns {reason: refusal rate}, highest first. The rate is all such refusals divided by all new orders."""
    refused: Counter[str] = Counter()
    for name, times in figures.events.items():
        kind, _, reason = name.partition(": ")
        if kind in _REFUSALS_OF_ORDERS:
            refused[reason] += times
    orders = figures.commands["new"] + figures.commands["new_list"]
    return {reason: times / orders for reason, times in refused.most_common()}
