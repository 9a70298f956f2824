"""The connection to a cluster: which nodes it has, which one is in use, and how a request reaches one."""

import asyncio
import random
from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing, contextmanager, nullcontext
from copy import copy
from functools import partial
from typing import Any, Final, Self, cast

from msgspec import UNSET

from raftbook.client.live.feed_streams import FeedPool, FeedStreams
from raftbook.client.policy.failures import LostAnswerError
from raftbook.client.policy.loops import PerLoop
from raftbook.client.policy.nodes import Nodes, checked_urls_of, is_https
from raftbook.client.policy.slots import LaterRequest, SharedRequest
from raftbook.client.sending.call_connection import CallConnections
from raftbook.client.sending.outgoing import is_definite
from raftbook.client.sending.own_account import OwnAccount
from raftbook.client.sending.pending import PendingCommands
from raftbook.client.sending.pipelining import USUAL_BATCH, Pipeline, batch_size
from raftbook.client.sending.planner import CallSettings
from raftbook.client.sending.sender import Mode
from raftbook.client.sending.session import Session
from raftbook.client.sending.submitting import Submitting
from raftbook.client.transport import binary
from raftbook.client.transport.health import watching
from raftbook.client.transport.http import HttpExchange
from raftbook.client.transport.leader import LeaderPreference
from raftbook.client.transport.membership import LEARN_AGAIN_S, Membership
from raftbook.client.transport.search import answering_urls, read_anywhere, send_once
from raftbook.client.transport.signatures import Collector, Fetcher
from raftbook.client.transport.stream_connection import Encoding, Streams
from raftbook.client.values.answers import Answer, document_of
from raftbook.client.values.arguments import (
    CommandLike,
    account_field,
    as_document,
    checked_commands,
    freshness,
    given,
    number_text,
    seconds,
)
from raftbook.client.values.own_ids import AccountLike
from raftbook.errors import ConfigError, NoQuorumError, ProblemError
from raftbook.notary.voters import Voters
lazy from raftbook.client.values.documents import Cluster, ReadOptions, Report

READ_WAIT_S: Final = 5.0
"""The longest time that a read waits for its node to reach the requested log index."""
DRY_RUN_WAIT_S: Final = 120.0


