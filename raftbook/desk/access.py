"""Access control: counts every request, and checks that its key has the role that the route needs.

    request ──▶ address may ask? ──▶ route ──▶ whose is it? ──▶ key may ask? ──▶ role? ──▶ handler: which accounts?

Only the node that receives a request checks it. Commands in the log are not checked again. A key is looked up in the
replicated state each time: it is valid as soon as this node has applied its creation, and refused as soon as it has
applied its revocation.
"""

from __future__ import annotations

import time
import weakref
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, Final, Protocol

from starlette.datastructures import Headers
from starlette.requests import Request
from starlette.routing import Route
from starlette.types import ASGIApp, Receive, Scope, Send
from starlette.websockets import WebSocket

from raftbook.desk.caller import Caller, JoiningCaller
from raftbook.doors.v1.http.endpoint import EndpointRoute
from raftbook.doors.v1.reading.body import read_body
from raftbook.doors.v1.reading.query import malformed
from raftbook.engine.state.state import ApiKeys
from raftbook.errors import ProblemError
from raftbook.json_format import Json
from raftbook.node.service import NodeService
from raftbook.security.authentication import Authenticator, SignedClaim, claim_of, token_of, unauthenticated
from raftbook.security.client_addresses import source_of
from raftbook.security.hmac_secrets import read_master
from raftbook.security.join_tokens import PREFIX as JOIN_PREFIX
from raftbook.security.rate_limits import RateLimiter
from raftbook.security.signing import STREAM_TARGET
from raftbook.vocabulary.commands import Command
from raftbook.vocabulary.records import KeyRecord
from raftbook.vocabulary.types import Role

OPEN_PATHS: Final = ("/", "/assets/{name:path}", "/docs", "/docs/{name:path}", "/v1/stream")
"""Routes without a declaration that need no key: the page, the documentation, and the stream's answer to plain HTTP."""


class KeyHolder(Protocol):
    """Something that goes on without further requests, such as a subscriber."""

    def end_if_revoked(self) -> None:
        """Stop if the key is no longer valid. Called when keys have changed."""


