"""Every script of tests/engine/scripts answers as written; `pytest --rewrite` writes new answers."""

import re
from functools import cache
from pathlib import Path

import pytest
from msgspec.structs import replace

from raftbook.engine import (
    EventKind,
    OrderStatus,
    OrderType,
    Reason,
    Rejection,
    SelfTradePrevention,
    TimeInForce,
    TradingStatus,
)
from raftbook.extras.simulator.oracle.naive_exchange import NaiveExchange
from raftbook.vocabulary.types import NO_ORIGIN
from tests.engine.scripting import SEPARATOR, Session, run_script
from tests.engine.side_by_side import assert_equal_sessions
from tests.support.releases import RELEASED_LEVEL

SCRIPTS = sorted((Path(__file__).parent / "scripts").glob("*.txt"))

pytestmark = pytest.mark.xdist_group("scripts")


@cache
def played(path: Path):
    return run_script(path.read_text())


def executions_of(path: Path):
    return played(path)[1]


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_each_script_gives_its_recorded_output(path: Path, request: pytest.FixtureRequest):
    written = path.read_text()
    answered, _ = played(path)
    if request.config.getoption("--rewrite"):
        assert_keeps_released_answers(written, answered)
        path.write_text(answered)
    else:
        assert answered == written


class WithoutRestarts(Session):
    def restart_from_snapshot(self):
        """A restart would drop the engine's caches, and hide one that is stale."""


@pytest.mark.wide
@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_scripts_give_the_same_output_with_and_without_engine_restarts(path: Path):
    assert run_script(path.read_text(), WithoutRestarts())[0] == played(path)[0]


def assert_keeps_released_answers(written: str, answered: str) -> None:
    for before, now in zip(written.strip().split("\n\n"), answered.strip().split("\n\n"), strict=True):
        if any(int(level) > RELEASED_LEVEL for level in re.findall(r"level_raised (\d+)", now)):
            return
        if before.partition(f"\n{SEPARATOR}")[2]:
            assert now == before, (
                "--rewrite changes no answer of a released feature level. If you changed the engine, put the change "
                "behind a new level. If you changed only the script, delete the answers that shall be written again"
            )


def test_the_recorded_output_of_released_feature_levels_cannot_be_rewritten():
    released, new = (f"level {n}\n----\n- level_raised {n}\n\ntick" for n in (RELEASED_LEVEL, RELEASED_LEVEL + 1))
    assert_keeps_released_answers(released, f"{released}\n----\nyes")
    assert_keeps_released_answers(f"{new}\n----\nno", f"{new}\n----\nyes")
    with pytest.raises(AssertionError, match="changes no answer"):
        assert_keeps_released_answers(f"{released}\n----\nno", f"{released}\n----\nyes")


class BesideTheOracle(Session):
    """What the engine answers, the oracle answers as well; it only leaves out the words of a refusal."""

    def start(self, **limits):
        super().start(**limits)
        self.oracle = NaiveExchange(**limits)

    def limit_work(self, limits):
        super().limit_work(limits)
        self.oracle.work_limits = limits

    def apply_entry(self, log_index, entry):
        executions = super().apply_entry(log_index, entry)
        assert [without_details(execution) for execution in executions] == self.oracle.apply(log_index, entry)
        assert_equal_sessions(self.exchange, self.oracle)
        return executions


def without_details(execution):
    events = (replace(event, detail=None) if isinstance(event, Rejection) else event for event in execution.events)
    return execution.replaced(events=tuple(events))


@pytest.mark.campaign
@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_the_oracle_matches_the_engine_on_every_script(path: Path):
    """What is written in a script is then not only what the engine happened to answer when it was rewritten."""
    run_script(path.read_text(), BesideTheOracle())