class ClusterConnection:
    """What the commands, reads and streams of one client share. An instance and a gateway use it too."""

    def __init__(
        self,
        http: HttpExchange,
        nodes: Nodes,
        membership: Membership,
        own: OwnAccount,
        timeout_s: float = 10.0,
        encoding: Encoding = "json",
        *,
        prefer_leader: bool = True,
        keep_order: bool = True,
    ) -> None:
        """The parameters from `timeout_s` on are those of RaftbookClient."""
        self.http, self.nodes, self.own, self.timeout_s = http, nodes, own, timeout_s
        self.fetcher = Fetcher()
        self._max_batch = USUAL_BATCH
        self._membership, self._encoding = membership, encoding
        self.leader = LeaderPreference(http, nodes, nodes.given if prefer_leader else ())
        self.pending = PendingCommands(http, is_enabled=keep_order)
        self.feed_pools = PerLoop(FeedPool)
        self._learning = PerLoop(SharedRequest[object])
        self._learning_later = PerLoop(LaterRequest)
        self.calls = PerLoop(partial(CallConnections, http)) if http.has_own_transport else None
        self.submitting = Submitting(http, nodes, self.pending, self.calls)

    async def aclose(self) -> None:
        """Closes all connections, feeds and sessions."""
        async with AsyncExitStack() as closing:  # The stack runs these in reverse order, even if one is canceled.
            if self.calls is not None:
                closing.push_async_callback(self.calls.close, CallConnections.close)
            closing.push_async_callback(self.http.aclose)
            closing.push_async_callback(self._learning_later.close, LaterRequest.close)
            await self.leader.close()

    def at(self, url: str) -> Self:
        """Returns a connection to the node at `url` alone, which shares the sockets of this one."""
        checked_urls = checked_urls_of([url])
        if self.http.tls is None and any(map(is_https, checked_urls)):
            named = ", ".join(checked_urls)
            raise ConfigError(
                f"{named}: this client was created without TLS; create a client with an https URL and its ca_file"
            )
        self.http.know(checked_urls)
        other = copy(self)
        other.nodes = Nodes(list(checked_urls), are_all=True)
        other.leader = LeaderPreference(self.http, other.nodes)
        other.pending = PendingCommands(self.http)
        other.submitting = Submitting(self.http, other.nodes, other.pending, self.calls)
        other.fetcher = Fetcher()
        return other

    async def get(self, path: str, parameters: Mapping[str, str] | None = None, *, wait_s: float = 0.0) -> Answer:
        """Sends a GET request to any node that answers. `wait_s` is the time that the request asks it to wait."""
        await self.learn_cluster()
        asked = dict(parameters or {})
        if not wait_s or not path.startswith("/v1/submissions/"):
            return await self.ask(path, asked, wait_s)
        # Watch the node during the wait: if it is cut off, it would report the commands as pending for ever. Another
        # node then gets the rest of the wait.
        clock = asyncio.get_running_loop().time
        deadline = clock() + wait_s
        try:
            async with watching(self.http, self.nodes, self.nodes.current):
                return await self.ask(path, asked, wait_s)
        except LostAnswerError:
            left_s = max(0.0, deadline - clock())
            return await self.ask(path, {**asked, "wait_s": f"{left_s:.3f}"}, left_s)

    async def submit(
        self,
        documents: Sequence[Mapping[str, object]],
        wait_s: float,
        mode: Mode = Mode.CALL,
        busy_s: float | None = None,
    ) -> list[Report]:
        """Runs a call with results of `documents` and `filled`, at a node that stays the client's until it ends."""
        await self.choose_node()
        settings = CallSettings(
            mode, len(documents), wait_s, self.timeout_s if busy_s is None else busy_s, self.timeout_s
        )
        with self.leader as reported:
            reports = await self.submitting.call(documents, settings)
            if mode is Mode.ONCE and not all(map(is_definite, reports)):
                self.leader.doubt()
            elif reports:
                reported(reports[-1])
            if mode is Mode.CALL and self.http.outcomes.orphans:
                await self.submitting.cancel_orphans(documents, reports, settings)
        return reports

    def documents(self, commands: Iterable[CommandLike]) -> list[Mapping[str, object]]:
        return [as_document(command, self.http.new_id) for command in checked_commands(commands)]

    @contextmanager
    def pipeline(self, window: int, batch: int | None, stall_timeout_s: float) -> Iterator[Pipeline]:
        size = batch_size(window, batch, self._max_batch)
        wait_s = seconds(stall_timeout_s=stall_timeout_s)
        if not wait_s >= 0:
            raise ValueError(f"stall_timeout_s: expected a number of seconds from 0 on; got {wait_s}")
        settings = CallSettings(Mode.PIPELINE, size, wait_s, wait_s, self.timeout_s)
        with self.submitting.planning(settings) as planner, self.leader as reported:
            yield Pipeline(self.submitting, planner, window, reported, self.own, self.filled, batch or USUAL_BATCH)

    async def needed_account(self, account: AccountLike = UNSET) -> str:
        name = await self.own.name(self.get) if account is UNSET else self.account(account)
        if name is None:
            raise TypeError('account: missing; give account="alice" to this call, or to the client or instance')
        return name

    def account(self, account: AccountLike) -> str | None:
        """Returns `account`, or else the client's. Needs no lookup: nodes limit a read to the key's accounts."""
        return account_field(account).get("account", self.own.given)

    async def cluster(self, *, seeks_leader: bool = True) -> Cluster:
        """Asks a node for the cluster's state, and learns the other nodes from it."""
        if not self.nodes.are_known:
            self.leader.begin_contact(seeks_leader=seeks_leader)
        answer = await self.ask("/v1/cluster", {})
        self.leader.heard_cluster(answer)
        self._membership.learn(self.http, self.nodes, answer)
        self.nodes.is_gateway = "shards" in (cluster := cast("Cluster", answer.document))
        self._max_batch = cluster.get("max_batch", USUAL_BATCH)
        return cluster

    async def signed(self, path: str, parameters: Mapping[str, str], voters: Voters) -> str:
        """Returns the note that a majority of `voters` has signed."""
        if not self.nodes.are_known:
            await self.learn_voters()
        collector = self.collector()
        try:
            return (await collector.signed(path, parameters, voters)).format()
        except NoQuorumError:
            # Make the next call fetch the voters' addresses again: the voters may have changed. Keep a node that has
            # answered while others did not, since it may be the only one that works.
            stays = self.nodes.current in collector.answering and not collector.answering.issuperset(self.nodes.round())
            self.nodes.move_on(self.nodes.current, to=self.nodes.current if stays else None)
            if (fetcher := self.fetcher_url()) is not None:
                self.nodes.stay_with(fetcher)
            raise

    def spread_if_crowded(self) -> None:
        """Shuffles the given URLs that have answered, if the current node has reported that it has many clients.

        Otherwise many clients with the same list would all use the first node, and all move at once when it fails.
        """
        if self.nodes.current in self.http.crowded:
            urls = [url for url in self.nodes.given if self.http.has_answered(url)]
            self.nodes.prefer(self._membership.shuffled(urls))

    def fetcher_url(self) -> str | None:
        """Returns the URL of the node that relays the signatures of unreachable voters, or None."""
        return self.fetcher.among(self.nodes.round())

    def collector(self) -> Collector:
        return Collector(self.http, self.nodes.round(), self.timeout_s, self.fetcher)

    def session(self, **options: Any) -> Session:
        streams = self.streams(wants_binary=self._encoding == "json" and binary.IS_COMPILED)
        options |= {"own": self.own, "learn_account": self._account_for_commands}
        return Session(streams, leader=self.leader, choose_node=self.choose_node, pending=self.pending, **options)

    def feed_streams(self, feed_urls: Sequence[str] = ()) -> FeedStreams:
        return FeedStreams(self.streams(), self.feed_pools, feed_urls)

    def streams(self, *, wants_binary: bool = False) -> Streams:
        return Streams(
            self.http,
            self.nodes,
            self._encoding,
            self._learn_for_stream,
            wants_binary=wants_binary,
            timeout_s=self.timeout_s,
        )

    async def read(self, path: str, read: ReadOptions, /, **parameters: str | None) -> Answer:
        """Sends a read with its options. After a move to the leader, it still sees the client's own writes."""
        fresh, asked = freshness(read), given(**parameters)
        await self.choose_node(for_commands=False)
        seen_index = None if fresh else self.leader.at_least  # Nodes refuse `at_least` with `consistency`.
        if not fresh and any(stream.is_displaced for stream in list(self.http.streams)):
            seen_index = self.nodes.log_index  # The read goes to another node than the commands.
        fresh |= given(at_least=number_text(seen_index))
        answer = await self.get(path, {**asked, **fresh}, wait_s=READ_WAIT_S if fresh else 0.0)
        self.leader.has_read(seen_index or 0)
        return answer

    async def ask(self, path: str, parameters: dict[str, str], wait_s: float = 0.0) -> Answer:
        """Sends a GET request to the nodes that are known so far."""
        return await read_anywhere(self.http, self.nodes, path, parameters, timeout_s=self.timeout_s, wait_s=wait_s)

    async def rehearse(self, path: str, body: bytes) -> Answer:
        """Asks any node what the commands in `body` would do. The answer is linearizable."""
        await self.choose_node()
        ask = partial(read_anywhere, self.http, self.nodes, timeout_s=self.timeout_s)
        return await ask(path, {"consistency": "linearizable"}, wait_s=DRY_RUN_WAIT_S, body=body)

    async def send_once(self, method: str, path: str, parameters: dict[str, str]) -> Any:
        """Sends a request that must not run twice, and returns the document of its answer."""
        await self.learn_cluster()
        timeout_s = self.timeout_s + READ_WAIT_S
        return document_of(await send_once(self.http, self.nodes, method, path, parameters, timeout_s=timeout_s))

    async def learn_voters(self) -> None:
        """Learns the addresses of the nodes. If one node refuses the key, the others may still take it."""
        url = self.nodes.current
        try:
            await self.cluster()
        except ProblemError as error:
            if error.status != 401 or len(self.nodes) == 1:
                raise
            self.nodes.move_on(url)

    async def filled(self, documents: Sequence[Mapping[str, object]]) -> Sequence[Mapping[str, object]]:
        """Returns the commands with the account filled in. It does not overtake earlier calls that look it up."""
        if self.own.must_wait(documents):
            with self.nodes.hurried():
                await self.own.learn_for(self.get, documents)
        return self.own.all_filled(documents)

    async def _account_for_commands(self) -> str | None:
        with self.nodes.hurried():
            return await self.own.name(self.get)

    async def choose_node(self, *, for_commands: bool = True) -> None:
        if not self.nodes.are_known:
            with self.nodes.hurried() if for_commands else nullcontext():
                await self.learn_cluster()
        await self.leader.follow()

    async def _learn_for_stream(self) -> None:
        """Fetches the list of nodes before the first WebSocket is opened.

        After a node has failed, it fetches the list again in the background. A random delay lets the other clients
        reconnect first.
        """
        if self.nodes.are_listed is None:
            await self.learn_cluster()
        elif not self.nodes.are_known:
            # Open streams stay at their node. A search for the leader would only cost each other node a handshake.
            learn = partial(self.learn_cluster, seeks_leader=False)
            self._learning_later.get().plan(random.SystemRandom().uniform(*LEARN_AGAIN_S), learn)

    async def learn_cluster(self, *, seeks_leader: bool = True) -> None:
        if not self.nodes.are_known:
            await self._learning.get().result(partial(self.cluster, seeks_leader=seeks_leader))

    def answering_urls(self, first: str | None = None) -> aclosing[AsyncGenerator[str]]:
        """Yields the URL of each node that is worth asking, inside `async with`."""
        return aclosing(answering_urls(self.http, self.nodes, first))


