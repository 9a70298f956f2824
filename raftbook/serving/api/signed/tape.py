"""Endpoints about the blocks of the tape: their hashes, and checkpoints."""

import asyncio
from base64 import b64encode
from collections.abc import Iterator
from functools import cached_property
from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from raftbook.errors import NotEnabledError, NotHeldError, NotReadyError
from raftbook.notary.checkpoints import checkpoint_text, dated_lines, digest_text
from raftbook.queries.markets import public_books, public_books_size
from raftbook.queries.venue import feature_level_of
from raftbook.serving.api.http import answers
from raftbook.serving.api.http.endpoint import HttpAnswer, read_endpoint
from raftbook.serving.api.reading.query import TRUE, Parameter, Query, flag_parameter, integer_parameter
from raftbook.serving.api.signed.notes import SigningHandlers, signed_endpoint
from raftbook.serving.service.http_callers import caller_of
from raftbook.tape.blocks import TREES_KEPT, Blocks, split_hashes
from raftbook.vocabulary.types import ARCHIVE_LEVEL, SECOND_NS

DATED_PATH: Final = "/dated-checkpoint"
"""A path that only other nodes request. It has no HTTP route."""
SECOND: Final = integer_parameter("second", "A second of log time that has begun.")._replace(required=True)
HASHES_PER_PAGE: Final = 4_096
_HASHES_AN_ORDER: Final = 50
"""The queue of large reads measures work in orders. Digesting this many hashes counts as reading one order."""

_OF_CHECKPOINT: Final = (
    integer_parameter("size", f"The number of blocks: one of the last {TREES_KEPT} sizes. Default: the newest."),
    Parameter(
        "nonce",
        {"type": "string", "pattern": "^[0-9a-f]{1,64}$", "examples": ["5f0c9a"]},
        "Random hex digits. The note repeats them, which proves that it is new. It also names the consistency.",
    ),
    flag_parameter("dated", "Also sign the present second of log time. With a nonce, that proves the time."),
    integer_parameter("hashes_from", "Also sign the SHA-256 of the hashes from this block on."),
    flag_parameter("books", "Also sign the log index, and the SHA-256 of all books there, also the ended ones."),
    flag_parameter("live_books", "Also sign the log index, and the SHA-256 of the live books there."),
)
_ONLY_LIVE: Final = {"books": False, "live_books": True}
_FROM: Final = integer_parameter("from", "The first block to return. Blocks count from 0.", default=0)


def _hashes(blocks: Blocks, first: int, end: int) -> bytes:
    if first < blocks.first_hash:
        raise NotHeldError(f"this node has the hashes from block {blocks.first_hash} on; ask from there")
    return blocks.hashes(first, max(first, end))


