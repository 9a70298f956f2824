"""Endpoints about the blocks of the tape: their hashes, and checkpoints."""

from __future__ import annotations

from base64 import b64encode
from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from raftbook.doors.v1.http import answers
from raftbook.doors.v1.http.endpoint import Answer, read_endpoint
from raftbook.doors.v1.reading.query import Query, integer_parameter
from raftbook.doors.v1.signed.notes import SigningHandlers, signed_endpoint
from raftbook.errors import NotEnabledError, NotHeldError, NotReadyError
from raftbook.notary.checkpoints import checkpoint_text
from raftbook.tape.blocks import split_hashes

HASHES_PER_PAGE: Final = 4_096

_SIZE: Final = integer_parameter("size", "The number of blocks: one of the last 600 sizes. Default: the newest.")
_FROM: Final = integer_parameter("from", "The first block to return. Blocks count from 0.", default=0)


class TapeHandlers(SigningHandlers):
    @signed_endpoint("/v1/checkpoint", query=(_SIZE,), problems={404: (NotHeldError.code,)})
    async def checkpoint(self, _: Request, query: Query) -> Response:
        """A checkpoint of the tape, signed by this node: the number of sealed blocks, and the root of their tree.

        A linearizable read seals the open block, once its second has passed.
        """
        voters = await self.settle(query)
        blocks = self._reads.state.blocks
        newest = blocks.tree.size
        size = newest if query["size"] is None else query["size"]
        tree = blocks.tree_at(size)
        if tree is None and size > newest:
            raise NotReadyError(f"this node has sealed {newest} blocks, not yet {size}; ask again later")
        if tree is None:
            raise NotHeldError(f"this node has sealed {newest} blocks, and signs only the last 600 sizes")
        return self.sign(checkpoint_text(voters.cluster_id, size, tree.root))

    @read_endpoint(
        "/v1/tape/blocks",
        answers.TapeBlocks,
        query=(_FROM,),
        problems={404: (NotHeldError.code,), 409: (NotEnabledError.code,)},
        tag="Signed notes",
    )
    async def tape_blocks(self, _: Request, query: Query) -> Answer:
        """The hashes of up to 4,096 sealed blocks, in base64. `size` is the number of all sealed blocks.

        A node has the hashes of the last 262,144 blocks.
        """
        await self.settle(query)
        state, first = self._reads.state, query["from"]
        if first < state.blocks.first_hash:
            raise NotHeldError(f"this node has the hashes from block {state.blocks.first_hash} on; ask from there")
        hashes = [b64encode(one).decode() for one in split_hashes(state.blocks.hashes(first, first + HASHES_PER_PAGE))]
        return Answer({"first": first, "size": state.blocks.tree.size, "hashes": hashes}, state.index)
