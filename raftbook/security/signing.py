"""API keys as text, and signed requests. Clients and nodes both use this.

An API key is one string, `rb_<role>_<key_id>_<secret>`; the secret is 32 random bytes as base64url without padding.
It is the seed of an Ed25519 key pair (RFC 8032). A node keeps only the public key.

- A `read` key is a bearer token: it is sent whole (`Authorization: Bearer rb_read_…`), over TLS or loopback.
- A `trade` or `admin` key never leaves its owner. It signs each request, which then has the four headers of
  `signed_headers`. The signed text names the node, so nobody can send the request again to another node. It also has a
  time and a nonce, by which this node recognises a copy.

The signed text has a newline between the lines and none at the end. `target` is path?query as it is sent:

    raftbook-v1
    {node_id}
    {METHOD}
    {target}
    {timestamp, nanoseconds since the epoch}
    {nonce}
    {SHA-256 of the body, in hexadecimal}

Pure: the caller passes the time and the nonce. A key, a signature and a nonce each have exactly one valid form. Only a
key may have white space around it.
"""

import json
import re
from base64 import b64decode, urlsafe_b64encode
from contextlib import suppress
from hashlib import sha256
from typing import Final, NamedTuple
from urllib.parse import parse_qsl

lazy from cryptography.exceptions import InvalidSignature
lazy from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
lazy from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from raftbook.errors import InvalidKeyError
from raftbook.vocabulary.types import KEY_ID_PATTERN, Role

KEY_HEADER: Final = "Raftbook-Key"
TIMESTAMP_HEADER: Final = "Raftbook-Timestamp"
NONCE_HEADER: Final = "Raftbook-Nonce"
SIGNATURE_HEADER: Final = "Raftbook-Signature"
CLUSTER_HEADER: Final = "Raftbook-Cluster"
"""The cluster's name, percent-encoded. A client repeats it, so that any other cluster refuses the request."""
CLUSTER_ID_HEADER: Final = "Raftbook-Cluster-Id"
"""The id of the cluster, if the node knows one. A client repeats it, so that any other cluster refuses the request."""
NODE_HEADER: Final = "Raftbook-Node"
"""The header, in every answer, that identifies the node as `id.suffix`. The client signs it in its next request."""
STAMPS_HEADER: Final = "Raftbook-Stamps"
"""Every answer of a server that takes stamped commands has this header, with the value 1."""
CROWDED_HEADER: Final = "Raftbook-Crowded"
"""A node with many WebSockets adds this header to its answers, with the value 1."""
MEMBERS_HEADER: Final = "Raftbook-Members"
"""A checksum of the API addresses that a node lists. When it changes, a client asks for them again."""
LOG_TIME_HEADER: Final = "Raftbook-Log-Time"
"""The header with the log time in nanoseconds, for clients whose own clock may be wrong."""

STREAM_TARGET: Final = "/v1/stream"
"""The target of an `authenticate` message on a WebSocket, which is signed like a GET without a body."""

SECRET_BYTES: Final = 32
PUBLIC_KEY_BYTES: Final = 32
SIGNATURE_BYTES: Final = 64
NONCE_PATTERN: Final = re.compile(r"[A-Za-z0-9_\-]{16,64}", re.ASCII)

_PREFIX: Final = "rb"
_ROLES: Final = {role.label: role for role in Role}
_BASE64URL: Final = re.compile(r"[A-Za-z0-9_\-]*", re.ASCII)
_WHAT_A_KEY_IS: Final = (
    "an API key looks like rb_<role>_<key id>_<secret>; copy it as `raftbook account create` printed it"
)


class ApiKey(NamedTuple):
    """An API key with its secret. `repr` hides the secret, so that it is not printed or logged."""

    role: Role
    key_id: str
    secret: bytes

    def __repr__(self) -> str:
        return f"ApiKey({self.role.label}, {self.key_id}, secret hidden)"


def format_key(key: ApiKey) -> str:
    """The key as one string, for its owner."""
    assert KEY_ID_PATTERN.fullmatch(key.key_id), key.key_id
    assert len(key.secret) == SECRET_BYTES, len(key.secret)
    return f"{_PREFIX}_{key.role.label}_{key.key_id}_{_to_base64url(key.secret)}"


def key_in(text: str) -> str:
    """Extracts the key from the JSON of `raftbook account create`, or from a card's link. A bare key is kept as it is.

    Raises InvalidKeyError if a link has no key. Nodes do not use this: they accept only bare keys.
    """
    text = text.removeprefix("\N{BYTE ORDER MARK}").strip()
    if text.startswith("{"):
        with suppress(ValueError, RecursionError):
            return str(json.loads(text).get("key", text))
    elif text.lower().startswith(("http://", "https://")) or "/#" in text:
        fragment = "".join(text.split()).partition("#")[2]  # A printed link has line breaks.
        if not (text := dict(parse_qsl(fragment)).get("key", "")):
            raise InvalidKeyError("this link has no key; put the card's whole link in quotes, or a shell cuts it at &")
    return text


