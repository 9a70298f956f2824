"""Finds obstacles that would stop a command before it reaches the exchange. A dry run would otherwise miss them."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

from cli.common.diagnosis import why_no_quorum
from raftbook.errors import ProblemError, RaftbookError
from raftbook.vocabulary.types import Role

if TYPE_CHECKING:
    from cli.common.access import Access
    from raftbook.client import RaftbookClient


async def check_cluster(client: RaftbookClient) -> None:
    """Raises RaftbookError if the cluster executes no commands now. Behind a gateway, other shards may still work."""
    cluster = await client.cluster()
    if "shards" in cluster:
        return
    if not cluster["quorum"] and (reason := await why_no_quorum(client)):
        raise RaftbookError(f"nothing would be executed now; {reason}")
    voters = [node for node in cluster["nodes"] if node.get("is_voter", True)]
    full = [node["id"] for node in voters if node.get("storage_full")]
    if full and 2 * sum(node["reachable"] and node["id"] not in full for node in voters) <= len(voters):
        raise RaftbookError(f"nothing would be executed now; the disk is full at {', '.join(full)}; free some space")


async def refusal_of_key(client: RaftbookClient, access: Access, account: str | None) -> str | None:
    """Returns why the key may not trade for `account`, or None if it may. Without an account, it checks admin rights.

    Only a node knows whether keys are required, and which accounts a key has. So this function sends a read request
    that needs the same rights as the command, and sees whether the node refuses it.
    """
    from raftbook.security.signing import parse_key

    if access.api_key is None:
        return None  # No check is needed without a key: if keys are required, the caller's own reads fail as well.
    key, needed = parse_key(access.api_key), Role.ADMIN if account is None else Role.TRADE
    try:
        if not key.role.includes(needed):
            await client.keys()  # This read needs an admin key, if keys are required.
        elif account is not None and key.role is not Role.ADMIN:
            await client.balances(account=account)
    except ProblemError as problem:
        if not key.role.includes(needed):
            return (
                f"key {key.key_id} has the role {key.role.label}, but this needs the role {needed.label}; an "
                "administrator can create such a key with `raftbook account create`"
            )
        if problem.status == HTTPStatus.FORBIDDEN:
            return str(problem)
    return None
