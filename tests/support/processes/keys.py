"""The keys with which a cluster of real nodes is founded."""

from raftbook.vocabulary.commands import CreateKey
from raftbook.vocabulary.types import Role
from tests.support.api_keys import key_of, public_key_of

OPERATOR = key_of(Role.ADMIN, "operator1")
MONITOR = key_of(Role.READ, "monitor01")
FOUNDING_KEYS = tuple(
    CreateKey(key.key_id, key.key_id, key.role, ("*",), public_key_of(key)) for key in (OPERATOR, MONITOR)
)
