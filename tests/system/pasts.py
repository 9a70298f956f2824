"""What the nodes of a cluster tell of the past."""

from typing import TYPE_CHECKING, Any

from raftbook.client import RaftbookClient

if TYPE_CHECKING:
    from tests.system.system_cluster import SystemCluster


async def pasts(cluster: SystemCluster) -> dict[str, dict[str, Any]]:
    """What each node tells of everything up to one log index, and from where on it is complete."""
    index, _ = await cluster.wait_for_rest()
    found = {}
    for node_id in cluster.node_ids:
        async with RaftbookClient(cluster.config.url(node_id)) as client:
            at = client.at(cluster.config.url(node_id))
            answer = await at.get("/v1/fills", {"at_least": str(index), "wait_s": "20", "limit": "1"}, wait_s=20)
            past: dict[str, Any] = {"complete from": int(answer.headers["Raftbook-Complete-From"])}
            for what in ("fills", "orders", "trades"):
                past[what] = [row async for page in at.history(what) for row in page]
            past["candles"] = [await at.candles("ACME", interval) for interval in ("1m", "1d")]
            found[node_id] = past
    return found


def assert_equal(found: dict[str, dict[str, Any]], *, is_complete: bool = True) -> None:
    """All nodes tell the same, and count no trade twice. What came before they were complete may differ."""
    (complete_from,) = {past["complete from"] for past in found.values()}
    first, *others = found.values()
    for past in found.values():
        trade_ids = [trade["trade_id"] for trade in past["trades"]]
        assert trade_ids == [*range(1 if is_complete else trade_ids[0], trade_ids[-1] + 1)]
        assert len(trade_ids) > 50
        of_acme = sum(trade["symbol"] == "ACME" for trade in past["trades"])
        assert [sum(candle["trade_count"] for candle in candles) for candles in past["candles"]] == [of_acme] * 2
    if is_complete:
        assert complete_from == 0
        assert all(other == first for other in others)
    for what in ("fills", "trades"):
        rows, *of_others = ([row for row in past[what] if row["log_index"] >= complete_from] for past in found.values())
        assert rows
        assert all(other == rows for other in of_others)