@pytest.fixture(scope="module")
def all_events():
    return [event for path in SCRIPTS for execution in executions_of(path) for event in execution.events]


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_the_result_of_a_single_event_command_mentions_only_its_own_order(path: Path):
    """So the service need not hide anything in its report."""
    for execution in executions_of(path):
        if execution.event_count == 1 and execution.order is not None:
            assert execution.events[0].order.order_id == execution.order.order_id


def test_the_scripts_cover_every_reason_code(all_events):
    reached = {getattr(event, "reason", None) for event in all_events}
    assert [reason for reason in Reason if reason not in reached] == []


def test_the_scripts_cover_every_event_kind(all_events):
    reached = {event.kind for event in all_events}
    assert [kind for kind in EventKind if kind not in reached] == []
    late = {event.kind for event in all_events if getattr(event, "reason", None) is Reason.SUBMISSION_EXPIRED}
    assert late == {kind for kind in EventKind if kind.label.endswith("_rejected")}


def test_the_scripts_cover_every_order_status_except_rejected(all_events):
    reached = {event.order.status for event in all_events if getattr(event, "order", None) is not None}
    assert reached == set(OrderStatus) - {OrderStatus.REJECTED}


def test_the_scripts_cover_every_trading_status(all_events):
    reached = {event.status for event in all_events if event.kind is EventKind.STATUS_CHANGED}
    assert [status for status in TradingStatus if status not in reached] == []
    refused = {event.reason for event in all_events if event.kind is EventKind.ORDER_REJECTED}
    assert {Reason.INSTRUMENT_HALTED, Reason.INSTRUMENT_CLOSED, Reason.INSTRUMENT_IN_AUCTION} <= refused


@pytest.mark.parametrize(
    ("field", "values"),
    [
        ("order_type", OrderType),
        ("time_in_force", TimeInForce),
        ("self_trade_prevention", SelfTradePrevention),
    ],
)
def test_the_scripts_cover_acceptance_and_cancellation_of_every_kind_of_order(all_events, field, values):
    for kind in (EventKind.ORDER_ACCEPTED, EventKind.ORDER_CANCELED):
        reached = {getattr(event.order, field) for event in all_events if event.kind is kind}
        assert [value for value in values if value not in reached] == []


def test_the_scripts_cover_a_rejection_of_every_order_type_and_time_in_force(all_events):
    refused = [event.command for event in all_events if event.kind is EventKind.ORDER_REJECTED]
    order_types = {order.order_type for order in refused}
    assert [order_type for order_type in OrderType if order_type not in order_types] == []
    times_in_force = {order.time_in_force for order in refused}
    assert [time_in_force for time_in_force in TimeInForce if time_in_force not in times_in_force] == []


def test_the_scripts_cover_time_driven_events():
    executions = [execution for path in SCRIPTS for execution in executions_of(path)]
    reached = {event.kind for execution in executions if execution.origin == NO_ORIGIN for event in execution.events}
    assert {kind.label for kind in reached} == {
        "order_canceled",
        "order_triggered",
        "order_activated",
        "order_restated",
        "indicative_changed",
        "account_changed",
        "hold_changed",
        "session_forgotten",
        "status_changed",
        "trade",
        "auction_uncrossed",
        "position_settled",
    }


def test_the_scripts_cover_a_resent_order_for_each_rejection_reason(all_events):
    refusals = [event for event in all_events if isinstance(event, Rejection)]
    reached = {event.reason for event in refusals if event.kind is EventKind.ORDER_REJECTED}
    repeated = {event.reason for event in refusals if event.kind is EventKind.ORDER_REJECTED and event.duplicate}
    assert repeated == reached - {Reason.SUBMISSION_EXPIRED}


def test_per_symbol_sequences_have_no_gaps():
    for path in SCRIPTS:
        last = {}
        for execution in executions_of(path):
            for event in execution.events:
                if getattr(event, "sequence", None) is not None:
                    assert event.sequence == last.get(event.symbol, 0) + 1
                    last[event.symbol] = event.sequence
