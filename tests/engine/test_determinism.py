"""One log, one outcome: whatever runs it, however often it is restored on the way, and in which batches it came."""

import os
import shutil
import subprocess
import sys
from itertools import islice
from random import Random

import pytest
from msgspec.structs import replace

from raftbook.engine import (
    Entry,
    EventKind,
    Exchange,
    Malformed,
    NewOrder,
    OrderStatus,
    OrderType,
    Run,
    SelfTradePrevention,
    SetStatus,
    TimeInForce,
    Uncross,
)
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import decode_command, decode_entry, encode_entry, split_entry
from raftbook.vocabulary.command_bytes import decode_logged, encode_logged
from raftbook.vocabulary.commands import DivisibleEntry
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.engine.determinism import (
    GOLDEN,
    KEPT,
    ORIGIN,
    PROJECT_ROOT,
    SUBPROCESS_TIMEOUT_S,
    digest_of_log,
    digests_of,
    events_of,
    is_released,
    keep,
    lines_of,
    log_names,
    logs,
    state_machine,
)
from tests.engine.drawn_logs import drawn_logs, venue_log
from tests.engine.list_flow import OF_LEVEL_4
from tests.engine.side_by_side import names_of
from tests.support.releases import RELEASED_LEVEL

LOG_NAMES = log_names()

pytestmark = pytest.mark.xdist_group("determinism")


@pytest.fixture(scope="module")
def all_logs(request):
    if request.config.getoption("--rewrite") and NEWEST_LEVEL > RELEASED_LEVEL:
        keep(drawn_logs())
    return {log.name: log for log in logs()}


@pytest.fixture(scope="module")
def expected(all_logs):
    """The digests of each log, applied entry by entry and without a pause."""
    return {name: digests_of(log) for name, log in all_logs.items()}


def changed(logs) -> list[str]:
    """The names of the logs whose digests are not those that are kept."""
    kept = "\n" + KEPT.read_text()
    return [log.name for log in logs if "\n" + lines_of(log) not in kept]


@pytest.mark.wide
def test_golden_logs_of_released_feature_levels_keep_their_digests(all_logs):
    assert not changed(log for log in all_logs.values() if is_released(log.name)), (
        "the code is wrong: it changes the events or the state of logs that a release has written, so its nodes would "
        "diverge from those of that release. No option rewrites these digests. Put the change behind a new feature "
        'level; see "Add state" in docs/recipes.md'
    )


def test_golden_logs_of_the_newest_feature_level_match_their_recorded_digests(all_logs):
    advice = "`pytest --rewrite tests/engine/test_determinism.py` writes them, until that level is released"
    assert f"level-{NEWEST_LEVEL}-work" in all_logs, f"feature level {NEWEST_LEVEL} has no logs yet; {advice}"
    assert not changed(log for log in all_logs.values() if not is_released(log.name)), (
        f"the digests of feature level {NEWEST_LEVEL} have changed; if that is meant, {advice}"
    )


def test_regenerating_golden_logs_leaves_released_feature_levels_unchanged(tmp_path):
    golden = shutil.copytree(GOLDEN, tmp_path / "golden")
    digests = golden / KEPT.name
    digests.write_text(KEPT.read_text().replace("dense-1 state ", "dense-1 state 00"))  # As if the engine had changed.
    released = [line for line in digests.read_text().splitlines() if is_released(line.split()[0])]
    new = next(logs())._replace(name=f"level-{RELEASED_LEVEL + 1}-new")

    keep([new], golden)

    assert digests.read_text().splitlines() == released + lines_of(new).splitlines()
    assert list(logs(golden)) == [*(log for log in logs() if is_released(log.name)), new]
    for name in ("dense-1", "level-2", f"level-{RELEASED_LEVEL}-work"):
        with pytest.raises(AssertionError, match="must not change"):
            keep([new._replace(name=name)], golden)


