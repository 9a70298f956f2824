"""Checks that all nodes of a cluster hold the same state and the same history, up to one log index.

The chain digest covers every event up to its index. Nodes keep it for the last 10,000 indexes, so nodes can be compared
under load. The digest of the whole state is compared between nodes that computed it at the same index.
Histories are compared by checksums of the parts that they share. All of this needs a key for all accounts.
"""

import asyncio
from collections import Counter
from collections.abc import Hashable, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgspec

from raftbook.client.histories import NodeHistory, ask_checksums, ask_histories, shared_parts, unfinished
from raftbook.client.policy.backoff import backoff_s
from raftbook.errors import ProblemError, RaftbookError, UnreachableError
lazy from raftbook.client.reads import Reads

HISTORY_WAIT_S: Final = 10.0
"""The time that `verify` waits for histories that are catching up."""
_LOOK_AGAIN_S: Final = (0.2, 1.0)
"""The first and the longest pause between two checks of the histories."""


class NodeDigests(NamedTuple):
    """The digests of one node. If one is missing, `problem` says why."""

    node_id: str
    url: str
    applied_index: int | None = None
    chain_digest: str | None = None
    """The digest of all events up to the log index at which the nodes are compared."""
    state_index: int | None = None
    state_digest: str | None = None
    problem: str | None = None
    problem_code: str | None = None
    """The error code of `problem`, such as `unreachable`, `wrong_cluster`, or `forbidden` for a refused key."""
    kept_out: tuple[str, ...] = ()
    """A sentence for each node that this one refuses, such as a node of another cluster or with weaker security."""
    different_settings: dict[str, dict[str, str]] | None = None
    """The settings that differ between this node and its peers, with their values by node. None if not reported."""


class Verification(NamedTuple):
    """The result of comparing all nodes.

    `compared_index` is the log index at which the chain digests were compared; None if no node answered. `odd` holds
    the ids of the nodes that differ from the majority. If no majority agrees, it holds all compared nodes. `missing`
    holds the ids of the nodes that could not be compared.

    `histories` says what the history of each compared node covers. `odd_histories` holds the ids of the nodes whose
    history differs from the majority.
    """

    compared_index: int | None
    nodes: tuple[NodeDigests, ...]
    odd: tuple[str, ...]
    missing: tuple[str, ...]
    histories: tuple[NodeHistory, ...] = ()
    odd_histories: tuple[str, ...] = ()

    @property
    def unfinished_histories(self) -> tuple[str, ...]:
        """The ids of the nodes whose history does not answer, or lacks a part that another history has."""
        return unfinished(self.histories)

    @property
    def different_settings(self) -> dict[str, dict[str, str]]:
        """The settings that must be the same on all nodes but are not, each with its value by node."""
        found: dict[str, dict[str, str]] = {}
        for node in self.nodes:
            for name, values in (node.different_settings or {}).items():
                found.setdefault(name, {}).update(values)
        return found

    @property
    def has_enough_nodes(self) -> bool:
        """True if at least two nodes were compared. In a cluster of one node, one is enough."""
        return len(self.nodes) - len(self.missing) >= min(2, max(1, len(self.nodes)))

    @property
    def agree(self) -> bool:
        """True if all nodes were compared, and no problem was found."""
        return self.compared_agree and not self.missing

    @property
    def compared_agree(self) -> bool:
        """True if enough nodes were compared, and no problem was found. Other nodes may be `missing`.

        A problem is a node whose state, history or settings differ, or whose history is unfinished. So is a node that
        belongs to another cluster, refuses the API key, or refuses a peer.
        """
        is_refused = any(node.problem_code in ("wrong_cluster", "forbidden") or node.kept_out for node in self.nodes)
        differs = self.odd or self.odd_histories or self.different_settings
        return self.has_enough_nodes and not (differs or is_refused or self.unfinished_histories)


class _Digest(msgspec.Struct):
    index: int
    digest: str | None


class _Node(msgspec.Struct):
    applied_index: int
    digest_at: _Digest | None = None
    state_digest: _Digest | None = None
    kept_out: dict[str, str] = {}
    different_settings: dict[str, dict[str, str]] | None = None


