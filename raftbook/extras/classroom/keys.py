"""Derives the API keys of the people in a roster. The web UI does the same in pages/group/keys.js.

The id of a key is random. Its secret is the HMAC of that id with the administrator's secret. So nothing needs to be
stored: the same administrator gets the same secrets again, even after an interrupted import.
"""

import hmac
import secrets
from collections.abc import Iterable, Mapping
from typing import Any, Final, Literal, NamedTuple

from raftbook.extras.classroom.owners import marks_in
from raftbook.security.signing import ApiKey, derive_public_key
from raftbook.vocabulary.types import Role

_KEY_ID_BYTES: Final = 8


class PersonalKey(NamedTuple):
    """A person's API key. `key` is None if another admin key created it, since its secret is then unknown."""

    state: Literal["new", "exists", "foreign"]
    key_id: str
    key: ApiKey | None


def keys_of(accounts: Iterable[str], admin: ApiKey, listed: Iterable[Mapping[str, Any]]) -> dict[str, PersonalKey]:
    """Returns each account's key: its unrevoked roster key among the exchange's `listed` keys, or else a new one."""
    found: dict[str, PersonalKey] = {}
    for one in listed:
        account = "".join(one["accounts"][:1])
        is_of_roster = one["accounts"] == [account] and marks_in(one["name"], account) is not None
        if is_of_roster and one.get("revoked_at") is None:
            key = _derived(admin, one["key_id"])
            if derive_public_key(key.secret) == one["public_key"]:
                found[account] = PersonalKey("exists", key.key_id, key)
            else:
                found.setdefault(account, PersonalKey("foreign", key.key_id, None))
    return {account: found.get(account) or _new(admin) for account in accounts}


def creation_of(key: ApiKey, account: str, name: str) -> dict[str, object]:
    """Returns the `create_key` command for this key. It contains the public key, and not the secret."""
    return {
        "op": "create_key",
        "key_id": key.key_id,
        "name": name,
        "role": key.role.label,
        "accounts": [account],
        "public_key": derive_public_key(key.secret),
    }


def _new(admin: ApiKey) -> PersonalKey:
    key = _derived(admin, secrets.token_hex(_KEY_ID_BYTES))
    return PersonalKey("new", key.key_id, key)


def _derived(admin: ApiKey, key_id: str) -> ApiKey:
    return ApiKey(Role.TRADE, key_id, hmac.digest(admin.secret, f"raftbook-roster-v1\n{key_id}".encode(), "sha256"))
