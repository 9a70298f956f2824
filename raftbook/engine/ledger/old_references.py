# Compiled with mypyc.
"""The rules for references below level 9 (rule 22). Refusals share the table, and no young reference is forgotten."""

from typing import TYPE_CHECKING, Final

from raftbook.vocabulary.types import TRANSFERS_KEPT_NS

if TYPE_CHECKING:
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.snapshot_rows import IdempotencyRecord

TABLE_IS_FULL: Final = (
    "the exchange remembers as many references as it can, and none is older than 30 days; nothing was moved. Send the "
    "transfer again later, with the same reference"
)
OTHER_TERMS: Final = "the account has used the reference for another transfer; use a reference of its own for each"


def forget_old_of_account(state: State, asked: IdempotencyRecord) -> None:
    """At level 3, each account keeps its own latest references."""
    state.references.forget_old(asked.account, asked.time, state.registry.closed.kept)


def make_room_in_one_table(state: State, now: int) -> bool:
    """Forgets old references if the table is full. Returns whether a new one may enter."""
    queue, most = state.references.queue, state.most_references
    if queue is None or len(queue) < most:
        return True
    count = len(queue)
    for _ in range(2):  # Drop two, to shrink a queue that was over the limit when the feature level was raised.
        if len(queue) >= most and now > queue[0].time + TRANSFERS_KEPT_NS:
            state.references.forget(queue.popleft())
    return len(queue) < count