def clients_of[C: Reads](client: C, nodes: Iterable[Mapping[str, Any]]) -> dict[str, C]:
    """By node id, a client that talks only to that node. `nodes` are from `client.cluster()`."""
    scheme = client.url.partition("://")[0]
    return {node["id"]: client.at(f"{scheme}://{node['api_address']}") for node in nodes}


async def verify(client: Reads) -> Verification:
    """Asks every node for its applied index, then for its digests and its history at the lowest of these."""
    nodes = clients_of(client, (await client.cluster())["nodes"])
    found = await asyncio.gather(*(_ask(node_id, node) for node_id, node in nodes.items()))
    index = min((digests.applied_index for digests in found if digests.applied_index is not None), default=None)

    async def compared(digests: NodeDigests) -> NodeDigests:
        return digests if digests.problem is not None else await _ask(digests.node_id, nodes[digests.node_id], index)

    if index is None:
        return judge(index, found)
    states = judge(index, await asyncio.gather(*map(compared, found)))
    answering = {node_id: node for node_id, node in nodes.items() if node_id not in states.missing}
    histories, odd = await _compare_histories(answering, index)
    return states._replace(histories=histories, odd_histories=odd)


async def _compare_histories(nodes: Mapping[str, Reads], index: int) -> tuple[tuple[NodeHistory, ...], tuple[str, ...]]:
    """Returns what each history covers, and the ids of the nodes whose history differs."""
    give_up_at, failures = asyncio.get_running_loop().time() + HISTORY_WAIT_S, 0
    histories = await ask_histories(nodes, at_least=index, wait_s=HISTORY_WAIT_S / 2)
    while unfinished(histories) and asyncio.get_running_loop().time() < give_up_at:
        await asyncio.sleep(backoff_s(failures := failures + 1, *_LOOK_AGAIN_S))
        histories = await ask_histories(nodes, at_least=index, wait_s=HISTORY_WAIT_S / 2)
    odd: set[str] = set()
    for part, node_ids in shared_parts(histories, index):
        try:
            for checksums in await ask_checksums({node_id: nodes[node_id] for node_id in node_ids}, part):
                odd.update(_minority(checksums))
        except (UnreachableError, ProblemError, msgspec.ValidationError) as error:
            histories = [one._replace(problem=str(error)) if one.node_id in node_ids else one for one in histories]
    return tuple(histories), tuple(node_id for node_id in nodes if node_id in odd)


def judge(index: int | None, nodes: Sequence[NodeDigests]) -> Verification:
    """Finds the nodes whose digest differs: the chain digest at `index`, or the state digest at equal indexes. Pure."""
    groups: dict[tuple[str, int | None], dict[str, str]] = {}
    for node in nodes:
        if node.chain_digest is not None:
            groups.setdefault(("chain", index), {})[node.node_id] = node.chain_digest
        if node.state_digest is not None:
            groups.setdefault(("state", node.state_index), {})[node.node_id] = node.state_digest
    odd = {node_id for group in groups.values() for node_id in _minority(group)}
    missing = tuple(node.node_id for node in nodes if node.chain_digest is None)
    return Verification(index, tuple(nodes), tuple(node.node_id for node in nodes if node.node_id in odd), missing)


def _minority(digests: Mapping[str, Hashable]) -> list[str]:
    """The nodes that differ from the digest of more than half; all nodes if no digest has more than half."""
    if len(set(digests.values())) <= 1:
        return []
    common, votes = Counter(digests.values()).most_common(1)[0]
    return [node_id for node_id, digest in digests.items() if digest != common or 2 * votes <= len(digests)]


async def _ask(node_id: str, client: Reads, index: int | None = None) -> NodeDigests:
    try:
        node = msgspec.convert(await client.node(digest_at=index, state_digest=index is not None), _Node)
    except (UnreachableError, ProblemError, msgspec.ValidationError) as error:
        code = error.code if isinstance(error, RaftbookError) else None
        return NodeDigests(node_id, client.url, problem=str(error), problem_code=code)
    chain = node.digest_at.digest if node.digest_at is not None else None
    state = node.state_digest
    return NodeDigests(
        node_id,
        client.url,
        node.applied_index,
        chain,
        state.index if state is not None else None,
        state.digest if state is not None else None,
        f"no longer holds the digest at index {index}" if index is not None and chain is None else None,
        kept_out=tuple(node.kept_out.values()),
        different_settings=node.different_settings,
    )
