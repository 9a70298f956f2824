"""Collects the voters' signatures on a checkpoint once a second, and sends it to this node's tape subscribers.

So the voters sign once per node, and not once per instance. The signed text includes the current time in seconds, so
that this node cannot present an old checkpoint as new.
"""

import asyncio
from contextlib import suppress
from typing import Final

from raftbook.cluster.replication.network.messages import SigningQuestion
from raftbook.errors import RaftbookError
from raftbook.notary.notes import Note
from raftbook.notary.voters import Voters
from raftbook.serving.api.signed.tape import DATED_PATH, TapeHandlers
from raftbook.serving.api.stream.cluster_watch import WATCHERS_PER_ITERATION
from raftbook.serving.server.formats.frames import Encoding
from raftbook.serving.server.formats.problems import unexpected
from raftbook.serving.service.feeds.outlet import Outlet
from raftbook.serving.service.node import Node
from raftbook.vocabulary.types import SECOND_NS

WAIT_S: Final = 0.4
"""The time limit for sealing the tape's open block, and for a voter to catch up with this node's log index.

The time limit for a voter's whole answer is twice as long.
"""
GRACE_S: Final = 0.05
"""How long to wait for all signatures. After that a majority is enough, so that a hung voter delays no checkpoint."""


class CheckpointWatch:
    """Collects and sends checkpoints while there are watchers. It skips a second in which no majority signs."""

    def __init__(self, node_service: Node, tape: TapeHandlers) -> None:
        self._node_service, self._tape = node_service, tape
        self._watchers: dict[Outlet, Encoding] = {}
        self._task: asyncio.Task[None] | None = None

    def add(self, outlet: Outlet, encoding: Encoding) -> None:
        self._watchers[outlet] = encoding
        if self._task is None:
            self._task = asyncio.create_task(self._run(), name="checkpoints")

    def remove(self, outlet: Outlet) -> None:
        self._watchers.pop(outlet, None)
        if self._task is not None and not self._watchers:
            self._task.cancel()
            self._task = None

    async def _run(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            second, past_ns = divmod(self._node_service.log_time_now, SECOND_NS)
            # Blocks end at whole seconds. So in the middle of a second, all voters have the same blocks.
            next_at = loop.time() + 1.5 - past_ns / SECOND_NS
            try:
                if (note := await self._collect(second)) is not None:
                    await self._tell(note)
            except RaftbookError:
                pass  # The node is not ready.
            except Exception as error:  # noqa: BLE001 (the next second may do better)
                unexpected(error)
            await asyncio.sleep(next_at - loop.time())

    async def _collect(self, second: int) -> Note | None:
        """Returns the checkpoint that a majority signs, or None. Raises RaftbookError if this node is not ready."""
        node_service, voters = self._node_service, self._tape.current_voters()
        if node_service.state.blocks.chain and node_service.state.blocks.second < second:
            # The next log entry seals the open block. In a quiet market none may come, so send one.
            await node_service.submissions.barrier(timeout_s=WAIT_S)
        query = f"second={second}&at_least={node_service.state.index}&wait_s={WAIT_S}"
        question = SigningQuestion(DATED_PATH, query, node_service.node_id, "")
        note = voters.verified(node_service.signer.sign(self._tape.dated_text(second)))
        clock = asyncio.get_running_loop().time
        all_until = clock() + GRACE_S
        others = [name for name in voters.names if name != node_service.node_id]
        asking = [asyncio.create_task(self._ask(name, question, voters)) for name in others]
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(None) as limit:
                    for answer in asyncio.as_completed(asking):
                        if (other := await answer) is not None and other.text == note.text:
                            note = note.merged(other)
                        if len({one.name for one in note.signatures}) >= voters.majority:
                            if clock() >= all_until:
                                break
                            limit.reschedule(all_until)
        finally:
            for task in asking:
                task.cancel()
        return note if len({one.name for one in note.signatures}) >= voters.majority else None

    async def _ask(self, name: str, question: SigningQuestion, voters: Voters) -> Note | None:
        """Returns a voter's verified note, or None if the voter times out or refuses."""
        with suppress(RaftbookError):
            answer = await self._node_service.peer_signatures.ask(name, question, timeout_s=2 * WAIT_S)
            return voters.verified(Note.parse(answer.body))
        return None

    async def _tell(self, note: Note) -> None:
        message = {"type": "checkpoint", "note": note.format()}
        frames = {encoding: encoding.frame(message) for encoding in Encoding}
        for count, (outlet, encoding) in enumerate(list(self._watchers.items()), 1):
            outlet.queue(frames[encoding])
            outlet.flush()
            if count % WATCHERS_PER_ITERATION == 0:
                await asyncio.sleep(0)
