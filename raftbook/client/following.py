"""Follows GET /v1/history/rows from a cursor, for `RaftbookClient.follow_history` and `raftbook history follow`."""

import asyncio
import logging
from collections.abc import AsyncGenerator
from contextlib import suppress
from typing import Any, Final, cast

from raftbook.client.connection import Connected
from raftbook.client.policy.backoff import backoff_s
from raftbook.client.policy.nodes import is_passing_fault, may_serve_later
from raftbook.client.values.answers import Answer, document_of
from raftbook.errors import NotHeldError, NotReadyError, ProblemError, RaftbookError
from raftbook.security.signing import NODE_HEADER
lazy from raftbook.client.values.documents import Cluster

POLL_S: Final = 0.2
"""The pause after a stretch that has reached the end of the log."""
_WAIT_S: Final = 5.0
_LONGEST_PAUSE_S: Final = 2.0

_log = logging.getLogger("raftbook.client")


def resumes_at(answer: Answer) -> int:
    """Returns the log index after the gap that an answer names, or 0 if the answer has its rows."""
    return int(cast("dict[str, Any]", document_of(answer)).get("resumes_at", 0))


def _log_index_of(cursor: str | None) -> int:
    """Returns the first log index whose rows may follow a cursor. A node must have accepted the cursor."""
    return int((cursor or "1").partition("-")[0])


async def next_stretch(client: Connected, cursor: str | None) -> Answer:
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


class Following(Connected):
    """The method of RaftbookClient that follows the history."""

    async def follow_history(
        self, cursor: str | None = None, *, until_caught_up: bool = False
    ) -> AsyncGenerator[dict[str, Any]]:
        """Yields each stretch of the history after `cursor`, or from its start, and waits while nothing is new.

        A stretch is an answer of GET /v1/history/rows, with `trades`, `fills`, `orders`, `transfers`, `holds`,
        `settlements` and `ledger`. They may all be empty. The `balance` of a ledger line is always None here. Store its
        `cursor` in one transaction with its rows, and continue from there.

        The loop needs a node for its first answer, and then goes on at any node, without a time limit. With
        `until_caught_up`, it ends once it has all that was executed before it began, and an outage raises.

        If every node within reach lacks the next rows, it raises ProblemError with the code `not_held`. To go on
        without them, continue from that error's `members["cursor"]`, and apply its `corrected_trades`. The code
        `other_history` means that the cursor is of another or a restored cluster.
        """
        if not isinstance(cursor, str | None) or cursor == "":
            raise TypeError(f"cursor: expected the `cursor` of a stretch, or None for the start, not {cursor!r}")
        has_answered, failures, end_index = False, 0, None
        if until_caught_up:
            end_index = (await self.get("/v1/assets", {"consistency": "linearizable"}, wait_s=_WAIT_S)).log_index
        while True:
            try:
                answer = await next_stretch(self, cursor)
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
                advice = "To go on without these rows, continue from this error's members['cursor']"
                raise ProblemError(410, NotHeldError.code, f"{stretch.pop('gap')}. {advice}", members=stretch)
            if cursor != (cursor := stretch["cursor"]):
                yield stretch
            if end_index is not None and _log_index_of(cursor) > end_index:
                return
            if _log_index_of(cursor) > answer.log_index:
                await asyncio.sleep(POLL_S)