class AccessControl:
    """The access control of one node. Use it only on the node's event loop."""

    def __init__(self, service: NodeService) -> None:
        config = service.config
        self._service = service
        self.keys_required = config.security.require_keys
        master_file = config.security.hmac_master_file
        self.hmac_master = None if master_file is None else read_master(Path(master_file))
        self._max_body_bytes = config.limits.max_body_bytes
        self.authenticator = Authenticator(service.origin, self._key_of)
        self.of_addresses = RequestLimit("address", config.address_requests_per_s)
        self.of_keys = RequestLimit("key", config.key_requests_per_s)
        self._holders: weakref.WeakSet[KeyHolder] = weakref.WeakSet()
        self._known: tuple[ApiKeys, int] | None = None
        if self.keys_required:
            service.listen_to_feed(self._tell_holders)

    @property
    def _keys(self) -> ApiKeys:
        """The current keys. Looked up each time, because a snapshot may replace the object."""
        return self._service.state.exchange.api_keys

    def _key_of(self, key_id: str) -> KeyRecord | None:
        return self._keys.records.get(key_id)

    def count(self, scope: Scope) -> None:
        """Counts a request or a handshake for its address. Raises a 429 problem if the address is over its limit."""
        self.of_addresses.take(address_of(scope))

    def guard(self, routes: Iterable[Route]) -> None:
        """Adds the checks to each route. Raises AssertionError if a route does not declare who may use it."""
        for route in routes:
            role, is_for_joining = None, False
            if isinstance(route, EndpointRoute):
                role, is_for_joining = route.declared.role, route.declared.is_for_joining
            else:
                assert route.path in OPEN_PATHS, f"{route.path}: say who may use it, with @Endpoint(…, role=…)"
            route.app = self._guarded(route.app, role, is_for_joining=is_for_joining)

    def _guarded(self, app: ASGIApp, role: Role | None, *, is_for_joining: bool) -> ASGIApp:
        async def guarded(scope: Scope, receive: Receive, send: Send) -> None:
            needs_key = self.keys_required and role is not None
            caller: Caller | None = self._joining_caller(scope) if needs_key and is_for_joining else None
            if caller is None:
                record = await self._authenticate(Request(scope, receive)) if needs_key else None
                caller = self.caller(record, address_of(scope))
                if role is not None:
                    caller.check_role(role)
            caller.keep_in(scope)
            await app(scope, receive, send)

        return guarded

    def _joining_caller(self, scope: Scope) -> JoiningCaller | None:
        """The caller, if the request has a join token."""
        token = token_of(Headers(scope=scope))
        if token is None or not token.startswith(JOIN_PREFIX):
            return None
        cluster = self._service.config.cluster.name
        invitation = self.authenticator.check_join_token(token, cluster, time.time_ns()).invitation

        def check_current() -> None:
            if self._service.state.exchange.is_spent(invitation):
                raise unauthenticated(
                    "this token has added a node that was removed, and it works only once; create another one with "
                    "`raftbook cluster token`",
                    "key_revoked",
                )

        check_current()
        return JoiningCaller(
            invitation, lambda count: self.of_addresses.charge(address_of(scope), count), check_current
        )

    def caller(self, record: KeyRecord | None, address: str) -> Caller:
        """The caller of the current request. Counts the request for its key."""
        if record is None:
            return Caller(None, lambda count: self.of_addresses.charge(address, count))
        self.of_keys.take(record.key_id)

        def count_requests(count: int) -> None:
            self.of_addresses.charge(address, count)
            self.of_keys.charge(record.key_id, count)

        return Caller(record, count_requests, lambda: self.authenticator.current(record))

    async def _authenticate(self, request: Request) -> KeyRecord:
        """The key of the request. Raises a 401 problem. Reads the body only if the headers are valid."""
        token = token_of(request.headers)
        if token is not None:
            return self.authenticator.check_token(token)
        claim = claim_of(request.headers)
        if claim is None:
            raise unauthenticated(
                "this node requires an API key: send a read key as `Authorization: Bearer rb_read_…`, or sign the "
                "request with a trade or admin key (on the command line, set RAFTBOOK_API_KEY or use `--api-key "
                "@FILE`)",
            )
        now = time.time_ns()
        record = self.authenticator.check_claim(claim, now)
        body = await read_body(request, self._max_body_bytes)
        self.authenticator.check_signature(
            claim, record, method=request.method, target=target_of(request.scope), body=body, now=now
        )
        # Check again: the key may have been revoked while the body arrived.
        return self.authenticator.current(record)

    def watch(self, holder: KeyHolder) -> None:
        """Tells `holder` when keys change. Does not keep it in memory."""
        self._holders.add(holder)

    def _tell_holders(self) -> None:
        """Called at the end of each turn of the event loop in which entries were applied."""
        known = (self._keys, self._keys.changes)
        if known == self._known:
            return
        self._known = known
        for holder in list(self._holders):
            holder.end_if_revoked()


