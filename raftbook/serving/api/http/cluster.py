"""Endpoints about the node, its cluster and its API keys, and for a machine that joins the cluster."""

import asyncio
from typing import Any, Final

from msgspec.structs import asdict
from starlette.requests import Request

from raftbook.cluster.config.cluster import Config
from raftbook.cluster.maintenance.joining import Invitation, certificate_for, invitation
from raftbook.cluster.node.status import TRANSFER_WAIT_S
from raftbook.errors import CertificateError, ProblemError, TransferRefusedError
from raftbook.formats.json import command_to_json, documents, record_to_json
from raftbook.queries.sessions import session_counts
from raftbook.queries.venue import api_keys_of, feature_level_of, venue_limits_of
from raftbook.security.client_addresses import TrustedProxies
from raftbook.security.hmac_secrets import secret_of
from raftbook.serving.api.http import answers, problem_codes
from raftbook.serving.api.http.endpoint import Endpoint, Handlers, HttpAnswer, check_no_body, read_endpoint
from raftbook.serving.api.http.node_headers import DRAINING
from raftbook.serving.api.reading.query import (
    PATH_PARAMETERS,
    TRUE,
    Parameter,
    Query,
    flag_parameter,
    integer_parameter,
    settle_read,
)
from raftbook.serving.server.formats.headers import header_of
from raftbook.serving.server.formats.problems import draining_problem
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.http_callers import caller_of
from raftbook.serving.service.node import Node
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.vocabulary.types import Role

_TAG: Final = "Cluster"
TELLS_SECRET_NS: Final = 60_000_000_000
"""The time for which a new key's HMAC secret can be read. Only the administrator who creates the key needs it."""

_DIGEST_AT: Final = integer_parameter("digest_at", "Include the digest chain at this log index.")
_STATE_DIGEST: Final = flag_parameter("state_digest", "Include the digest of the whole state. Computing it takes time.")
_WITHOUT_LEADER: Final = flag_parameter(
    "noleader", "Count the node as ready even if there is no leader to catch up with."
)
_SUCCESSOR: Final = PATH_PARAMETERS["node_id"]._replace(
    required=False, description="The next leader. By default, the voter with the most of the log."
)
_REQUEST: Final = Parameter(
    "request",
    {"type": "string", "maxLength": 4096},
    "A PKCS #10 request in PEM format, for a P-256 key.",
    required=True,
)
_HOSTS: Final = Parameter(
    "hosts",
    {"type": "string", "maxLength": 2048},
    "Further names and IP addresses for the certificate, separated by commas. "
    "They need an admin key. A name needs a dot.",
)


