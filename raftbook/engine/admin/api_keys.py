# Compiled with mypyc.
"""Executes the commands about API keys.

The exchange keeps the keys, so that all nodes have the same ones, but does not use them itself. The node that receives
a request checks who signed it, and what the key allows (service/keys.py).
"""

from typing import TYPE_CHECKING

from raftbook.vocabulary.codes import KEY_CREATED, KEY_REVOKED
from raftbook.vocabulary.records import KeyRecord
from raftbook.vocabulary.types import ALL_ACCOUNTS, Reason, Role

if TYPE_CHECKING:
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import CreateKey, RevokeKey


def fault_of_accounts(role: Role, accounts: tuple[str, ...]) -> str | None:
    """Returns why a key with this role cannot have these accounts, or None if it can."""
    if role is Role.ADMIN and accounts != (ALL_ACCOUNTS,):
        return "an admin key is for all accounts"
    if role is Role.TRADE and not accounts:
        return "a trade key needs at least one account to trade for"
    if role is Role.MONEY and not accounts:
        return "a money key needs at least one account to pay from"
    return None


def create_key(state: State, command: CreateKey) -> None:
    """Creates a key. At the limit, it first removes a revoked key, which takes O(keys). Otherwise O(1)."""
    keys, writer = state.api_keys, state.writer
    if command.key_id in keys.records or command.public_key in keys.key_ids:
        detail = "another key has this id or this public key; make a new key"
        state.refuse(Reason.KEY_EXISTS, detail)
        return
    fault = fault_of_accounts(command.role, command.accounts)
    if fault is not None:
        state.refuse(Reason.INVALID_KEY, fault)
        return
    if len(keys.records) >= keys.most_keys:
        first_revoked = keys.first_revoked()
        if first_revoked is None:
            detail = f"there are {keys.most_keys} keys that are not revoked; revoke one that is not needed"
            state.refuse(Reason.TOO_MANY_KEYS, detail)
            return
        keys.remove(first_revoked)
    key_id, name, role, accounts, public_key, _ = command
    record = KeyRecord(key_id, name, role, accounts, public_key, writer.time)
    keys.add(record)
    writer.changed(KEY_CREATED, record)


def revoke_key(state: State, command: RevokeKey) -> None:
    """Revokes a key. Revoking it again succeeds and changes nothing. O(1); O(keys) for an admin key."""
    keys, writer = state.api_keys, state.writer
    record = keys.records.get(command.key_id)
    if record is None:
        state.refuse(Reason.UNKNOWN_KEY)
    elif record.revoked_at is not None:
        writer.changed(KEY_REVOKED, record)
    elif keys.is_last_admin(record):
        detail = "nobody could create keys any more; create another admin key first"
        state.refuse(Reason.LAST_ADMIN_KEY, detail)
    else:
        record = record._replace(revoked_at=writer.time)
        keys.add(record)
        writer.changed(KEY_REVOKED, record)
