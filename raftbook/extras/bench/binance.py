"""Measures what Binance's API costs the leader, by sending the same orders over it and over /v1 in turn."""

from typing import Final

from raftbook.extras.bench.kit.load import Load, Result, accounts_of, cost_beside_v1, run_round
from raftbook.extras.bench.kit.measurement import Bench, Measurement
from raftbook.extras.bench.kit.processes import nodes_of, spot_market

SYMBOL: Final = "COINUSD"
LOADS: Final = {
    "over a WebSocket": Load("websocket", 9, 512, has_replaces=False),
    "over HTTP": Load("http", 32, 32, has_replaces=False),
}
APIS: Final = {"/v1": False, "Binance's": True}


async def measure_binance(bench: Bench) -> list[Measurement]:
    accounts = max((accounts_of(load) for load in LOADS.values()), key=len)
    results: dict[tuple[str, str], list[Result]] = {(kind, api): [] for kind in LOADS for api in APIS}
    async with spot_market(bench.folder / "binance", SYMBOL, accounts) as cluster:
        nodes = await nodes_of(cluster)
        for number in range(bench.rounds):
            for (kind, api), found in results.items():
                bench.announce(f"{api} {kind}, round {number + 1}")
                load = LOADS[kind]._replace(is_binance=APIS[api])
                found.append(await run_round(bench.round_s, load, [(nodes[0].address, SYMBOL)], nodes))
    measured = []
    for (kind, api), rounds in results.items():
        load = LOADS[kind]
        how = (
            f"{load.outstanding} orders and cancels open at a time on {load.connections} connections to the leader of "
            "three nodes with fsync, in a market with money. Each of Binance's requests is signed, and no keys are "
            f"required. {bench.about_rounds}"
        )
        measured.append(cost_beside_v1(f"{api} {kind}", how, rounds, results[kind, "/v1"])._replace(kind=kind))
    return measured
