# Compiled with mypyc.
"""Lets each reference count once (rules 22 and 80 to 82). Transfers, lists of transfers and holds all pass here.

A reference is known for TRANSFERS_KEPT_NS under any load. If it were forgotten earlier, a retry would pay twice. The
exchange keeps only the newest references. For older ones, the node that takes a command searches its history, and
writes the result into the command. A command whose search does not cover all that was forgotten is refused.
"""

from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.ledger.old_references import (
    OTHER_TERMS,
    TABLE_IS_FULL,
    forget_old_of_account,
    make_room_in_one_table,
)
from raftbook.vocabulary.codes import REFERENCES_WAIVED
from raftbook.vocabulary.commands import MoneyCommand, WaiveReferences
from raftbook.vocabulary.references import terms_of_transfer
from raftbook.vocabulary.snapshot_rows import IdempotencyRecord
from raftbook.vocabulary.types import (
    ESCROW_LEVEL,
    LEDGER_LEVEL,
    TRANSFER_LIMIT_LEVEL,
    TRANSFERS_KEPT_NS,
    Number,
    Reason,
)

if TYPE_CHECKING:
    from raftbook.engine.state.state import State

NOT_SEARCHED: Final = Refusal(
    Reason.TOO_MANY_TRANSFERS,
    "no history was searched far enough for this reference; this try has moved nothing, but an earlier one may have "
    "run. Send it again, with the same reference",
)
_ACCEPTED_BEFORE: Final = (
    "a payment or hold with this reference and other terms was accepted. A repeat needs the same terms, including any "
    "expire_time; use a new reference only to pay or hold once more"
)
_REFUSED_BEFORE: Final = "a try with this reference and other terms was refused; a new try needs a new reference"
_NOT_REMEMBERED: Final = (
    "The exchange has no room to remember another refusal, so the reference is not used up. Remove the cause, and send "
    "the payment again with the same reference"
)
_EARLIER_ANSWER: Final = "this is the earlier answer to this reference, and a new try needs a new reference"


class Finding(Enum):
    """What `look_up` has found out about a command's reference."""

    NEW = auto()
    DUPLICATE = auto()
    """A payment with this reference and the same terms was accepted."""
    REFUSED_BEFORE = auto()
    OTHER_TERMS = auto()
    LATE = auto()
    NO_ROOM = auto()
    """The search does not cover all that was forgotten. Below level 9: the table is full."""


NEW: Final = Finding.NEW
DUPLICATE: Final = Finding.DUPLICATE


def look_up(state: State, command: MoneyCommand, asked: IdempotencyRecord) -> Finding:
    """Looks up the reference and the terms in `asked`. O(1).

    The caller runs a NEW command, and then calls `accept` or `refuse_new`. It writes the events of a DUPLICATE again.
    It passes any other finding to `refuse_used`.
    """
    level = state.feature_level
    if level < TRANSFER_LIMIT_LEVEL:
        forget_old_of_account(state, asked)
    known = state.references.known(asked.account, asked.reference)
    if known is not None:
        if not asked.is_copy_of(known):
            return Finding.OTHER_TERMS
        return DUPLICATE if known.reason is None else Finding.REFUSED_BEFORE
    if command.found_terms is not None:
        return DUPLICATE if command.found_terms == terms_of(asked) else Finding.OTHER_TERMS
    if state.is_late(command.not_after):
        return Finding.LATE
    if level < LEDGER_LEVEL:
        return NEW if make_room_in_one_table(state, asked.time) else Finding.NO_ROOM
    return NEW if takes_new(state, command.searched_index or 0, asked.time) else Finding.NO_ROOM


