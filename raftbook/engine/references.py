# Compiled with mypyc.
"""Lets each reference count once (rules 22 and 80 to 82). Transfers, lists of transfers and holds all pass here.

A reference is known for TRANSFERS_KEPT_NS under any load. If it were forgotten earlier, a retry would pay twice. The
exchange keeps only the newest references. For older ones, the node that takes a command searches its history, and
writes the result into the command. A command whose search does not cover all that was forgotten is refused.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.state.closed_orders import KEPT_IN_ALL
from raftbook.vocabulary.codes import REFERENCES_WAIVED
from raftbook.vocabulary.commands import MoneyCommand, WaiveReferences
from raftbook.vocabulary.references import terms_of_transfer
from raftbook.vocabulary.snapshot_rows import AnsweredTransfer
from raftbook.vocabulary.types import LEDGER_LEVEL, TRANSFER_LIMIT_LEVEL, TRANSFERS_KEPT_NS, Number, Reason

if TYPE_CHECKING:
    from raftbook.engine.state.state import State

_TOO_MANY: Final = (
    "the exchange remembers as many references as it can, and none is older than 30 days; nothing was moved. Send the "
    "transfer again later, with the same reference"
)
NOT_SEARCHED: Final = Refusal(
    Reason.TOO_MANY_TRANSFERS,
    "no history was searched far enough for this reference; this try has moved nothing, but an earlier one may have "
    "run. Send it again, with the same reference",
)
_OTHER_TERMS: Final = "the account has used the reference for another transfer; use a reference of its own for each"
_ACCEPTED_BEFORE: Final = (
    "a payment or hold with this reference and other terms was accepted. A repeat needs the same terms, including any "
    "expire_time; use a new reference only to pay or hold once more"
)
_REFUSED_BEFORE: Final = "a try with this reference and other terms was refused; a new try needs a new reference"
_EARLIER_ANSWER: Final = "this is the earlier answer to this reference, and a new try needs a new reference"


def table_size(state: State) -> int:
    """The number of accepted references that the exchange keeps. It keeps as many refused ones."""
    return KEPT_IN_ALL * state.registry.closed.kept


def answer_once[C: MoneyCommand](
    state: State,
    command: C,
    asked: AnsweredTransfer,
    run: Callable[[State, C, AnsweredTransfer], Refusal | None],
    repeat: Callable[[State, C, AnsweredTransfer], bool],
) -> None:
    """Answers a command that uses the reference and the terms in `asked`.

    `run` executes a new command, or returns why it cannot. `repeat` writes the events for a copy of an accepted one. It
    returns False if no such command can have been accepted, since the log may hold any result of a search.
    """
    funds, level = state.funds, state.feature_level
    if level < TRANSFER_LIMIT_LEVEL:
        funds.forget_old(asked.account, asked.time, state.registry.closed.kept)
    known = funds.known(asked.account, asked.reference)
    if known is not None and known.reason is not None and asked.is_copy_of(known):
        detail = known.detail
        if level >= LEDGER_LEVEL:
            detail = _EARLIER_ANSWER if detail is None else f"{_EARLIER_ANSWER}; at that time: {detail}"
        state.writer.refused_again(state.refusal, state.request, known.reason, detail, None)
    elif known is not None:
        if not (asked.is_copy_of(known) and repeat(state, command, known)):
            detail = _ACCEPTED_BEFORE if known.reason is None else _REFUSED_BEFORE
            state.refuse(Reason.DUPLICATE_REFERENCE, detail if level >= LEDGER_LEVEL else _OTHER_TERMS)
    elif command.found_terms is not None:
        found = asked._replace(hold=getattr(command, "hold", None))
        if not (command.found_terms == terms_of(asked) and repeat(state, command, found)):
            state.refuse(Reason.DUPLICATE_REFERENCE, _ACCEPTED_BEFORE)
    elif state.is_late(command.not_after):
        state.refuse(Reason.SUBMISSION_EXPIRED)
    elif level < LEDGER_LEVEL:
        _run_in_one_table(state, command, asked, run)
    elif not takes_new(state, command.searched_index or 0, asked.time):
        state.refuse(NOT_SEARCHED.reason, NOT_SEARCHED.detail)
    elif (refusal := run(state, command, asked)) is None:
        for _ in range(2):  # Holds end without a check for room, so the table may be over its size.
            if _is_overfull(state) and _may_forget_oldest(state, command.searched_index or 0, asked.time):
                funds.forget_oldest()
    else:
        funds.refusals.make_room(table_size(state), asked.time)
        funds.refusals.add(asked._replace(reason=refusal.reason, detail=refusal.detail))
        state.refuse(refusal.reason, refusal.detail)


def _run_in_one_table[C: MoneyCommand](
    state: State,
    command: C,
    asked: AnsweredTransfer,
    run: Callable[[State, C, AnsweredTransfer], Refusal | None],
) -> None:
    """Runs a new command below level 9, where refusals share the table, and no young reference is forgotten."""
    funds, most = state.funds, table_size(state)
    queue = funds.queue
    if queue is not None and len(queue) >= most:
        count = len(queue)
        for _ in range(2):  # Drop two, to shrink a queue that was over the limit when the feature level was raised.
            if len(queue) >= most and asked.time > queue[0].time + TRANSFERS_KEPT_NS:
                funds.forget(queue.popleft())
        if len(queue) == count:
            state.refuse(Reason.TOO_MANY_TRANSFERS, _TOO_MANY)
            return
    refusal = run(state, command, asked)
    if refusal is not None:
        funds.remember(asked._replace(reason=refusal.reason, detail=refusal.detail))
        state.refuse(refusal.reason, refusal.detail)


def terms_of(row: AnsweredTransfer) -> int:
    if row.op is None or row.asset is None or row.amount is None:
        return row.terms or 0
    return terms_of_transfer(row.op, row.asset, Number(row.amount[0], row.amount[1]), row.to_account)


def covers_forgotten(state: State, searched_index: int, now: int) -> bool:
    """Whether a search up to this log index finds each reference of the last 30 days that the table has lost."""
    index, time = state.funds.forgotten
    return index <= searched_index or now > time + TRANSFERS_KEPT_NS


def takes_new(state: State, searched_index: int, now: int) -> bool:
    """Whether a command with such a search may use a new reference. A command without a search has the index 0."""
    queue = state.funds.queue
    has_room = queue is None or len(queue) < table_size(state) or _may_forget_oldest(state, searched_index, now)
    return has_room and covers_forgotten(state, searched_index, now)


def _may_forget_oldest(state: State, searched_index: int, now: int) -> bool:
    funds = state.funds
    assert funds.queue is not None
    oldest = funds.queue[0]
    return now > oldest.time + TRANSFERS_KEPT_NS or 0 < funds.index_of(oldest) <= searched_index


def _is_overfull(state: State) -> bool:
    return state.funds.queue is not None and len(state.funds.queue) > table_size(state)


def index_to_search(state: State, now: int) -> int | None:
    """The log index that a node's search should reach, or None if commands need no search. O(1).

    Searches begin when four fifths of the table are younger than 30 days. The last fifth is for commands on their way.
    """
    queue, young = state.funds.queue, 4 * table_size(state) // 5
    if state.feature_level < LEDGER_LEVEL or queue is None or len(queue) < young:
        return None
    edge = queue[-young]
    return None if now > edge.time + TRANSFERS_KEPT_NS else state.funds.index_of(edge)


def waive_references(state: State, _command: WaiveReferences) -> None:
    state.funds.waived_index = state.writer.log_index
    state.writer.changed(REFERENCES_WAIVED)