class StreamAccess:
    """What a connection to the stream may do. If a check raises ProblemError (401, 403, 429), nothing is done.

    The key is looked up for every request. Subscriptions go on without requests, so the connection sets `end`, which is
    called with a reason when the key is revoked.
    """

    def __init__(self, control: AccessControl, websocket: WebSocket) -> None:
        """Takes the key in the headers of the handshake, if there is one. A 401 problem refuses the handshake."""
        self._control = control
        self._address = address_of(websocket.scope)
        self.reader = Caller(None)
        """The caller for whom answers are written."""
        self.end: Callable[[str], None] | None = None
        if control.keys_required:
            token, claim = token_of(websocket.headers), claim_of(websocket.headers)
            if token is not None:
                self.reader.record = control.authenticator.check_token(token)
            elif claim is not None:
                self.reader.record = self._signed(claim, target_of(websocket.scope))
        control.watch(self)

    @property
    def is_authenticated(self) -> bool:
        """False if a key is required and the client has not sent one yet."""
        return self.reader.record is not None or not self._control.keys_required

    def authenticate(self, fields: Mapping[str, Any]) -> Json:
        """Takes the key in the fields of the op `authenticate`. Returns its key_id, role and accounts."""
        claim, token = [fields[name] for name in SignedClaim._fields], fields["token"]
        if token is not None and not any(claim):
            record = self._control.authenticator.check_token(token)
        elif token is None and None not in claim:
            record = self._signed(SignedClaim(*claim), STREAM_TARGET)
        else:
            malformed("token", "send a read key as token, or else key_id, timestamp, nonce and signature")
        self.reader.record = record
        return {"key_id": record.key_id, "role": record.role.label, "accounts": list(record.accounts)}

    def _signed(self, claim: SignedClaim, target: str) -> KeyRecord:
        now = time.time_ns()
        record = self._control.authenticator.check_claim(claim, now)
        self._control.authenticator.check_signature(claim, record, method="GET", target=target, body=b"", now=now)
        return record

    def check_read(self, account: str | None) -> None:
        """Checks that it may subscribe to the orders of `account`, or to market data if that is None."""
        self._count_request()
        self.reader.check_role(Role.READ)
        if account is not None:
            self.reader.check_account(account)

    @property
    def is_unrestricted(self) -> bool:
        """Whether `check_submit` passes everything: there is no key, and no limit for addresses."""
        return self.reader.record is None and not self._control.of_addresses.is_set

    def check_submit(self, command: Command) -> None:
        self._count_request()
        self.reader.check_command(command)

    def check_current(self) -> None:
        if self.reader.record is not None:
            self.reader.record = self._control.authenticator.current(self.reader.record)

    def _count_request(self) -> None:
        """Also checks that the key is still valid."""
        self._control.of_addresses.take(self._address)
        if self.reader.record is not None:
            self.check_current()
            self._control.of_keys.take(self.reader.record.key_id)

    def end_if_revoked(self) -> None:
        """Ends the connection if its key is no longer valid. Called when keys have changed."""
        if self.reader.record is None or self.end is None:
            return
        try:
            self._control.authenticator.current(self.reader.record)
        except ProblemError as problem:
            self.end(problem.detail)


def target_of(scope: Scope) -> str:
    """path?query exactly as the client sent it, because the signature covers it."""
    raw_path: bytes = scope.get("raw_path") or scope["path"].encode()
    query: bytes = scope["query_string"]
    return (raw_path + b"?" + query if query else raw_path).decode("latin-1")


def address_of(scope: Scope) -> str:
    """The address for which a request is counted. For IPv6 it is the network of the site."""
    client = scope.get("client")
    return "unknown" if client is None else source_of(client[0])


class RequestLimit:
    """How many requests a second each client of this `kind` (address, key) may send. 0 means no limit."""

    def __init__(self, kind: str, requests_per_s: int) -> None:
        self._kind = kind
        self._limiter = RateLimiter(requests_per_s)

    @property
    def is_set(self) -> bool:
        return bool(self._limiter.rate_per_s)

    def take(self, name: str) -> None:
        """Counts one request of `name`. Raises a 429 problem if it is over its limit."""
        if not self._limiter.rate_per_s:
            return
        wait_s = self._limiter.take(name, time.monotonic())
        if wait_s > 0:
            raise ProblemError(
                429,
                "rate_limited",
                f"{self._kind} {name} sent more than {self._limiter.rate_per_s} requests in a second; nothing was "
                "taken. Wait a moment and try again, send several commands in one request (POST /v1/commands), or ask "
                "the operator to raise the limit in [limits]",
                retry_after_s=wait_s,
            )

    def charge(self, name: str, count: int) -> None:
        """Counts `count` requests of `name`, even beyond the limit."""
        self._limiter.charge(name, time.monotonic(), count)