def parse_key(text: str) -> ApiKey:
    """Parses a key, ignoring white space around it. Raises InvalidKeyError, whose message never has the secret."""
    parts = text.strip().split("_", 3)
    if len(parts) != 4 or parts[0] != _PREFIX:
        raise InvalidKeyError(f"this is not an API key: {_WHAT_A_KEY_IS}")
    _, role, key_id, encoded = parts
    if role not in _ROLES:
        raise InvalidKeyError(f"the role in the key is unknown: {_WHAT_A_KEY_IS}; roles: {', '.join(_ROLES)}")
    if KEY_ID_PATTERN.fullmatch(key_id) is None:
        raise InvalidKeyError(f"the key id in the key is not valid: {_WHAT_A_KEY_IS}")
    secret = _from_base64url(encoded, SECRET_BYTES)
    if secret is None:
        raise InvalidKeyError(f"the secret of key {key_id} is incomplete or was changed: {_WHAT_A_KEY_IS}")
    return ApiKey(_ROLES[role], key_id, secret)


def derive_public_key(secret: bytes) -> str:
    """The public key of a secret as base64url. Nodes keep only this. Takes about 50 µs."""
    return _to_base64url(Ed25519PrivateKey.from_private_bytes(secret).public_key().public_bytes_raw())


def secret_as_pem(secret: bytes) -> str:
    """The secret for programs that sign with an Ed25519 key in PEM format (PKCS#8)."""
    # Imported here, since it would slow down the start of every client.
    key = Ed25519PrivateKey.from_private_bytes(secret)
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


def text_to_sign(node_id: str, method: str, target: str, timestamp: int, nonce: str, body: bytes) -> bytes:
    """The text that a signature covers. `target` is path?query as the client sends it."""
    lines = ("raftbook-v1", node_id, method, target, str(timestamp), nonce, sha256(body).hexdigest())
    return "\n".join(lines).encode()


def fix_text_to_sign(sender: str, target: str) -> bytes:
    """Returns the text whose signature is the password of the FIX session with these CompIDs."""
    return f"raftbook-fix-v1\n{sender}\n{target}".encode()


def sign(secret: bytes, text: bytes) -> str:
    """The signature of `text` as base64url, 86 characters. About 40 µs."""
    return _to_base64url(Ed25519PrivateKey.from_private_bytes(secret).sign(text))


def verify(public_key: str, signature: str, text: bytes) -> bool:
    """Whether the owner of `public_key` signed `text`. Takes about 100 µs."""
    raw_signature = _from_base64url(signature, SIGNATURE_BYTES)
    return raw_signature is not None and verify_bytes(public_key, raw_signature, text)


def verify_bytes(public_key: str, signature: bytes, text: bytes) -> bool:
    """Like `verify`, for the 64 bytes of a signature."""
    raw_key = _from_base64url(public_key, PUBLIC_KEY_BYTES)
    if raw_key is None:
        return False
    try:
        Ed25519PublicKey.from_public_bytes(raw_key).verify(signature, text)
    except InvalidSignature:
        return False
    return True


def signed_headers(
    key: ApiKey, node_id: str, method: str, target: str, *, body: bytes = b"", timestamp: int, nonce: str
) -> dict[str, str]:
    """Returns the headers that prove to `node_id` that the key's owner sent this request. They are valid only once.

    `timestamp` is the current time in nanoseconds since the epoch. `nonce` is 16 to 64 random characters that were
    never used before, such as `secrets.token_urlsafe(16)`.
    """
    assert NONCE_PATTERN.fullmatch(nonce), nonce
    assert "\n" not in target, target
    return {
        KEY_HEADER: key.key_id,
        TIMESTAMP_HEADER: str(timestamp),
        NONCE_HEADER: nonce,
        SIGNATURE_HEADER: sign(key.secret, text_to_sign(node_id, method, target, timestamp, nonce, body)),
    }


def request_headers(
    key: ApiKey, node_id: str, method: str, target: str, *, body: bytes = b"", timestamp: int, nonce: str
) -> dict[str, str]:
    """Returns the authentication headers for a key of any role. A `read` key is sent itself; other keys sign."""
    if key.role is Role.READ:
        return {"Authorization": f"Bearer {format_key(key)}"}
    return signed_headers(key, node_id, method, target, body=body, timestamp=timestamp, nonce=nonce)


def _to_base64url(raw: bytes) -> str:
    return urlsafe_b64encode(raw).decode("ascii").rstrip("=")


def _from_base64url(text: str, size_bytes: int) -> bytes | None:
    """Decodes `text`. Returns None unless it is the canonical encoding of exactly `size_bytes` bytes."""
    if len(text) != -(-size_bytes * 4 // 3) or _BASE64URL.fullmatch(text) is None:
        return None
    raw = b64decode(text + "=" * (-len(text) % 4), altchars=b"-_")
    return raw if _to_base64url(raw) == text else None
