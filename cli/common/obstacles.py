"""Finds obstacles that would stop a command before it reaches the exchange. A dry run would otherwise miss them."""

from http import HTTPStatus
from typing import Any, cast

from cli.common.access import Access
from cli.common.diagnosis import why_no_quorum
from raftbook.errors import ProblemError, RaftbookError
from raftbook.security.rights import why_all_accounts
from raftbook.vocabulary.commands import OF_MONEY, OF_TRADERS, Command
from raftbook.vocabulary.types import ALL_ACCOUNTS, Role
lazy from raftbook.client import RaftbookClient
lazy from raftbook.security.signing import parse_key

type Right = tuple[Role, str | None]
"""A role, and the account that a key must have it for."""


async def check_cluster(client: RaftbookClient) -> None:
    """Raises RaftbookError if the cluster executes no commands now. Behind a gateway, other shards may still work."""
    cluster = await client.cluster()
    if "shards" in cluster:
        return
    if not cluster["quorum"] and (reason := await why_no_quorum(client)):
        raise RaftbookError(f"nothing would be executed now; {reason}")
    voters = [node for node in cluster["nodes"] if node["is_voter"]]
    full = [node["id"] for node in voters if node.get("storage_full")]
    if full and 2 * sum(node["reachable"] and node["id"] not in full for node in voters) <= len(voters):
        raise RaftbookError(f"nothing would be executed now; the disk is full at {', '.join(full)}; free some space")


def rights_for(command: Command) -> list[Right]:
    """Returns the rights that a key needs to submit `command`."""
    if isinstance(command, OF_TRADERS):
        return [(Role.TRADE, command.account)]
    if not isinstance(command, OF_MONEY):
        return [(Role.ADMIN, None)]
    if why_all_accounts(command):
        return [(Role.MONEY, ALL_ACCOUNTS)]
    return [(Role.MONEY, payer.account) for payer in (command, *getattr(command, "legs", ()))]


async def refusal_of_key(
    client: RaftbookClient, access: Access, needed: Role, account: str | None = None
) -> str | None:
    """Returns why the key lacks the role `needed` for `account`, or None if it has it.

    Only a node knows whether keys are required, and which accounts a key has. So this function sends a read request
    that needs the same rights as the command, and sees whether the node refuses it.
    """
    if access.api_key is None:
        return None  # No check is needed without a key: if keys are required, the caller's own reads fail as well.
    key = parse_key(access.api_key)
    try:
        if not key.role.includes(needed):
            await client.keys()  # This read needs an admin key, if keys are required.
        elif account == ALL_ACCOUNTS and key.role is not Role.ADMIN:
            if ALL_ACCOUNTS not in cast("dict[str, Any]", (await client.get("/v1/key")).document)["accounts"]:
                return "deposits and holds need a key for all accounts"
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
