"""The same orders over /v1 and over the API for Binance's clients, in turn: what the translation costs the leader."""

from __future__ import annotations

from typing import Final

from raftbook_bench.kit.load import Load, Result, accounts_of, costs_of, run_load
from raftbook_bench.kit.measurement import Bench, Measurement
from raftbook_bench.kit.processes import nodes_of, spot_market

SYMBOL: Final = "COINUSD"
LOADS: Final = {
    "over a WebSocket": Load("websocket", 9, 512, has_replaces=False),
    "over HTTP": Load("http", 32, 32, has_replaces=False),
}
APIS: Final = {"/v1": False, "Binance's": True}
TURNS: Final = 3
"""Of each way, so that a busy moment of the machine affects more than one of them."""
STEP_COUNT: Final = TURNS * len(LOADS) * len(APIS)


async def measure_binance(bench: Bench) -> list[Measurement]:
    accounts = max((accounts_of(load) for load in LOADS.values()), key=len)
    results: dict[tuple[str, str], list[Result]] = {(kind, api): [] for kind in LOADS for api in APIS}
    async with spot_market(bench.folder / "binance", SYMBOL, accounts) as cluster:
        nodes = await nodes_of(cluster)
        for turn in range(TURNS):
            for (kind, api), found in results.items():
                bench.announce(f"{api} {kind}, turn {turn + 1}")
                load = LOADS[kind]._replace(is_binance=APIS[api])
                found.append(await run_load(bench, load, [(nodes[0].address, SYMBOL)], nodes))
    figures = {way: costs_of(found) for way, found in results.items()}
    measured = []
    for (kind, api), of_way in figures.items():
        cost, cost_of_v1 = (one["leader_cpu_us_per_order"] for one in (of_way, figures[kind, "/v1"]))
        of_way["leader_cpu_to_v1"] = round(cost / cost_of_v1, 2)
        load = LOADS[kind]
        how = (
            f"{load.outstanding} orders and cancels open at a time on {load.connections} connections to the leader of "
            "three nodes with fsync, in a market with money. Each of Binance's requests is signed, and no keys are "
            "required"
        )
        measured.append(Measurement(f"{api} {kind}", how, of_way, kind=kind))
    return measured
