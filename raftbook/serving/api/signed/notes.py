"""The base for endpoints that answer with a signed note, and the endpoint that lists the voters."""

import asyncio
from functools import lru_cache
from typing import Any, Final

from starlette.requests import Request
from starlette.responses import Response

from raftbook.errors import NotEnabledError, NotReadyError
from raftbook.notary.handovers import Handover, with_chain
from raftbook.notary.notes import Note, Signer
from raftbook.notary.voters import Voters
from raftbook.queries.venue import feature_level_of, voters_of
from raftbook.serving.api.http.endpoint import Endpoint, Handlers, read_endpoint
from raftbook.serving.api.http.problem_codes import Codes, merged
from raftbook.serving.api.reading.query import PATH_PARAMETERS, Parameter, Query, settle_read
from raftbook.serving.server.formats.problems import LOG_INDEX_HEADER
from raftbook.serving.service.node import Node
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.vocabulary.types import SIGNING_LEVEL

TEXT: Final = "text/plain"
KEYS_WAIT_S: Final = 2.0
"""How long GET /v1/voters waits for the list of voters to settle.

It waits for a connected voter to register its signing key, and for the voters to sign a change of the list.
"""
_LOOK_AGAIN_S: Final = 0.05
VOTER: Final = Parameter(
    "voter",
    PATH_PARAMETERS["node_id"].schema,
    "The id of the voter that is to sign. This node fetches its note, so one address is enough. Default: this node.",
    expectation="the id of a voter, such as n2",
)


def signed_endpoint(
    path: str, *, query: tuple[Parameter, ...] = (), problems: Codes | None = None, **declared: Any
) -> Endpoint:
    """Declares a read whose answer is a signed note."""
    problems = merged({404: ("unknown_node",), 409: (NotEnabledError.code,)}, problems or {})
    return read_endpoint(
        path, str, query=(*query, VOTER), problems=problems, tag="Signed notes", media_types=(TEXT,), **declared
    )


# Many clients ask for the same few texts, especially in an outage. So the next three functions cache their results.

_signed: Final = lru_cache(maxsize=8)(Signer.sign)


@lru_cache(maxsize=8)
def _voters(cluster_id: str, version: int, keys: tuple[tuple[str, str | None], ...]) -> Voters:
    return Voters.of_keys(cluster_id, version, dict(keys))


@lru_cache(maxsize=8)
def _signed_list(signer: Signer, voters: Voters, handovers: tuple[Handover, ...]) -> Note:
    return with_chain(signer.sign(voters.format()), handovers)


class SigningHandlers(Handlers):
    """The base class of handlers that sign as this node. Each uses `signed_endpoint`, `settle` and `sign`."""

    def __init__(self, service: NodeExchangeService, node_service: Node) -> None:
        super().__init__(service)
        self._node_service = node_service

    async def settle(self, query: Query) -> Voters:
        """Waits like `settle_read`, and returns the current voters. Raises NotEnabledError below SIGNING_LEVEL."""
        # Before the node has joined, its feature level may be out of date.
        await self._reads.wait_joined(timeout_s=query["wait_s"])
        await settle_read(self._service, query)
        return self.current_voters()

    def sign(self, text: str, log_index: int | None = None) -> Response:
        """Returns a response with `text` signed by this node. `log_index` defaults to the current index."""
        return self._answer(_signed(self._node_service.signer, text), log_index)

    def _answer(self, note: Note, log_index: int | None = None) -> Response:
        headers = {LOG_INDEX_HEADER: str(self._reads.state.index if log_index is None else log_index)}
        return Response(note.format(), media_type=TEXT, headers=headers)

    def current_voters(self) -> Voters:
        state, cluster_id = self._reads.state, self._node_service.cluster_id
        level = feature_level_of(state)
        if level < SIGNING_LEVEL and state.watermarks and self._reads.stale_since is None:
            raise NotEnabledError(
                f"the cluster has feature level {level}, but signatures need {SIGNING_LEVEL}; when "
                "all nodes run this release, its operator raises the level with `raftbook cluster upgrade`"
            )
        version, keys = voters_of(state)
        if level < SIGNING_LEVEL or cluster_id is None or not keys:
            raise NotReadyError("this node does not know the voters of its cluster yet; try again, or use another node")
        return _voters(cluster_id, version, tuple(keys.items()))


class VoterHandlers(SigningHandlers):
    @signed_endpoint("/v1/voters")
    async def voters(self, _: Request, query: Query) -> Response:
        """The list of the voters and their public keys, signed by this node.

        Receipts are checked against this list. `raftbook cluster voters` collects the signatures of a majority.
        Each line `— raftbook/handover` links a list to the one before it.
        """
        voters = await self.settle(query)
        give_up_at = asyncio.get_running_loop().time() + min(KEYS_WAIT_S, query["wait_s"])
        while self._expects_more(voters) and asyncio.get_running_loop().time() < give_up_at:
            await asyncio.sleep(_LOOK_AGAIN_S)
            voters = self.current_voters()
        if len(voters.verifiers) < voters.majority:
            raise NotReadyError(
                f"the voters {', '.join(voters.keyless)} have not entered their signing keys, so no majority can sign; "
                "start them, or remove them with `raftbook cluster remove-node`"
            )
        return self._answer(_signed_list(self._node_service.signer, voters, tuple(self._node_service.handovers)))

    def _expects_more(self, voters: Voters) -> bool:
        """Whether the list of voters is about to change.

        That is so if a connected voter has no key in the list yet, if the list lacks this node's current key, or if the
        voters are still signing a change of the list (a handover).
        """
        own = self._node_service.signer.verifier
        if self._node_service.awaits_handover or (own.name in voters.names and own not in voters.verifiers):
            return True
        return any(name in self._node_service.status().connected_peers for name in voters.keyless)