class ClusterHandlers(Handlers):
    """Handlers for requests about the node itself. So they use the node directly, and not only its service."""

    def __init__(self, service: NodeExchangeService, node_service: Node) -> None:
        super().__init__(service)
        self._node_service = node_service
        self._proxies = TrustedProxies(node_service.config.security.trusted_proxies)

    @read_endpoint("/v1/cluster", documents.Cluster, tag=_TAG, is_for_joining=True)
    async def cluster(self, request: Request, query: Query) -> HttpAnswer:
        """The nodes of the cluster as this node sees them, the leader, and whether a majority answers.

        `lag` is how many committed entries a node still has to apply. If a node does not answer, its figures are the
        last ones known, and its `role` is null. Each `digest` is null unless the key is for all accounts.
        """
        log_index = await settle_read(self._service, query)
        return HttpAnswer(cluster_document(self._node_service, sees_all=caller_of(request.scope).sees_all), log_index)

    @Endpoint("GET", "/v1/cluster/configured-limits", (list[answers.ConfiguredLimits],), _TAG, role=Role.ADMIN)
    async def configured_limits(self, _: Request, __: Query) -> HttpAnswer:
        """The account limits in this node's configuration: for single accounts, and last for the whole venue.

        The venue's limits include their defaults. Other limits may be in force, since commands can change them.
        `raftbook cluster upgrade` applies the configured limits that were never set.
        """
        commands = map(command_to_json, self._node_service.config.founding_limits)
        return HttpAnswer([{name: value for name, value in one.items() if name != "op"} for one in commands], None)

    @Endpoint(
        "POST",
        "/v1/cluster/leader",
        (answers.Leader,),
        _TAG,
        query=(_SUCCESSOR,),
        problems=(problem_codes.READING, problem_codes.TRANSFERRING),
        role=Role.ADMIN,
    )
    async def transfer_leader(self, request: Request, query: Query) -> HttpAnswer:
        """Makes another voter the leader, and answers when it leads. Any node takes this request.

        If `node_id` already leads, nothing changes. After `outcome_unknown`, GET /v1/cluster shows the leader.
        """
        await check_no_body(request)
        self._service.check_not_draining()
        successor = query["node_id"]
        if successor is not None and successor == self._node_service.status().leader:
            # Confirm the leader first, since this node may have missed an election.
            await self._service.catch_up(0, is_linearizable=True, wait_s=TRANSFER_WAIT_S)
            if successor == self._node_service.status().leader:
                return HttpAnswer({"leader": successor}, None)
        caller_of(request.scope).check_current()  # The key may have been revoked meanwhile.
        try:
            return HttpAnswer({"leader": await self._node_service.transfer_leader(successor)}, None)
        except TransferRefusedError as error:
            raise ProblemError(409, error.code, str(error)) from error

    @read_endpoint("/v1/node", answers.Node, query=(_DIGEST_AT, _STATE_DIGEST), tag=_TAG)
    async def node(self, request: Request, query: Query) -> HttpAnswer:
        """The status of this node.

        You can also ask for digests, by which nodes are compared. `digest_at=INDEX` adds the chain digest at that log
        index. It is null if the node no longer has it, or has not applied that entry yet. `state_digest=true` adds a
        digest of the whole state and its log index. The larger the state, the longer this takes.

        Digests need a key for all accounts. With another key, `digest` is null, and asking for one is `forbidden`.
        """
        caller, digest_at = caller_of(request.scope), query["digest_at"]
        if digest_at is not None or query["state_digest"] in TRUE:
            caller.check_sees_digests()
        log_index = await settle_read(self._service, query)
        state = self._node_service.state
        document = self._node_service.status()._asdict()
        document |= {"cluster_id": self._node_service.cluster_id, **_conflicts(self._node_service)}
        if not caller.sees_all:
            document["digest"] = None
        if digest_at is not None:
            document["digest_at"] = {"index": digest_at, "digest": state.digest_at(digest_at)}
        if query["state_digest"] in TRUE:
            index, digest = await self._node_service.state_digest()
            document["state_digest"] = {"index": index, "digest": digest}
        return HttpAnswer(document, log_index)

    @Endpoint("GET", "/v1/key", (documents.ApiKey,), "API keys", problems=(problem_codes.NO_KEYS,))
    async def own_key(self, request: Request, _: Query) -> HttpAnswer:
        """The key of this request: its role and its accounts."""
        record = caller_of(request.scope).record
        if record is None:
            raise ProblemError(400, "no_keys", "no keys are required here, so a request has none")
        return HttpAnswer(record_to_json(record), None)

    @read_endpoint("/v1/keys", list[documents.ApiKey], role=Role.ADMIN, tag="API keys")
    async def list_keys(self, request: Request, query: Query) -> HttpAnswer:
        """All keys, including revoked ones, in the order in which they were created.

        `requests_last_minute` counts a key's requests at this node as the rate limit does, but also without a limit,
        and also refused ones. An HTTP request is not counted if it is refused before its key is verified.
        """
        log_index = await settle_read(self._service, query)
        keys, counts = list(api_keys_of(self._reads.state).values()), caller_of(request.scope).rules.recent.by_key()
        listed = Items(keys, lambda key: {**record_to_json(key), "requests_last_minute": counts[key.key_id]})
        return HttpAnswer(listed, log_index)

    @read_endpoint(
        "/v1/keys/{key_id}/hmac-secret",
        answers.HmacSecret,
        problems=problem_codes.HMAC_SECRET,
        role=Role.ADMIN,
        tag="API keys",
    )
    async def hmac_secret(self, _: Request, query: Query) -> HttpAnswer:
        """Returns the secret with which clients of Binance's API sign their requests for a new key.

        A node returns the secret only in the first minute after the key was created, so ask at once.
        """
        log_index = await settle_read(self._service, query)
        master = self._service.hmac_master
        record = api_keys_of(self._reads.state).get(query["key_id"])
        if master is None:
            reason = "this node has no hmac_master_file in [security]"
        elif record is None or self._node_service.log_time_now - record.created_at > TELLS_SECRET_NS:
            reason = "it is told in the first minute after the key was created; create another key"
        else:
            return HttpAnswer({"hmac_secret": secret_of(master, record)}, log_index)
        raise ProblemError(409, "no_hmac_secret", reason)

    @Endpoint("GET", "/healthz", (answers.Alive,), _TAG, problems=(problem_codes.PROXY_CHECK,), role=None)
    async def alive(self, request: Request, _: Query) -> HttpAnswer:
        """Succeeds if the process answers. Only a check with the header `Raftbook-Draining: 404` can get a 404."""
        self._hear_proxy(request)
        return HttpAnswer({"status": "alive"}, None)

    def _hear_proxy(self, request: Request) -> None:
        """Records a proxy's health check, and raises 404 for it while the node shuts down.

        HAProxy drains the node on a 404. On any other failure it would close all its connections to the node.
        """
        is_check = header_of(request.scope, DRAINING) == "404" and "X-Forwarded-For" not in request.headers
        if is_check and self._proxies.may_check(request.client.host if request.client else ""):
            self._service.proxy_checked_at = asyncio.get_running_loop().time()
            if self._service.is_leaving:
                raise ProblemError(404, "draining", draining_problem().detail)

    @Endpoint(
        "GET",
        "/readyz",
        (answers.Ready,),
        _TAG,
        query=(_WITHOUT_LEADER,),
        problems=(problem_codes.PROXY_CHECK, {503: ("draining", "no_quorum", "not_caught_up")}),
        role=None,
    )
    async def ready(self, request: Request, query: Query) -> HttpAnswer:
        """Succeeds if the node has caught up with the leader; with `?noleader`, also if there is no leader."""
        node_service = self._node_service
        self._hear_proxy(request)
        self._service.check_not_draining()
        if self._service.is_leaving:
            raise draining_problem()
        leader = node_service.status().leader
        if node_service.ready or (leader is None and query["noleader"] in TRUE):
            return HttpAnswer({"status": "ready", "leader": leader}, None)
        code, detail = "not_caught_up", "the node is catching up with the leader; use another node, or try again soon"
        if leader is None:
            code = "no_quorum"
            detail = (
                "the node knows of no leader, so it cannot execute commands; check that a majority of the nodes is "
                "running"
            )
        elif node_service.storage_full:
            detail = "the disk of the node is full, so it gets no entries; use another node, and free some space"
        raise ProblemError(503, code, detail, retry_after_s=1.0)

    # The endpoints that `raftbook node join` uses.

    @read_endpoint("/v1/cluster/invitation", Invitation, tag=_TAG, role=Role.ADMIN, is_for_joining=True)
    async def invitation(self, _: Request, query: Query) -> HttpAnswer:
        """What a machine needs to join the cluster: a free id, a configuration and the CA's certificate."""
        log_index = await settle_read(self._service, query)
        return HttpAnswer(asdict(invitation(self._node_service.config, self._node_service.cluster.nodes)), log_index)

    @read_endpoint(
        "/v1/cluster/nodes/{node_id}/certificate",
        answers.Certificate,
        query=(_REQUEST, _HOSTS),
        tag=_TAG,
        problems=problem_codes.CERTIFYING,
        role=Role.ADMIN,
        is_for_joining=True,
    )
    async def certificate(self, request: Request, query: Query) -> HttpAnswer:
        """Signs a TLS certificate for a node that belongs to the cluster, for the key in `request`.

        Only a node with `ca_key_file` in its configuration can do so.
        """
        log_index = await settle_read(self._service, query)
        hosts = query["hosts"].split(",") if "hosts" in query else []
        if hosts:
            # Only an admin key may choose the certificate's host names. A join token may not.
            caller_of(request.scope).check_role(Role.ADMIN)
        config, nodes = self._node_service.config, self._node_service.cluster.nodes
        node_id = request.path_params["node_id"]
        if not config.security.ca_key_file:
            detail = "this node does not have the CA's key; ask a node with ca_key_file in its configuration"
            raise ProblemError(409, "no_ca_key", detail)
        node = next((node for node in nodes.members if node.node_id == node_id), None)
        if node is None:
            detail = f"there is no node {node_id} in the cluster; add it with `raftbook cluster add-node`"
            raise ProblemError(404, "unknown_node", detail)
        caller_of(request.scope).check_certificate(node)
        try:
            certificate = certificate_for(config, nodes, node_id, query["request"], hosts)
        except CertificateError as error:
            raise ProblemError(400, "certificate_invalid", str(error)) from error
        return HttpAnswer({"certificate": certificate}, log_index)