def refuse_used(state: State, finding: Finding, asked: IdempotencyRecord) -> None:
    """Refuses a command that is not new.

    A DUPLICATE comes here if no such command can have been accepted, since the log may hold any result of a search.
    """
    known, is_old = state.references.known(asked.account, asked.reference), state.feature_level < LEDGER_LEVEL
    if finding is Finding.LATE:
        state.refuse(Reason.SUBMISSION_EXPIRED)
    elif finding is Finding.NO_ROOM:
        state.refuse(Reason.TOO_MANY_TRANSFERS, TABLE_IS_FULL if is_old else NOT_SEARCHED.detail)
    elif known is None:
        state.refuse(Reason.DUPLICATE_REFERENCE, _ACCEPTED_BEFORE)
    elif known.reason is None:
        state.refuse(Reason.DUPLICATE_REFERENCE, OTHER_TERMS if is_old else _ACCEPTED_BEFORE)
    elif finding is Finding.OTHER_TERMS:
        state.refuse(Reason.DUPLICATE_REFERENCE, OTHER_TERMS if is_old else _REFUSED_BEFORE)
    else:
        detail = known.detail
        if not is_old:
            detail = _EARLIER_ANSWER if detail is None else f"{_EARLIER_ANSWER}; at that time: {detail}"
        state.writer.refused_again(state.refusal, state.request, known.reason, detail, None)


def refuse_new(state: State, asked: IdempotencyRecord, refusal: Refusal) -> None:
    """Refuses a new command, and remembers that, so that no copy of it runs later."""
    table, row = state.references, asked._replace(reason=refusal.reason, detail=refusal.detail)
    if state.feature_level < LEDGER_LEVEL:
        table.remember(row)
    elif state.feature_level < ESCROW_LEVEL:
        table.refusals.make_room(state.most_references, asked.time)
        table.refusals.add(row)
    elif table.refusals.find_room(asked.account, state.most_references, asked.time):
        table.refusals.add(row)
    else:
        cause = refusal.reason.value if refusal.detail is None else f"{refusal.reason.value} ({refusal.detail})"
        refusal = Refusal(Reason.TOO_MANY_TRANSFERS, f"the payment failed with {cause}. {_NOT_REMEMBERED}")
    state.refuse(refusal.reason, refusal.detail)


def accept(state: State, command: MoneyCommand, asked: IdempotencyRecord) -> None:
    """Remembers the reference of a payment that has run."""
    state.references.remember(asked)
    forget_covered(state, command)


def forget_covered(state: State, command: MoneyCommand) -> None:
    """If the table is over its size, forgets up to two of its oldest references that the command's search covers."""
    table = state.references
    queue = table.queue
    if queue is None or state.feature_level < LEDGER_LEVEL:
        return
    for _ in range(2):  # Holds end without a check for room, so the table may be over its size.
        if len(queue) <= state.most_references:
            return
        if _may_forget_oldest(state, command.searched_index or 0, state.writer.time):
            table.forget_oldest()


def terms_of(row: IdempotencyRecord) -> int:
    if row.op is None or row.asset is None or row.amount is None:
        return row.terms or 0
    return terms_of_transfer(row.op, row.asset, Number(row.amount[0], row.amount[1]), row.to_account)


def covers_forgotten(state: State, searched_index: int, now: int) -> bool:
    """Whether a search up to this log index finds each reference of the last 30 days that the table has lost."""
    index, time = state.references.forgotten
    return index <= searched_index or now > time + TRANSFERS_KEPT_NS


def takes_new(state: State, searched_index: int, now: int) -> bool:
    """Whether a command with such a search may use a new reference. A command without a search has the index 0."""
    queue = state.references.queue
    has_room = queue is None or len(queue) < state.most_references or _may_forget_oldest(state, searched_index, now)
    return has_room and covers_forgotten(state, searched_index, now)


def _may_forget_oldest(state: State, searched_index: int, now: int) -> bool:
    assert state.references.queue is not None
    oldest = state.references.queue[0]
    return now > oldest.time + TRANSFERS_KEPT_NS or 0 < state.references.index_of(oldest) <= searched_index


def index_to_search(state: State) -> int | None:
    """The log index that a node's search should reach, or None if commands need no search. O(1).

    Searches begin when four fifths of the table are full. The last fifth is for commands on their way. The age of the
    references does not matter, since one wrong clock reading can move log time.
    """
    queue, newest = state.references.queue, 4 * state.most_references // 5
    if state.feature_level < LEDGER_LEVEL or queue is None or len(queue) < newest:
        return None
    return state.references.index_of(queue[-newest])


def waive_references(state: State, _command: WaiveReferences) -> None:
    state.references.waived_index = state.writer.log_index
    state.writer.changed(REFERENCES_WAIVED)
