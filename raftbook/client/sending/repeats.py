"""Repeats by id: what is safe for commands without a stamp. Pure.

Shard gateways, exchanges in memory and feature levels below 8 take no stamps. The exchange then knows a copy only by
its id, and answers it as a duplicate, without the trades.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from raftbook.client.values.arguments import missing_id
from raftbook.vocabulary.commands import TABLE
lazy from raftbook.client.values.documents import Report

type Submission = tuple[str, int]
"""The origin and the sequence under which a node has taken a copy."""

_MAY_BE_REPEATED: Final = frozenset(row.op for row in TABLE if row.may_repeat)


def may_be_repeated(document: Mapping[str, object]) -> bool:
    """Returns whether the command is safe to resend without a stamp, while an earlier copy may still run.

    It is safe if the exchange recognizes a duplicate by its id, or if running it twice has the same effect as once. A
    delayed copy of any other command could run after the next command, and undo it.
    """
    return missing_id(document) is None and str(document.get("op")) in _MAY_BE_REPEATED


def advice_for(commands: Sequence[Mapping[str, object]]) -> str:
    """Returns the advice for commands whose outcome is unknown."""
    if not all(map(may_be_repeated, commands)):
        return "check what they have changed before you submit them again"
    advice = "submit them again with the same client order ids and references, and each is executed once"
    if lists := [command["client_list_id"] for command in commands if "client_list_id" in command]:
        advice += f"; a list needs the same client_list_id, here {lists[0]}{' and more' if lists[1:] else ''}"
    return advice


def submission_of(report: Report) -> Submission:
    return report["origin"] or "", report["origin_sequence"] or 0


def is_duplicate(report: Report) -> bool:
    return any(event.get("duplicate") for event in report["events"])


def earlier_copies(copies: Sequence[Submission], last: Report | None) -> list[Submission]:
    """Returns the pending copies that may have run first, and so may have a better report than the `last` copy."""
    if last is None or not (last["status"] == "rejected" or is_duplicate(last)):
        return []
    return [copy for copy in copies if copy != submission_of(last)]


def has_decided(earlier: Report, last: Report) -> bool:
    """Whether the report of an earlier copy has the command's true outcome.

    A rejection does so only if the last copy repeats it. The earlier copy may just have come too late.
    """
    if earlier["status"] == "pending" or is_duplicate(earlier):
        return False
    return earlier["status"] == "accepted" or (earlier.get("reason") == last.get("reason") and is_duplicate(last))


class OpenOrders:
    """Holds a session's cancel or replace back, while its order is on its way without a stamp.

    A busy node could refuse that order but accept the cancel. The order would then be resent, and stay in the book.
    """

    def __init__(self) -> None:
        self._counts: dict[str, int] = {}
        """The orders that were sent and have no outcome, by client order id. Lists count under ""."""

    def count(self, document: Mapping[str, object], change: int) -> None:
        if document.get("op") in ("new", "new_list"):
            name = str(document.get("client_order_id", ""))
            if count := self._counts.pop(name, 0) + change:
                self._counts[name] = count

    def hold_back(self, document: Mapping[str, object]) -> bool:
        op, name, counts = document.get("op"), document.get("client_order_id"), self._counts
        if op == "cancel_all":
            return bool(counts)
        return op in ("cancel", "replace") and name is not None and (str(name) in counts or "" in counts)
