"""Tracks a command that the client sends: its time limit, its stamp, and what is known of its copies. Pure."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from raftbook.client.policy.failures import cause_of
from raftbook.client.values.arguments import Forwarded, missing_id, named_order_ids
from raftbook.errors import OutcomeUnknownError
from raftbook.formats.json import value_of_field
from raftbook.formats.json.fields import MAX_VALID_FOR_S
from raftbook.vocabulary.commands import TABLE
lazy from raftbook.client.values.documents import Report

LIFETIME_S: Final = 5.0
"""The default time limit of a command, as on the nodes."""

_MAY_BE_REPEATED: Final = frozenset(row.op for row in TABLE if row.may_repeat)
_OF_ORDERS: Final = frozenset({"new", "cancel", "replace"})
_OF_LISTS: Final = frozenset({"new_list"})


def with_not_after(document: Mapping[str, object], now_ns: int) -> Mapping[str, object]:
    """Returns the command with an absolute `not_after` in place of `valid_for_s`. `now_ns` is log time. O(fields).

    Every resent copy of the command then has the same time limit. So no copy is accepted after another was refused
    (engine/book/refused_orders.py), and no copy runs if it reaches the log after that limit. An invalid `valid_for_s`
    is left as it is, so that the node reports the error.
    """
    if "not_after" not in document and "valid_for_s" not in document:
        return {**document, "not_after": now_ns + int(LIFETIME_S * 1e9)}
    if (own := value_of_field(document.get("not_after"))) is not None:
        # `not_after` may still be raw JSON, from a file or an instance. If so, replace it with the decoded number.
        is_raw = type(own) is int and own is not document["not_after"]
        return {**document, "not_after": own} if is_raw else document
    given = value_of_field(document.get("valid_for_s"))
    life_s = LIFETIME_S if given is None else given
    if isinstance(life_s, bool) or not isinstance(life_s, int | float) or not 0 < life_s <= MAX_VALID_FOR_S:
        return document
    sent = {**document, "not_after": now_ns + int(life_s * 1e9)}
    sent.pop("valid_for_s", None)
    return sent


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


def is_definite(report: Report) -> bool:
    return report["status"] != "pending"


def is_duplicate(report: Report) -> bool:
    return any(event.get("duplicate") for event in report["events"])


def names_another_order(report: Report, document: Mapping[str, object]) -> bool:
    """Returns whether the report cannot be that of this command, judged by the order that each of them names."""
    order, orders = report.get("order"), report.get("orders")
    if orders:
        order, ops = orders[0], _OF_LISTS
    elif order:
        ops = _OF_ORDERS
    else:
        return False
    if isinstance(op := document.get("op"), str) and op not in ops:
        return True
    for field in ("client_order_id", "client_list_id", "account", "order_id"):
        # Compare only values of the same type. The node converts others, such as a number given as a name.
        if field in document and (own := document[field]) != order.get(field) and type(own) is type(order.get(field)):
            return True
    return False


def submission_of(report: Report) -> tuple[str, int]:
    return report["origin"] or "", report["origin_sequence"] or 0


class Outgoing:
    """One command in a Sender. It ends with a `report` or an `error`."""

    is_new = True
    """Whether it still needs its time limit and its stamp."""
    times_sent = 0
    is_in_flight = may_be_taken = is_done = False
    is_followed = False
    """Whether the sender polls for the final report of the copy that a node has reported as `pending`."""
    report: Report | None = None
    error: BaseException | None = None
    pending: Report | None = None
    """The latest pending report."""
    copies: tuple[tuple[str, int], ...] = ()
    """The origin and sequence of each pending copy without a stamp."""
    misses = 0
    """The number of nodes that no longer had its report."""

    def __init__(self, document: Mapping[str, object]) -> None:
        self.given = self.document = document
        self.is_forwarded = type(document) is Forwarded
        self.stamp = document.stamp if type(document) is Forwarded else None

    @property
    def is_in_doubt(self) -> bool:
        return self.report is None and (self.may_be_taken or self.is_in_flight)

    @property
    def is_repeatable(self) -> bool:
        return self.stamp is not None or may_be_repeated(self.document)

    @property
    def earlier_copies(self) -> list[tuple[str, int]]:
        """The (origin, sequence) of the earlier pending copies, if the report is a duplicate or a rejection.

        One of those copies may have been executed first, and then has the true outcome.
        """
        last = self.report
        if last is None or not self.copies or not (last["status"] == "rejected" or is_duplicate(last)):
            return []
        return [copy for copy in self.copies if copy != submission_of(last)]

    def heard_of_copy(self, report: Report) -> None:
        """Replaces the command's report with that of an earlier copy, if that copy has decided the outcome."""
        last = self.report
        assert last is not None
        # Use an earlier copy's rejection only if the latest report is a duplicate with the same reason. The copy may
        # have been rejected just for arriving too late, which says nothing about the command.
        is_same_refusal = report.get("reason") == last.get("reason") and is_duplicate(last)
        if is_definite(report) and not is_duplicate(report) and (report["status"] == "accepted" or is_same_refusal):
            self.report = report


def runs_of(copies: Iterable[tuple[tuple[str, int], Outgoing]]) -> dict[tuple[str, int], list[Outgoing]]:
    """Groups copies with consecutive sequences, which one request can ask about. The key is the first copy."""
    runs: dict[tuple[str, int], list[Outgoing]] = {}
    by_next: dict[tuple[str, int], list[Outgoing]] = {}
    for copy, command in copies:
        run = by_next[copy[0], copy[1] + 1] = by_next.pop(copy, []) or runs.setdefault(copy, [])
        run.append(command)
    return runs


def failure_of(commands: Sequence[Outgoing], error: BaseException) -> BaseException:
    """Returns the error to raise for a call with these commands.

    That is `error` if no command has a report or may still run, and otherwise an OutcomeUnknownError.
    """
    if not any(command.is_in_doubt or command.report is not None for command in commands):
        return error
    unknown = outcome_unknown(commands, cause_of(error))
    unknown.__cause__ = error
    return unknown


def outcome_unknown(commands: Sequence[Outgoing], cause: str) -> OutcomeUnknownError:
    """Returns the error that lists those of the commands that have no report."""
    undecided = [position for position, command in enumerate(commands) if command.report is None]
    documents = [commands[position].document for position in undecided]
    latest = max((end for one in documents if isinstance(end := one.get("not_after"), int)), default=None)
    until = "" if latest is None else f" They may still be executed until log time has passed {latest} (ns)."
    return OutcomeUnknownError(
        f"{len(undecided)} of {len(commands)} command(s) have no definite answer ({cause}), so they may "
        f"or may not have been executed; {advice_for(documents)}.{until}",
        positions=undecided,
        client_order_ids=named_order_ids(documents),
        reports=[command.report or command.pending for command in commands],
    )
