"""Finds out why a command failed or was refused, by asking the nodes, and says what helps."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping, Sized
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, TypeVar

from cli.common.access import PROBE_TIMEOUT_S
from cli.common.options import DEFAULT_ACCOUNT
from cli.display.errors import sentence_of, tell_warning
from raftbook.errors import ProblemError, RaftbookError, UnreachableError
from raftbook.vocabulary.types import Reason

if TYPE_CHECKING:
    from raftbook.client import RaftbookClient

_Rows = TypeVar("_Rows", bound=Sized)

RUNS_ALONE: Final = "is running, but its peers cannot reach it"


async def why_no_quorum(client: RaftbookClient) -> str | None:
    """Says which nodes are missing if there is no majority. None if there is one, or if no node answers."""
    try:
        cluster = await client.cluster()
    except (UnreachableError, ProblemError):
        return None  # The error that led here already says why.
    return None if cluster["quorum"] else no_quorum(cluster, await reasons_of_absence(cluster))


async def reasons_of_absence(cluster: Mapping[str, Any]) -> dict[str, str]:
    """Tries the peer address of each unreachable node. Returns what happened there, by the node's id."""
    import asyncio

    missing = [node for node in cluster["nodes"] if not node["reachable"]]
    words = await asyncio.gather(*(_probe(node["peer_address"]) for node in missing))
    return {node["id"]: word for node, word in zip(missing, words, strict=True)}


async def _probe(address: str) -> str:
    import asyncio

    from raftbook.client.transport.reasons import reason_of

    host, _, port = address.rpartition(":")
    try:
        async with asyncio.timeout(PROBE_TIMEOUT_S):
            _, writer = await asyncio.open_connection(host.strip("[]"), int(port))
    except OSError as error:  # TimeoutError is one of them.
        return reason_of(error)
    writer.close()
    return RUNS_ALONE


def no_quorum(cluster: Mapping[str, Any], reasons: Mapping[str, str]) -> str:
    """`no quorum: 1 of 3 nodes reachable; n2 127.0.0.1:7102 refused, …; start it with …`. Pure."""
    if "shards" in cluster:
        return "; ".join(
            f"{shard['shard']}: {no_quorum(shard['cluster'], {}) if shard['cluster'] else shard['problem']}"
            for shard in cluster["shards"]
            if not shard["cluster"] or not shard["cluster"]["quorum"]
        )
    nodes = [node for node in cluster["nodes"] if node.get("is_voter", True)]
    missing = [node for node in nodes if not node["reachable"]]
    if not missing:
        return (
            f"no quorum: {nodes[0]['id']} waits for nodes that joined after it was configured; start them, or give the "
            "URL of one of them"
        )
    absent = ", ".join(
        f"{node['id']} {node['peer_address']} {reasons.get(node['id'], 'does not answer')}" for node in missing
    )
    reachable = f"{len(nodes) - len(missing)} of {len(nodes)} nodes reachable"
    return f"no quorum: {reachable}, so no order can be executed; {absent}; {what_helps(missing, reasons)}"


def what_helps(missing: list[Mapping[str, Any]], reasons: Mapping[str, str]) -> str:
    """`start it with …`, or `start them with … and …`. For nodes that are running, names their logs. Pure."""
    stopped = [node["id"] for node in missing if reasons.get(node["id"]) != RUNS_ALONE]
    commands = " and ".join(f"`raftbook node start --config FILE --id {node_id}`" for node_id in stopped)
    steps = [f"start {'it' if len(stopped) == 1 else 'them'} with {commands}"] if stopped else []
    if len(stopped) < len(missing):
        steps.append("the nodes' logs say why they are not connected (`peer_not_connected`)")
    return "; ".join(steps)


async def remedy_of(client: RaftbookClient, command: Mapping[str, Any], report: Mapping[str, Any]) -> str | None:
    """Says what helps after a refused command. None if the reason in its report says enough."""
    reason = report.get("reason")
    symbol, account = command.get("symbol"), command.get("account", DEFAULT_ACCOUNT)
    if reason in (Reason.UNKNOWN_SYMBOL.value, Reason.UNKNOWN_ORDER.value) and symbol is not None:
        unknown = await unknown_symbol(client, str(symbol))
        if unknown is not None:
            return unknown
    if reason == Reason.UNKNOWN_ASSET.value and command.get("asset") is not None:
        return await _unknown(client.balances(asset=str(command["asset"])), Reason.UNKNOWN_ASSET)
    if reason == Reason.ASSET_EXISTS.value and not report.get("detail"):
        return await _other_decimals(client, command)
    if reason == Reason.ACCOUNT_BLOCKED.value:
        return f"an administrator can unblock the account with `raftbook account unblock {account}`"
    if reason == Reason.INSTRUMENT_OPEN.value:
        return how_to_stop(str(symbol))
    if reason == Reason.INVALID_ORDER.value:
        return _missing_option(command["orders"][0] if "orders" in command else command)
    # The report shows an order that is closed already, which says enough.
    if reason == Reason.UNKNOWN_ORDER.value and not report.get("order"):
        name = command.get("client_order_id") or command.get("order_id")
        if ids := await _orders_of_list(client, account, command.get("client_order_id")):
            if command.get("op") == "cancel":
                return f"{name} is a list; to cancel it, cancel one of its orders: --client-order-id {ids[0]}"
            return f"{name} is a list; give --client-order-id of one of its orders: {', '.join(ids)}"
        return (
            f"account {account} has no order {name}; if another account has it, add --account; "
            f"`raftbook orders --account {account}` lists the orders of this one"
        )
    if reason == "forbidden" and account == DEFAULT_ACCOUNT and command.get("op") != "set_account_limits":
        return f"without --account, the account is {DEFAULT_ACCOUNT}; name the key's account with --account"
    return None


