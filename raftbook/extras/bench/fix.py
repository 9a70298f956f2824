"""Measures what a FIX session costs, by sending the same orders over FIX and as JSON over /v1/stream in turn."""

from typing import Final

from raftbook.extras.bench.kit.load import Load, Result, cost_beside_v1, run_round
from raftbook.extras.bench.kit.measurement import Bench, Measurement
from raftbook.extras.bench.kit.processes import fix_market, nodes_of

_JSON: Final = Load("websocket", 9, 512, accounts_each=1)
LOADS: Final = {"/v1/stream": _JSON, "FIX": _JSON._replace(protocol="fix", account_prefix="fix")}
"""The compared loads, with one account per connection. They use separate books, so JSON orders cause no FIX reports."""
_HOW: Final = (
    f"{_JSON.outstanding} orders, replaces and cancels open at a time on {_JSON.connections} connections to the leader "
    "of three nodes with fsync. Each connection has one account. Over FIX, it also gets a report of each fill"
)


async def measure_fix(bench: Bench) -> list[Measurement]:
    results: dict[str, list[Result]] = {name: [] for name in LOADS}
    async with fix_market(bench.folder / "fix", *(load.protocol.upper() for load in LOADS.values())) as cluster:
        nodes = await nodes_of(cluster)
        for number in range(bench.rounds):
            for name, load in LOADS.items():
                bench.announce(f"{name}, round {number + 1}")
                address = nodes[0].fix_address if load.protocol == "fix" else nodes[0].address
                results[name].append(await run_round(bench.round_s, load, [(address, load.protocol.upper())], nodes))
    return [
        cost_beside_v1(name, f"{_HOW}. {bench.about_rounds}", rounds, results["/v1/stream"])._replace(
            group="JSON and FIX", kind=name
        )
        for name, rounds in results.items()
    ]
