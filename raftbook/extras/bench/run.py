"""Runs the benchmarks that a call of `raftbook bench` selects, in order."""

from collections.abc import Sequence

from raftbook.extras.bench import fix, following, neighbours
from raftbook.extras.bench.age import ages, measure_age
from raftbook.extras.bench.attacks import FLAT, GROWING, measure_attacks
from raftbook.extras.bench.binance import APIS, LOADS, measure_binance
from raftbook.extras.bench.client import measure_client
from raftbook.extras.bench.cluster import Scenario, count_cluster_steps, measure_cluster
from raftbook.extras.bench.engine import SCENARIOS, measure_engine
from raftbook.extras.bench.feed import feed_steps, measure_feed
from raftbook.extras.bench.history import measure_history, questions
from raftbook.extras.bench.instances import instance_steps, measure_instances
from raftbook.extras.bench.kit.measurement import Bench, Measurement, medians
from raftbook.extras.bench.large_books import PAUSE_STEPS, SHAPES, book_sizes, measure_doubling, measure_pauses
from raftbook.extras.bench.participants import measure_participants
from raftbook.extras.bench.recovery import STEPS, measure_recovery
from raftbook.extras.bench.shards import WAYS, measure_shards
from raftbook.extras.local_cluster.local_cluster import run_until_ended


def count_steps(bench: Bench, subjects: Sequence[str], scenarios: Sequence[Scenario]) -> int:
    steps = {
        "engine": bench.runs * (len(SCENARIOS) + 2),
        "--adversarial": len(GROWING) + len(FLAT),
        "--doubling": len(SHAPES) * len(book_sizes(bench)),
        "--pauses": len(PAUSE_STEPS),
        "cluster": bench.runs * count_cluster_steps(bench, scenarios),
        "recovery": len(STEPS),
        "feed": len(feed_steps(bench)),
        "instances": len(instance_steps(bench)),
        "shards": bench.rounds * len(WAYS),
        "neighbours": neighbours.STEPS,
        "binance": bench.rounds * len(LOADS) * len(APIS),
        "fix": bench.rounds * len(fix.LOADS),
        "client": 1,
        "participants": 3 + 5 * bench.rounds,
        "age": len(ages(bench)),
        "history": -(-bench.trades // 1_000_000) + len(questions(0)) + len(following.STEPS),
    }
    return sum(steps[subject] for subject in subjects)


def measure(bench: Bench, subjects: Sequence[str], scenarios: Sequence[Scenario]) -> list[Measurement]:
    """Runs the selected benchmarks. Engine benchmarks run outside the event loop, so a signal ends them at once."""
    measured: list[Measurement] = []
    if "engine" in subjects:
        measured += medians([measure_engine(bench) for _ in range(bench.runs)])
    if "--adversarial" in subjects:
        measured += measure_attacks(bench)
    if "--doubling" in subjects:
        measured += measure_doubling(bench)
    return measured + run_until_ended(_measure_clusters(bench, subjects, scenarios))


async def _measure_clusters(bench: Bench, subjects: Sequence[str], scenarios: Sequence[Scenario]) -> list[Measurement]:
    """Runs the benchmarks that need processes. Compared systems alternate, so the machine's load affects all."""
    measured: list[Measurement] = []
    if "cluster" in subjects:
        folders = [bench.folder / f"cluster-{run}" for run in range(bench.runs)]
        measured += medians([await measure_cluster(bench, scenarios, folder) for folder in folders])
    others = {
        "--pauses": measure_pauses,
        "recovery": measure_recovery,
        "feed": measure_feed,
        "instances": measure_instances,
        "shards": measure_shards,
        "neighbours": neighbours.measure_neighbours,
        "binance": measure_binance,
        "fix": fix.measure_fix,
        "client": measure_client,
        "participants": measure_participants,
        "age": measure_age,
        "history": measure_history,
    }
    for subject, measure_subject in others.items():
        if subject in subjects:
            measured += await measure_subject(bench)
    if "history" in subjects:
        measured += await following.measure_following(bench)
    return measured
