"""Tokens with which a machine joins a cluster: an administrator signs them, and every node can check them.

    rb_join_<key id>_<valid until, seconds since the epoch>_<invitation>_<signature>.<certificate of the CA>

Nodes need not know a token before it is used. The *invitation* is a random id, which the exchange stores with the node
that the token adds. So a token adds only one node, and becomes invalid when that node is removed.

A token is a secret that is sent as it is, so it may be sent only over TLS or loopback. The CA's certificate at its end
is not sent: the new machine uses it to verify the first node that it connects to. Without TLS, a token has no
certificate.
"""

import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from typing import Final, NamedTuple

from raftbook.errors import InvalidKeyError
from raftbook.security.signing import ApiKey, sign, verify

VALID_S: Final = 3600
PREFIX: Final = "rb_join_"
INCOMPLETE: Final = "this token is incomplete or was changed; copy it as `raftbook cluster token` printed it"
_TOKEN: Final = re.compile(
    r"(rb_join_([a-z0-9]{8,32})_([0-9]{1,12})_([0-9a-f]{16})_([A-Za-z0-9_\-]{86}))(?:\.([A-Za-z0-9_\-]{1,4096}))?",
    re.ASCII,
)


class JoinToken(NamedTuple):
    """A parsed join token. `bearer` is the part that is sent to nodes, and `key_id` the admin key that signed it.

    `authority` is the CA's certificate as DER.
    """

    bearer: str
    key_id: str
    valid_until_s: int
    invitation: str
    signature: str
    authority: bytes | None = None

    def __repr__(self) -> str:
        return f"JoinToken({self.key_id}, {self.valid_until_s}, {self.invitation}, signature hidden)"


def create_token(
    key: ApiKey, cluster: str, *, valid_until_s: int, invitation: str, authority: bytes | None = None
) -> str:
    """Returns a join token that is signed with `key`. `invitation` is 16 random hexadecimal digits."""
    signature = sign(key.secret, _text_to_sign(cluster, valid_until_s, invitation))
    text = f"{PREFIX}{key.key_id}_{valid_until_s}_{invitation}_{signature}"
    return text if authority is None else f"{text}.{urlsafe_b64encode(authority).decode().rstrip('=')}"


def parse_token(text: str) -> JoinToken:
    """Parses a join token. Raises InvalidKeyError, whose message never contains the secret."""
    match = _TOKEN.fullmatch(text.strip())
    if match is None:
        raise InvalidKeyError(INCOMPLETE)
    bearer, key_id, valid_until_s, invitation, signature, encoded = match.groups()
    try:
        authority = None if encoded is None else urlsafe_b64decode(encoded + "=" * (-len(encoded) % 4))
    except ValueError as error:
        raise InvalidKeyError(INCOMPLETE) from error
    return JoinToken(bearer, key_id, int(valid_until_s), invitation, signature, authority)


def is_signed(token: JoinToken, cluster: str, public_key: str) -> bool:
    """Whether the owner of `public_key` signed the token for this cluster. Takes about 100 µs."""
    return verify(public_key, token.signature, _text_to_sign(cluster, token.valid_until_s, token.invitation))


def _text_to_sign(cluster: str, valid_until_s: int, invitation: str) -> bytes:
    return f"raftbook-join-v1\n{cluster}\n{valid_until_s}\n{invitation}".encode()
