"""Sends a gateway's commands to their shards, and joins the reports.

The gateway is a client of each shard's cluster. The client fails over to other nodes and resends unanswered commands,
so a failover only delays answers.
"""

import asyncio
import re
from collections.abc import Mapping, Sequence
from typing import Any, Final, cast

import httpx2

from raftbook.client import RaftbookClient
from raftbook.client.connection import connection_of
from raftbook.client.transport.authentication import steady_ns
from raftbook.client.values.arguments import path_of_order
from raftbook.errors import InvalidCommandError, OutcomeUnknownError, ProblemError, RaftbookError
from raftbook.extras.shards.shard_map import Element, OrderName, Routed, Shard, ShardMap, join, split
from raftbook.formats.json import Json
from raftbook.security.signing import CLUSTER_HEADER
from raftbook.serving.forwarding.upstream import TIMEOUT_S, Upstream, lost_answer
from raftbook.serving.server.formats.problems import problem_of, stamp_refused
from raftbook.vocabulary.stamps import Stamp

_OTHER_NAME: Final = re.compile(r"belongs to cluster (\S+), and the request is for cluster (\S+);")
"""Matches a node's refusal of a request for a cluster with another name."""


class ShardUpstream(Upstream):
    """The client of one shard."""

    @classmethod
    def of_shard(
        cls, shard: Shard, *, api_key: str | None = None, transport: httpx2.AsyncBaseTransport | None = None
    ) -> ShardUpstream:
        settings: dict[str, Any] = {"api_key": api_key, "ca_file": shard.ca_file, "transport": transport}
        # All traders share this client. With `keep_order`, one trader's lost command would delay all the others.
        client = RaftbookClient(shard.nodes, timeout_s=TIMEOUT_S, prefer_leader=False, keep_order=False, **settings)
        connection_of(client).http.pin_cluster({CLUSTER_HEADER: shard.cluster or shard.name})
        return cls(shard.name, client)

    def problem(self, error: RaftbookError) -> ProblemError:
        return problem_from(self.name, error)

    async def symbol_of(self, order: OrderName) -> str | None:
        """Asks this shard for the order. Returns its symbol, or None if it has no such order. Raises ProblemError."""
        parameters = {"at_least": str(self.told_index)}
        if isinstance(order.name, str):
            path = path_of_order(str(order.account), order.name)
        else:
            path = f"/v1/orders/{order.name}"
            if order.account is not None:
                parameters["account"] = order.account
        try:
            answer = await self.read(path, parameters, wait_s=TIMEOUT_S)
        except ProblemError as problem:
            if problem.code == "unknown_order":
                return None
            raise
        return str(cast("Json", answer.document)["symbol"])


class Shards:
    """Submits commands to the shards. `upstreams` has the client of each shard in `map`, by name."""

    def __init__(self, shard_map: ShardMap, upstreams: Mapping[str, ShardUpstream]) -> None:
        self.map = shard_map
        self.upstreams = upstreams

    async def submit(
        self, commands: Sequence[Mapping[str, object] | InvalidCommandError], wait_s: float, stamp: Stamp | None = None
    ) -> list[Json]:
        """Submits the commands, and returns their reports in order. A command that cannot be routed is rejected."""
        if stamp is not None:
            raise stamp_refused()  # A stamp numbers a sender's commands, and each shard would see gaps in the numbers.
        came_ns = steady_ns()
        elements: list[Element] = []
        new_orders: dict[OrderName, str] = {}
        for fields in commands:
            try:
                if isinstance(fields, InvalidCommandError):
                    raise fields
                element = await self.placed(self.map.route(fields), new_orders)
                new_orders |= dict.fromkeys(element.new_orders, element.shards[0])
                elements.append(element)
            except (InvalidCommandError, ProblemError) as error:
                elements.append(error)
        return await self._reports(elements, wait_s, came_ns)

    async def submit_one(self, fields: Mapping[str, object], wait_s: float) -> Json:
        """Submits one command, and returns its report. Raises InvalidCommandError or ProblemError if unroutable."""
        came_ns = steady_ns()
        (report,) = await self._reports([await self.placed(self.map.route(fields), {})], wait_s, came_ns)
        return report

    async def placed(self, routed: Routed, new_orders: Mapping[OrderName, str]) -> Routed:
        """Returns the command with its shard filled in. `new_orders` has the shards of orders still in flight."""
        if routed.shards:
            return routed
        assert routed.order is not None, "a command that names neither a shard nor an order goes nowhere"
        shard = new_orders.get(routed.order) or await self.shard_with(routed.order)
        return routed._replace(shards=(shard,))

    async def shard_with(self, order: OrderName) -> str:
        """Asks all shards which one has the order. Raises a ProblemError: 404 if none has it, 409 if several do."""
        symbols = await asyncio.gather(*(upstream.symbol_of(order) for upstream in self.upstreams.values()))
        having = {shard: symbol for shard, symbol in zip(self.upstreams, symbols, strict=True) if symbol is not None}
        if len(having) > 1:
            detail = f"{' and '.join(having)} each have an {order}; add `symbol`: {' or '.join(having.values())}"
            raise ProblemError(409, "ambiguous_order", detail, members={"shards": list(having)})
        if not having:
            detail = f"no shard has an {order}; GET /v1/orders lists the open orders"
            raise ProblemError(404, "unknown_order", detail, members={"near": []})
        return next(iter(having))

    async def _reports(self, elements: Sequence[Element], wait_s: float, came_ns: int) -> list[Json]:
        """Sends the commands to their shards, and merges the reports. An unknown outcome raises a ProblemError."""
        documents = split(elements)
        submitting = (self.upstreams[shard].send(given, wait_s, came_ns) for shard, given in documents.items())
        outcomes = await asyncio.gather(*submitting)
        try:
            return join(elements, dict(zip(documents, outcomes, strict=True)))
        except OutcomeUnknownError as error:
            raise problem_from("gateway", error) from error


def problem_from(shard: str, error: RaftbookError) -> ProblemError:
    """Converts an error or timeout from a shard into the ProblemError for our client, with an added `shard` field."""
    if isinstance(error, OutcomeUnknownError):
        return lost_answer(shard, error, shard=shard)
    problem = problem_of(error)
    status, code, detail = problem.status, problem.code, problem.detail
    if status == 401:
        status, code = 503, "gateway_not_let_in"
        detail = (
            f"{shard} refuses the key of the gateway ({detail}); start the gateway with "
            "RAFTBOOK_API_KEY set to a key that all shards accept"
        )
    if code == "wrong_cluster" and (names := _OTHER_NAME.search(detail)):
        detail = (
            f"the nodes of {shard} belong to the cluster {names[1]}, and the map expects {names[2]}; nothing was done. "
            f'If {names[1]} is this shard, add the line `cluster = "{names[1]}"` to its [[shards]] table, and send '
            "SIGHUP to the gateway. Otherwise correct its `nodes`, or stop the other cluster"
        )
    elif code == "wrong_cluster":
        detail = (
            f"{shard} is not the cluster that the gateway has used so far ({detail}); if that is intended, restart the "
            "gateway and its clients"
        )
    if code == "unreachable":
        code, detail = "shard_unreachable", f"no node of {shard} answers ({detail}); try again when one is running"
    return ProblemError(
        status, code, detail, members={**problem.members, "shard": shard}, retry_after_s=problem.retry_after_s
    )