class TapeHandlers(SigningHandlers):
    _live_books = "", -1
    """Caches the text and the log index of the last checkpoint that included a digest of the live order books."""

    @cached_property
    def _live_books_lock(self) -> asyncio.Lock:
        return asyncio.Lock()

    @signed_endpoint("/v1/checkpoint", query=_OF_CHECKPOINT, problems={404: (NotHeldError.code,)})
    async def checkpoint(self, request: Request, query: Query) -> Response:
        """A checkpoint of the tape, signed by this node: the number of sealed blocks, and the root of their tree.

        A linearizable read seals the open block, once its second has passed. A digest of books or hashes may wait for
        other large reads.
        """
        cluster_id, log_index = (await self.settle(query)).cluster_id, self._reads.state.index
        if query["live_books"] not in TRUE or sum(one.name in query for one in _OF_CHECKPOINT) > 1:
            return self.sign(*await self._written(caller_of(request.scope).name, cluster_id, query))
        # Every instance asks for the digest of the live books at startup. Computing it may need a fork, so requests
        # that wait here share one result.
        async with self._live_books_lock:
            if self._live_books[1] < log_index:
                self._live_books = await self._written("all instances", cluster_id, query)
            return self.sign(*self._live_books)

    async def _written(self, client: str, cluster_id: str, query: Query) -> tuple[str, int]:
        """Waits for the client's turn in the read queue, and returns the text of a checkpoint and its log index."""
        state, work, log_index = self._reads.state, 0, 0
        if query["hashes_from"] is not None:
            work += max(0, state.blocks.tree.size - query["hashes_from"]) // _HASHES_AN_ORDER
        work += sum(
            public_books_size(state, only_live=live) for name, live in _ONLY_LIVE.items() if query[name] in TRUE
        )

        def begin() -> Iterator[bytes]:
            nonlocal log_index
            log_index = self._reads.state.index
            return self._text(cluster_id, query)

        text = b"".join(await self._service.slices.pieces(client, work, begin)).decode()
        return text, log_index

    async def dated_checkpoint(self, _: Request, query: Query) -> Response:
        """Signs the newest checkpoint for another node, which sends it to its readers of the tape."""
        await self.settle(query)
        return self.sign(self.dated_text(query["second"]))

    def dated_text(self, second: int) -> str:
        """Returns the text of the newest checkpoint, dated with `second`.

        A future second is refused, since a node could keep that checkpoint and later present it as current.
        """
        if second * SECOND_NS > self._reads.log_time_now:
            raise NotReadyError(f"log time has not reached the second {second} at this node; try again")
        voters, tree = self.current_voters(), self._reads.state.blocks.tree
        return checkpoint_text(voters.cluster_id, tree.size, tree.root, **dated_lines(second, voters))

    def _text(self, cluster_id: str, query: Query) -> Iterator[bytes]:
        """Validates the request now. Returns an iterator that computes the digests and yields the checkpoint."""
        state, blocks = self._reads.state, self._reads.state.blocks
        newest = blocks.tree.size
        size = newest if query["size"] is None else query["size"]
        tree = blocks.tree_at(size)
        if tree is None and size > newest:
            raise NotReadyError(f"this node has sealed {newest} blocks, not yet {size}; ask again later")
        if tree is None:
            raise NotHeldError(f"this node has sealed {newest} blocks, and signs only the last {TREES_KEPT} sizes")
        extensions: dict[str, object] = {}
        if "nonce" in query:
            extensions |= {"nonce": query["nonce"], "read": "old" if "size" in query else query["consistency"]}
        if query["dated"] in TRUE:
            extensions["signed_in"] = self._reads.log_time_now // SECOND_NS
        first = query["hashes_from"]
        if first is not None:
            _hashes(blocks, first, first)

        def write() -> Iterator[bytes]:
            if first is not None:
                extensions.update(hashes_from=first, hashes=digest_text(_hashes(blocks, first, size)))
            if just_ended := self._just_ended(query):
                extensions.update(books_from=query["at_least"])
            for name, only_live in _ONLY_LIVE.items():
                if query[name] in TRUE:
                    digest = digest_text(blocks.place + public_books(state, only_live=only_live, just_ended=just_ended))
                    extensions.update({"log_index": state.index, name: digest})
            yield checkpoint_text(cluster_id, size, tree.root, **extensions).encode()

        return write()

    def _just_ended(self, query: Query) -> set[str]:
        """Returns the symbols of recently ended books, whose trades must still be part of the digest of all books.

        These are the books that ended after the log index `at_least`. A reader of all books passes the index of
        its snapshot there. It keeps the trades of books that end later, so its own digest includes them.
        """
        if query["books"] not in TRUE or not query["at_least"] or feature_level_of(self._reads.state) < ARCHIVE_LEVEL:
            return set()
        return self._reads.feed.ended_after(query["at_least"])

    @read_endpoint(
        "/v1/tape/blocks",
        answers.TapeBlocks,
        query=(_FROM,),
        problems={404: (NotHeldError.code,), 409: (NotEnabledError.code,)},
        tag="Signed notes",
    )
    async def tape_blocks(self, _: Request, query: Query) -> HttpAnswer:
        """The hashes of up to 4,096 sealed blocks, in base64. `size` is the number of all sealed blocks.

        A node has the hashes of the last 262,144 blocks.
        """
        await self.settle(query)
        state, first = self._reads.state, query["from"]
        page = _hashes(state.blocks, first, first + HASHES_PER_PAGE)
        hashes = [b64encode(one).decode() for one in split_hashes(page)]
        return HttpAnswer({"first": first, "size": state.blocks.tree.size, "hashes": hashes}, state.index)