class Connected:
    """The base of the client's parts."""

    _connection: ClusterConnection

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Closes all connections, feeds and sessions."""
        await self._connection.aclose()

    @property
    def url(self) -> str:
        """The URL of the node that the client uses at the moment."""
        return str(self._connection.nodes.current)  # A plain str, which every encoder accepts.

    @property
    def urls(self) -> tuple[str, ...]:
        """The URLs of all known nodes, starting with the one in use."""
        return tuple(self._connection.nodes.round())

    def at(self, url: str) -> Self:
        """Returns a client for the node at `url` alone. It shares the connections of this client.

        Do not close the returned client, since that closes this one too.
        """
        other = copy(self)
        other._connection = self._connection.at(url)  # noqa: SLF001 (of this class)
        return other

    async def get(self, path: str, parameters: Mapping[str, str] | None = None, *, wait_s: float = 0.0) -> Answer:
        """Sends any GET request, such as "/v1/candles/ACME", and returns the first node's answer.

        `wait_s` is the time that the request itself asks the node to wait.
        """
        return await self._connection.get(path, parameters, wait_s=wait_s)


def connection_of(client: Connected) -> ClusterConnection:
    """Returns a client's connection, for raftbook's own code."""
    return client._connection  # noqa: SLF001 (of this module)