def cluster_document(node_service: Node, *, sees_all: bool) -> dict[str, Any]:
    """Builds the answer to GET /v1/cluster."""
    peers = node_service.cluster.statuses()
    committed = max((peer.commit_index for peer in peers if peer.commit_index is not None), default=0)
    nodes = [
        {
            **peer._asdict(),
            **({} if peer.reachable else {"role": None}),
            **({} if sees_all else {"digest": None}),
            "lag": None if peer.applied_index is None else max(0, committed - peer.applied_index),
        }
        for peer in peers
    ]
    count, connected, with_lost_reports = session_counts(node_service.state)
    sessions = {"count": count, "connected": connected, "with_lost_reports": with_lost_reports}
    limits = venue_limits_of(node_service.state)
    return {
        "name": node_service.config.cluster.name,
        "id": node_service.cluster_id,
        "leader": node_service.status().leader,
        "quorum": node_service.cluster.reaches_majority,
        "feature_level": feature_level_of(node_service.state),
        "account_limits": {"max_open_orders": limits.max_open_orders, "allowance": limits.allowance},
        "max_batch": _max_batch(node_service.config),
        "voters": node_service.cluster.voters,
        **({"next_vote": node_service.cluster.next_vote} if node_service.cluster.next_vote else {}),
        **_conflicts(node_service),
        **({"fix_sessions": sessions} if count or node_service.config.fix.enabled else {}),
        **({} if sees_all else {"digests_hidden": True}),
        "nodes": nodes,
    }


def _max_batch(config: Config) -> int:
    limits, rates = config.limits, filter(None, (config.key_requests_per_s, config.address_requests_per_s))
    by_rates = [max(250, rate) for rate in rates]  # A rate limit refuses no batch; it only delays the next one.
    return min(limits.max_commands_per_request, limits.max_body_bytes // 1024, *by_rates)


def _conflicts(node_service: Node) -> dict[str, object]:
    return {
        "kept_out": dict(node_service.cluster.kept_out),
        "different_settings": dict(node_service.cluster.different_settings),
    }
