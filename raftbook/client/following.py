"""Follows GET /v1/history/rows from a cursor, for `RaftbookClient.follow_history` and `raftbook history follow`."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, Protocol, Self, cast

from raftbook.client.histories import Reader
from raftbook.client.transport.answers import Answer, document_of
from raftbook.client.transport.backoff import backoff_s
from raftbook.client.transport.nodes import is_passing_fault, may_serve_later
from raftbook.errors import NotHeldError, NotReadyError, ProblemError, RaftbookError
from raftbook.security.signing import NODE_HEADER

if TYPE_CHECKING:
    from raftbook.client.documents import Cluster

POLL_S: Final = 0.2
"""The pause after a stretch that has reached the end of the log."""
_WAIT_S: Final = 5.0
_LONGEST_PAUSE_S: Final = 2.0

_log = logging.getLogger("raftbook.client")


class Client(Reader, Protocol):
    """The part of RaftbookClient that this module needs."""

    @property
    def urls(self) -> tuple[str, ...]: ...
    def at(self, url: str) -> Self: ...


def resumes_at(answer: Answer) -> int:
    """Returns the log index after the gap that an answer names, or 0 if the answer has its rows."""
    return int(cast("dict[str, Any]", document_of(answer)).get("resumes_at", 0))


def _log_index_of(cursor: str | None) -> int:
    """Returns the first log index whose rows may follow a cursor. A node must have accepted the cursor."""
    return int((cursor or "1").partition("-")[0])


async def next_stretch(client: Client, cursor: str | None) -> Answer:
    """Returns the stretch after `cursor`, from any node that has it.

    If no node within reach has it, returns the answer of the node that resumes first, with the gap in words as `gap`.
    Raises NotReadyError if a node that is down might have it.
    """
    parameters = {} if cursor is None else {"cursor": cursor}
    answers = [await client.get("/v1/history/rows", parameters, wait_s=_WAIT_S)]
    for url in client.urls:
        if not resumes_at(answers[-1]):
            break
        with suppress(RaftbookError):
            answers.append(await client.at(url).get("/v1/history/rows", parameters, wait_s=_WAIT_S))
    if not resumes_at(answer := min(answers, key=resumes_at)):
        return answer
    # Count nodes and not URLs. A node may have several, and behind a proxy or an instance most have none.
    nodes = cast("Cluster", document_of(await client.get("/v1/cluster", {}, wait_s=0)))["nodes"]
    asked = {one.headers.get(NODE_HEADER, "").rpartition(".")[0] for one in answers}
    others = [node for node in nodes if node["id"] not in asked] if len(nodes) > 1 else []
    rows = f"the history from log index {_log_index_of(cursor):,} to {resumes_at(answer) - 1:,}"
    if down := " and ".join(node["id"] for node in others if not node["reachable"]):
        raise NotReadyError(f"no node that answers has {rows}; start {down}, or remove it from the cluster")
    gap = f"no node has {rows}. Bring back a node that has it"
    if others:
        gap = (
            f"the nodes that were asked lack {rows}, but not all can be asked from here. Try again later, since nodes "
            "fill each other's gaps, or connect to the nodes' own addresses"
        )
    return answer._replace(document={**cast("dict[str, Any]", answer.document), "gap": gap})


async def follow_history(
    client: Client, cursor: str | None, *, until_caught_up: bool
) -> AsyncGenerator[dict[str, Any]]:
    """See `RaftbookClient.follow_history`."""
    if not isinstance(cursor, str | None) or cursor == "":
        raise TypeError(f"cursor: expected the `cursor` of a stretch, or None for the start, not {cursor!r}")
    has_answered, failures, end_index = False, 0, None
    if until_caught_up:
        end_index = (await client.get("/v1/assets", {"consistency": "linearizable"}, wait_s=_WAIT_S)).log_index
    while True:
        try:
            answer = await next_stretch(client, cursor)
        except RaftbookError as error:
            may_pass = has_answered and (may_serve_later(error) or is_passing_fault(error))
            if until_caught_up or not (may_pass or isinstance(error, NotReadyError)):
                raise
            if not failures:
                _log.warning("follow_history waits for a node: %s", error)
            await asyncio.sleep(backoff_s(failures := failures + 1, POLL_S, _LONGEST_PAUSE_S))
            continue
        has_answered, failures, stretch = True, 0, cast("dict[str, Any]", answer.document)
        if resumes_at(answer):
            detail = f"{stretch.pop('gap')}. To go on without these rows, continue from this error's members['cursor']"
            raise ProblemError(410, NotHeldError.code, detail, members=stretch)
        if cursor != (cursor := stretch["cursor"]):
            yield stretch
        if end_index is not None and _log_index_of(cursor) > end_index:
            return
        if _log_index_of(cursor) > answer.log_index:
            await asyncio.sleep(POLL_S)
