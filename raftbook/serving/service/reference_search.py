"""Adds to each payment what the node's history knows of its reference. Only a large venue needs that (rule 81)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from raftbook.errors import BusyError, NotReadyError
from raftbook.queries.references import is_known, paid_at, search_is_enough, waived_index_of, wanted_index
from raftbook.records.history.lookups import FindReferences, KnownReference, KnownReferences
from raftbook.serving.service.node import Service
from raftbook.vocabulary.commands import OF_MONEY
from raftbook.vocabulary.records import HoldRecord
from raftbook.vocabulary.references import terms_of_hold
from raftbook.vocabulary.types import MAX_INTEGER, TRANSFERS_KEPT_NS

_OF_MONEY: Final = frozenset(OF_MONEY)
_PATIENCE_S: Final = 2.0
_LACKS: Final = (
    "the history of this node lacks some payments of the last 30 days, so it cannot tell a repeat from a new one; "
    "ask another node. If no node has them, restore a history, or run `raftbook history waive-references`"
)


def to_search(service: Service, commands: Sequence[Any]) -> list[int]:
    """Returns the places of the commands that need a search, and have none yet."""
    if _OF_MONEY.isdisjoint(map(type, commands)) or wanted_index(service.state, service.log_time_now) is None:
        return []
    return [
        place
        for place, one in enumerate(commands)
        if type(one) in _OF_MONEY
        and one.searched_index is None
        and not is_known(service.state, one.account, one.reference)
    ]


async def with_searches(service: Service, commands: Sequence[Any]) -> list[Any]:
    """Returns the payments with the results of one search.

    Raises BusyError if the history lags, and NotReadyError if this node cannot vouch for the last 30 days.
    """
    known = await _search(service, [(one.account, one.reference) for one in commands])
    if not search_is_enough(service.state, known.searched_index, service.log_time_now):
        raise NotReadyError(_LACKS) if known.has_hole else _lag()
    return [_with(one, known.searched_index, found) for one, found in zip(commands, known.found, strict=True)]


def _with(command: Any, searched_index: int, found: KnownReference | None) -> Any:
    if found is None:
        return command._replace(searched_index=searched_index)
    if not isinstance(found.value, HoldRecord):
        return command._replace(searched_index=searched_index, found_terms=found.value)
    hold = {"hold": found.value} if "hold" in command._fields else {}
    return command._replace(searched_index=searched_index, found_terms=terms_of_hold(found.value), **hold)


async def _search(service: Service, names: list[tuple[str, str]], wait_s: float = _PATIENCE_S) -> KnownReferences:
    state, now = service.state, service.log_time_now
    current_index = state.index if service.ready else None
    question = FindReferences(names, wanted_index(state, now) or 0, waived_index_of(state), now, current_index)
    try:
        return await service.history.ask(question, KnownReferences, timeout_s=wait_s)
    except NotReadyError:
        if service.history.fault is not None:
            raise
        raise _lag() from None


def _lag() -> BusyError:
    return BusyError("the history of this node is behind, and payments wait for it; nothing was taken, so try again")


async def obstacle_to_payments(service: Service, wait_s: float) -> str | None:
    """Says why this node takes no payments though its history works, or returns None."""
    if wanted_index(service.state, service.log_time_now) is None:
        return None
    known = await _search(service, [], wait_s)
    is_enough = search_is_enough(service.state, known.searched_index, service.log_time_now)
    return _LACKS if known.has_hole and not is_enough else None


async def times_of_reference(service: Service, account: str, reference: str, wait_s: float) -> tuple[int, int]:
    """Returns a range of log times that holds the latest payment with this reference, if there was one."""
    time, now = paid_at(service.state, account, reference), service.log_time_now
    is_complete = wanted_index(service.state, now) is None
    if time is None and not is_complete:
        known = await _search(service, [(account, reference)], wait_s)
        time, is_complete = known.found[0].time if known.found[0] else None, not known.has_hole
    if time is not None:
        return time, time + 1
    return 0, max(0, now - TRANSFERS_KEPT_NS) if is_complete else MAX_INTEGER