def how_to_stop(symbol: str) -> str:
    """For a contract that is open, and so cannot be settled. Pure."""
    return (
        f"if it is in auction, let its orders trade first: `raftbook instrument uncross {symbol} --then closed`; "
        f"otherwise stop its trading with `raftbook instrument halt {symbol}`"
    )


async def _orders_of_list(client: RaftbookClient, account: str, client_list_id: str | None) -> list[str]:
    """The client order ids of its open orders."""
    if client_list_id is not None:
        with suppress(RaftbookError):  # The user sees the refusal in any case.
            orders = await client.orders(account=account)
            return [order["client_order_id"] for order in orders if order.get("client_list_id") == client_list_id]
    return []


def _missing_option(order: Mapping[str, object]) -> str | None:
    """Of an invalid order that is a limit order, perhaps only by default."""
    given = {name for name, value in order.items() if value is not None}
    if "spend" in given and order.get("side") == "sell":
        return "to sell for an amount, use --proceeds instead of --spend"
    if "proceeds" in given and order.get("side") == "buy":
        return "to buy for an amount, use --spend instead of --proceeds"
    if "side" not in given or order.get("order_type") not in (None, "limit") or given & {"spend", "proceeds"}:
        return None
    if given & {"stop_price", "trailing_percent", "trigger", "if_reached"}:
        return f"for a stop, add --type {'stop_limit' if 'price' in given else 'stop'}"
    if "peg_offset" in given and "peg" not in given:
        return "add --peg, which says from which side of the book the offset counts"
    if not given & {"price", "peg"}:
        return "add --price, or --type market for an order that trades at once at any price"
    return None


async def _other_decimals(client: RaftbookClient, command: Mapping[str, object]) -> str | None:
    """Below feature level 4, the refusal does not say that an asset has other decimals than those of the command."""
    with suppress(RaftbookError):  # The user sees the refusal in any case.
        for asset in await client.assets():
            if asset["asset"] == command["asset"] and asset["decimals"] != command["decimals"]:
                return f"it has {asset['decimals']} decimals; to correct them, first run `raftbook cluster upgrade`"
    return None


async def of_account(client: RaftbookClient, account: str | None, read: Awaitable[_Rows]) -> _Rows:
    """Returns the rows of `read`. If there are no rows and the account is unknown, it prints a warning."""
    rows = await read
    if not rows:
        await warn_of_account(client, account)
    return rows


async def warn_of_account(client: RaftbookClient, account: str | None) -> bool:
    """Returns whether it has warned that the account is not known."""
    if account is not None:
        with suppress(RaftbookError):  # A gateway to shards cannot tell. The empty answer is still true.
            found = await client.account(account)
            tell_warning(found)
            return "warning" in found
    return False


async def unknown_symbol(client: RaftbookClient, symbol: str) -> str | None:
    """The node's message, such as `there is no instrument acme; did you mean ACME?`. None if the instrument exists."""
    return await _unknown(client.book(symbol, depth=1), Reason.UNKNOWN_SYMBOL)


async def _unknown(read: Awaitable[object], reason: Reason) -> str | None:
    """The node's message if it refuses `read` for this reason."""
    try:
        await read
    except ProblemError as error:
        return sentence_of(error) if error.code == reason.value else None
    except RaftbookError:
        return None  # The user sees the refusal in any case.
    return None


def about_settings(different: Mapping[str, Mapping[str, str]]) -> list[str]:
    """A sentence for each setting that differs between nodes. `different` has its value by node."""
    sentences = []
    for name, values in different.items():
        nodes: dict[str, list[str]] = {}
        for node_id, value in sorted(values.items()):
            nodes.setdefault(value, []).append(node_id)
        found = " and ".join(f"{value} at {', '.join(node_ids)}" for value, node_ids in nodes.items())
        sentences.append(f"{name} is {found}; give all nodes the same value, and restart those that you change")
    return sentences
