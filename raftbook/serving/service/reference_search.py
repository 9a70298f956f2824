"""Adds to each payment what the index of references knows of it. Only a large venue needs that (rule 81).

A node asks its own index. If that is slow, or has a hole, the node asks its peers' too, and takes the first answer that
is enough. So a client's payments go on at the same node, also behind a proxy.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

from raftbook.errors import NothingWaivedError, NotReadyError
from raftbook.queries.references import answer_to, is_held, paid_terms, search_is_enough, waived_index_of, wanted_index
from raftbook.records.history.extent import Span
from raftbook.records.history.lookups import FindReferences, KnownReferences, WaiveHoles
from raftbook.records.history.references.coverage import common
from raftbook.serving.service.node import Service
from raftbook.vocabulary.commands import OF_MONEY
from raftbook.vocabulary.records import HoldRecord
from raftbook.vocabulary.references import terms_of_hold
from raftbook.vocabulary.types import MAX_INTEGER, TRANSFERS_KEPT_NS

_OF_MONEY: Final = frozenset(OF_MONEY)
_PATIENCE_S: Final = 2.0
_ALONE_S: Final = 0.5
"""For so long, a node waits for its own index before it asks its peers."""
_RESTORE: Final = "adopt a backup's references, or run `raftbook history waive-references`"
_LACKS: Final = (
    "no node that answers knows all payments of the last 30 days, so none can tell a repeat from a new one; nothing "
    f"was taken. Start a node that knows them, {_RESTORE}"
)
_SILENT: Final = "no history has answered in time whether this is a repeat; nothing was taken, so try again"


def to_search(service: Service, commands: Sequence[Any]) -> list[int]:
    """Returns the places of the commands that need a search, and have none yet."""
    if _OF_MONEY.isdisjoint(map(type, commands)) or wanted_index(service.state) is None:
        return []
    state = service.state
    return [
        place
        for place, one in enumerate(commands)
        if type(one) in _OF_MONEY and one.searched_index is None and not is_held(state, one.account, one.reference)
    ]


async def with_searches(service: Service, commands: Sequence[Any]) -> list[Any]:
    """Returns the payments with the results of one search. Raises NotReadyError.

    A payment that the exchange still knows needs no search. It gets its terms, since it may be forgotten on the way.
    """
    state, searched_index = service.state, 0
    found = [paid_terms(state, one.account, one.reference) for one in commands]
    if places := [at for at, value in enumerate(found) if value is None]:
        known = await _search(service, [(commands[at].account, commands[at].reference) for at in places], _PATIENCE_S)
        if not _is_enough(service, known):
            raise NotReadyError(_LACKS if known.has_hole else _SILENT)
        searched_index = known.searched_index
        for at, one in zip(places, known.found, strict=True):
            found[at] = one and one.value
    return [_with(one, searched_index, value) for one, value in zip(commands, found, strict=True)]


async def searched(service: Service, commands: Sequence[Any]) -> list[Any]:
    """Returns all the commands, with a search in each payment that needs one. Raises NotReadyError."""
    if not (places := to_search(service, commands)):
        return [*commands]
    found = dict(zip(places, await with_searches(service, [commands[at] for at in places]), strict=True))
    return [found.get(at, command) for at, command in enumerate(commands)]


def _with(command: Any, searched_index: int, found: int | HoldRecord | None) -> Any:
    if not isinstance(found, HoldRecord):
        return command._replace(searched_index=searched_index, found_terms=found)
    hold = {"hold": found} if "hold" in command._fields else {}
    return command._replace(searched_index=searched_index, found_terms=terms_of_hold(found), **hold)


def _is_enough(service: Service, known: KnownReferences) -> bool:
    return search_is_enough(service.state, known.searched_index, service.references.now())


def _question(service: Service, names: list[tuple[str, str]]) -> FindReferences:
    state = service.state
    return FindReferences(wanted_index(state) or 0, names, waived_index_of(state), service.references.now())


async def _search(service: Service, names: list[tuple[str, str]], wait_s: float) -> KnownReferences:
    """Returns the first answer that is enough, or else any. Raises NotReadyError if no index answers."""
    references, question = service.references, _question(service, names)
    peers = references.peers()
    if not peers:
        return await references.ask(None, question, KnownReferences, wait_s)

    async def ask(peer: str | None, timeout_s: float) -> KnownReferences | None:
        with suppress(NotReadyError):
            return await references.ask(peer, question, KnownReferences, timeout_s)
        return None

    alone_s = 0.0 if references.is_failing else min(_ALONE_S, wait_s / 2)
    own = asyncio.create_task(ask(None, wait_s))
    asked, last = [own], None
    try:
        await asyncio.wait(asked, timeout=alone_s)
        if not (own.done() and (last := own.result()) and _is_enough(service, last)):
            asked += [asyncio.create_task(ask(peer, wait_s - alone_s)) for peer in peers]
        while asked:
            await asyncio.wait(asked, return_when=asyncio.FIRST_COMPLETED)
            for task in [task for task in asked if task.done()]:
                asked.remove(task)
                if (known := task.result()) is not None and _is_enough(service, last := known):
                    references.is_failing = task is not own
                    return known
    finally:
        for task in asked:
            task.cancel()
    if last is None:
        raise NotReadyError(_SILENT)
    return last


async def obstacle_to_payments(service: Service, wait_s: float) -> str | None:
    """Says why this node cannot check payments by itself, or returns None."""
    if wanted_index(service.state) is None:
        return None
    try:
        known = await service.references.ask(None, _question(service, []), KnownReferences, wait_s)
    except NotReadyError:
        return "its index of references does not answer; read its log, and check its disk"
    if not known.has_hole or _is_enough(service, known):
        return None
    return f"it lacks some of the last 30 days, and gets them from a peer that has them. If none has, {_RESTORE}"


class Whereabouts(NamedTuple):
    """A range of log times that holds the latest payment with a reference, if there was one.

    With `is_known`, there was one, even if the history no longer has it. If it was a hold, `hold` is its record.
    """

    since: int
    until: int
    is_known: bool = False
    hold: HoldRecord | None = None


async def whereabouts_of(service: Service, account: str, reference: str, wait_s: float) -> Whereabouts:
    row, now = answer_to(service.state, account, reference), service.references.now()
    is_complete = wanted_index(service.state) is None
    time, hold = (None, None) if row is None or row.reason is not None else (row.time, row.hold)
    if time is None and not is_complete:
        known = await _search(service, [(account, reference)], wait_s)
        is_complete = not known.has_hole and not waived_index_of(service.state)
        if (found := known.found[0]) is not None:
            time, hold = found.time, found.value if isinstance(found.value, HoldRecord) else None
    if hold is not None and (hold.ended_at is None or hold.captured_in_parts):
        until = MAX_INTEGER if hold.ended_at is None else hold.ended_at + 1
        return Whereabouts(hold.created_at, until, is_known=True, hold=hold)
    if time is not None:
        return Whereabouts(time, time + 1, is_known=True, hold=hold)
    return Whereabouts(0, max(0, now - TRANSFERS_KEPT_NS) if is_complete else MAX_INTEGER)


async def prepare_waiver(service: Service) -> None:
    """Tells each member what a `waive_references` will cover: the references that all members lack now.

    Raises NothingWaivedError if there are none, or if a member cannot be asked.
    """
    references, state = service.references, service.state
    members: list[str | None] = [None, *references.peers()]
    try:
        missing = [await references.missing(member, _PATIENCE_S) for member in members]
        lost: tuple[Span, ...] = (Span(0, MAX_INTEGER),)
        for member, spans in zip(members, missing, strict=True):
            if not spans:
                raise NothingWaivedError(
                    f"nothing was waived: {member or 'the node that was asked'} knows all payments of the last 30 "
                    "days, and the other nodes get them from it by themselves"
                )
            lost = common(lost, spans)
        if not lost:
            raise NothingWaivedError(
                "nothing was waived: the nodes together know all payments of the last 30 days, and merge them by "
                "themselves; wait for that"
            )
        for member in members:
            await references.ask(member, WaiveHoles(state.index, lost, waived_index_of(state)), bool, _PATIENCE_S)
    except NotReadyError as error:
        raise NothingWaivedError(
            f"nothing was waived, since each member must be asked what it knows: {error}. Start or upgrade that node, "
            "or remove it with `raftbook cluster remove-node`"
        ) from error