@pytest.mark.parametrize(
    ("hash_seed", "options"), [("0", []), ("1", []), ("4294967295", ["-O"])], ids=["seed-0", "seed-1", "optimized"]
)
@pytest.mark.system
def test_digests_do_not_depend_on_the_hash_seed(hash_seed, options):
    done = subprocess.run(
        [sys.executable, *options, "-m", "tests.engine.determinism"],
        cwd=PROJECT_ROOT,
        env={**os.environ, "PYTHONHASHSEED": hash_seed},
        capture_output=True,
        text=True,
        check=False,
        timeout=SUBPROCESS_TIMEOUT_S,
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines() == KEPT.read_text().splitlines()


@pytest.mark.campaign
@pytest.mark.parametrize("name", LOG_NAMES)
def test_restoring_from_snapshots_at_random_points_does_not_change_the_digests(all_logs, expected, name):
    log, numbers = all_logs[name], Random(name)
    machine = state_machine(log.closed_orders_kept)
    restored = 0
    for index, raw in enumerate(log.raw_entries, 1):
        machine.apply(index, raw)
        if numbers.random() < max(0.05, 8 / len(log.raw_entries)):
            machine = StateMachine.from_snapshot(machine.to_snapshot())
            restored += 1
    assert restored > 0
    assert (machine.chain_digest.hex(), machine.state_digest()) == expected[name][1:]


@pytest.mark.campaign
@pytest.mark.parametrize("name", LOG_NAMES)
def test_decoding_and_reencoding_a_log_does_not_change_its_digests(all_logs, expected, name):
    log = all_logs[name]
    machine = state_machine(log.closed_orders_kept)
    again = []
    for index, raw in enumerate(log.raw_entries, 1):
        timestamp, runs = split_entry(raw)
        runs = [run._replace(raw_commands=tuple(map(encoded_again, run.raw_commands))) for run in runs]
        again.append(encode_entry(timestamp, runs, is_divisible=isinstance(decode_entry(raw), DivisibleEntry)))
        # What was never bytes must come to the same as what was.
        entry, level = decode_entry(again[-1]), machine.exchange.feature_level
        objects = [run._replace(commands=[at_level(command, level) for command in run.commands]) for run in entry.runs]
        machine.apply_entry(index, entry._replace(runs=objects))
    assert digest_of_log(log._replace(raw_entries=tuple(again))) == expected[name].log
    assert (machine.chain_digest.hex(), machine.state_digest()) == expected[name][1:]


def at_level(command, level):
    """Below level 4, the log cannot have a price of zero or less. As an object, it would be `invalid_order`."""
    prices = [getattr(command, name, None) for name in ("price", "stop_price")]
    if any(price is not None and price.mantissa <= 0 for price in prices):
        return decode_command(encode_logged(command), level)
    return command


def encoded_again(raw):
    command = decode_logged(raw)
    return raw if isinstance(command, Malformed) else encode_logged(command)


@pytest.mark.campaign
def test_the_golden_logs_cover_every_event_kind_status_and_order_type(all_logs):
    kinds, statuses, terms, names = set(), set(), set(), set()
    for log in all_logs.values():
        machine = state_machine(log.closed_orders_kept)
        for index, raw in enumerate(log.raw_entries, 1):
            for event in events_of(machine.apply(index, raw)):
                kinds.add(event.kind)
                names.update(names_of(event))
                if event.kind is EventKind.ORDER_ACCEPTED:
                    order = event.order
                    terms |= {order.order_type.label, order.time_in_force.label, order.self_trade_prevention.label}
                    terms |= {f"post_only {order.post_only}", f"iceberg {order.display_quantity is not None}"}
        statuses |= {order.status for order in machine.exchange.orders(open_only=False)}
    assert kinds == set(EventKind)
    assert names >= set(OF_LEVEL_4)
    assert statuses == set(OrderStatus) - {OrderStatus.REJECTED}
    assert len(terms) == len(OrderType) + len(TimeInForce) + len(SelfTradePrevention) + 2 + 2


def test_the_same_seed_generates_the_same_log():
    assert venue_log() == venue_log()


class TestCommandBatching:
    """Which commands share an entry decides about nothing but auctions and time."""

    @staticmethod
    def commands():
        flow = OrderFlow(7, ("ACME", "BTC"), exotic_share=0.5, clock=lambda: 0)
        yield from (instrument._replace(price_band=None) for instrument in flow.instruments())
        for command in flow:
            ends_in_time = isinstance(command, NewOrder) and command.time_in_force in (TimeInForce.DAY, TimeInForce.GTD)
            if not ends_in_time and not isinstance(command, SetStatus | Uncross):
                yield command

    @classmethod
    def outcome(cls, sizes, count=1_500):
        """(executions, snapshot), both without the log's indexes."""
        commands, exchange, executions = cls.commands(), Exchange(), []
        while exchange.watermarks.get(ORIGIN, 0) < count:
            first = exchange.watermarks.get(ORIGIN, 0) + 1
            batch = tuple(islice(commands, min(sizes(), count + 1 - first)))
            executions += exchange.apply(exchange.log_index + 1, Entry(0, (Run(ORIGIN, first, batch),)))
        snapshot = exchange.to_snapshot()
        snapshot[1] = None
        stripped = [
            execution.replaced(log_index=0, events=tuple(replace(event, log_index=0) for event in execution.events))
            for execution in executions
        ]
        return stripped, snapshot

    def test_results_do_not_depend_on_how_commands_are_batched(self):
        one_by_one = self.outcome(lambda: 1)
        assert one_by_one[0]
        kinds = {event.kind for execution in one_by_one[0] for event in execution.events}
        assert kinds >= {EventKind.TRADE, EventKind.ORDER_TRIGGERED, EventKind.ORDER_RESTATED, EventKind.ORDER_REPLACED}
        numbers = Random(1)
        assert self.outcome(lambda: 100) == one_by_one
        assert self.outcome(lambda: numbers.randrange(1, 40)) == one_by_one
