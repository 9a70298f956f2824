"""Reads a caller's credentials, which are a token or a signature. The service's `Keys` verify them."""

from collections.abc import Mapping
from typing import Any

from starlette.requests import Request
from starlette.types import Scope

from raftbook.security.authentication import SignedClaim, claim_of, token_of
from raftbook.security.signing import STREAM_TARGET
from raftbook.serving.server.formats.bodies import read_body
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.service.keys import Keys
from raftbook.vocabulary.records import KeyRecord


async def key_in_headers(keys: Keys, request: Request, max_body_bytes: int) -> KeyRecord | None:
    """Returns the verified key of a request or a handshake, or None if it has no credentials.

    The body is read only if the headers are valid.
    """
    token = token_of(request.headers, keys.bearer_advice)
    if token is not None:
        return keys.of_token(token)
    claim = claim_of(request.headers)
    if claim is None:
        return None
    verify = keys.of_claim(claim)
    body = await read_body(request.scope, request.receive, max_body_bytes)
    return verify(request.method, _target_of(request.scope), body)


def key_in_fields(keys: Keys, fields: Mapping[str, Any]) -> KeyRecord:
    """Returns the verified key from the fields of the stream's `authenticate` request."""
    claim, token = [fields[name] for name in SignedClaim._fields], fields["token"]
    if token is not None and not any(claim):
        return keys.of_token(token)
    if token is not None or None in claim:
        malformed("token", "send a read key as token, or else key_id, timestamp, nonce and signature")
    return keys.of_claim(SignedClaim(*claim))("GET", STREAM_TARGET, b"")


def _target_of(scope: Scope) -> str:
    """Returns the request's path and query exactly as the client sent them, because the signature covers them."""
    raw_path: bytes = scope.get("raw_path") or scope["path"].encode()
    query: bytes = scope["query_string"]
    return (raw_path + b"?" + query if query else raw_path).decode("latin-1")
