"""Follows GET /v1/history/rows from a cursor, for `RaftbookClient.follow_history` and `raftbook history follow`."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator
from typing import Any, Final, Protocol, Self, cast

from raftbook.client.histories import Reader
from raftbook.client.transport.answers import Answer, document_of
from raftbook.client.transport.backoff import backoff_s
from raftbook.client.transport.nodes import is_passing_fault, may_serve_later
from raftbook.errors import NotHeldError, NotReadyError, ProblemError, RaftbookError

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

    If no node has it, returns the answer of the node that resumes first. Raises NotReadyError if a node that does not
    answer might have it.
    """
    parameters = {} if cursor is None else {"cursor": cursor}
    answers, failure = [await client.get("/v1/history/rows", parameters, wait_s=_WAIT_S)], None
    for url in client.urls:
        if not resumes_at(answers[-1]):
            break
        try:
            answers.append(await client.at(url).get("/v1/history/rows", parameters, wait_s=_WAIT_S))
        except RaftbookError as error:
            failure = error
    if failure is not None and resumes_at(answers[-1]):
        raise NotReadyError(
            f"no node that answers has log index {_log_index_of(cursor):,}, and {failure}. Start that node, or remove "
            "it from the cluster and from your URLs"
        )
    return min(answers, key=resumes_at)


async def follow_history(client: Client, cursor: str | None) -> AsyncGenerator[dict[str, Any]]:
    """See `RaftbookClient.follow_history`."""
    if not isinstance(cursor, str | None) or cursor == "":
        raise TypeError(f"cursor: expected the `cursor` of a stretch, or None for the start, not {cursor!r}")
    has_answered, failures = False, 0
    while True:
        try:
            answer = await next_stretch(client, cursor)
        except RaftbookError as error:
            may_pass = has_answered and (may_serve_later(error) or is_passing_fault(error))
            if not (may_pass or isinstance(error, NotReadyError)):
                raise
            if not failures:
                _log.warning("follow_history waits for a node: %s", error)
            await asyncio.sleep(backoff_s(failures := failures + 1, POLL_S, _LONGEST_PAUSE_S))
            continue
        has_answered, failures, stretch = True, 0, cast("dict[str, Any]", answer.document)
        if resumes_at(answer):
            detail = (
                f"no node has the history from log index {_log_index_of(cursor):,} to {resumes_at(answer) - 1:,}; "
                "bring back a node that has it, or continue from this error's members['cursor'] without these rows"
            )
            raise ProblemError(410, NotHeldError.code, detail, members=stretch)
        if cursor != (cursor := stretch["cursor"]):
            yield stretch
        if _log_index_of(cursor) > answer.log_index:
            await asyncio.sleep(POLL_S)
