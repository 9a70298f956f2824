"""A dry run of several commands: the engine executes them on a copy of the state."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from raftbook.engine.exchange import Exchange
from raftbook.engine.instrument.amounts import decimal_text
from raftbook.formats.json import Json, event_to_json
from raftbook.queries import State
from raftbook.queries.adjustments import warning_of_dividends
from raftbook.queries.references import answer_to, is_held
from raftbook.vocabulary.commands import OF_MONEY, Capture, Command, Entry, Release, Run

_ORIGIN: Final = "dry-run"


@dataclass
class _Copy:
    exchange: Exchange


def rehearse(state: State, commands: Sequence[Command], now: int, *, is_copy: bool) -> Iterator[Json]:
    """Yields the outcome of each command, as if they were the log's next entry. Copies the state unless `is_copy`."""
    if not commands:
        return
    exchange = state.exchange if is_copy else Exchange.from_snapshot(state.exchange.to_snapshot(), trust_closed=True)
    # Disable the heartbeat hook: a forked child must not send heartbeats for its node.
    exchange.writer.on_long_work = None
    run = Run(_ORIGIN, exchange.watermarks.get(_ORIGIN, 0) + 1, tuple(commands))
    executions = [one for one in exchange.apply(exchange.log_index + 1, Entry(now, (run,))) if one.origin == _ORIGIN]
    for command, execution in zip(commands, executions, strict=True):
        events = [event_to_json(event, exchange.instruments) for event in execution.events]
        outcome: Json = {"status": "accepted" if execution.accepted else "rejected", "events": events}
        if not execution.accepted:
            outcome |= {name: events[-1][name] for name in ("reason", "detail") if events[-1].get(name) is not None}
        elif warnings := [*filter(None, (warning_of_dividends(_Copy(exchange), command), _of_debts(exchange, events)))]:
            outcome["warning"] = "\n".join(warnings)
        yield outcome


def repeats_among(state: State, commands: Sequence[Any]) -> tuple[State, dict[int, Command]]:
    """Returns a small state on which to rehearse the payments whose references are used, and those by position.

    Such a payment moves nothing, so its answer depends only on the assets and on its reference. O(commands + assets).
    """
    exchange, repeats = Exchange(feature_level=state.exchange.feature_level), {}
    exchange.funds.assets.update(state.exchange.funds.assets)
    for place, one in enumerate(commands):
        if not isinstance(one, OF_MONEY) or (
            isinstance(one, Capture | Release) and is_held(state, one.account, one.reference)
        ):
            continue
        if (known := answer_to(state, one.account, one.reference)) is not None:
            exchange.references.remember(known)
        if known is not None or one.found_terms is not None:
            repeats[place] = one
    return _Copy(exchange), repeats


def _of_debts(exchange: Exchange, events: list[Json]) -> str | None:
    """Returns a warning that names the accounts that pay in these events and end up in debt, or None."""
    paid = [one for one in events if one["event"] == "money_moved" and str(one["amount"]).startswith("-")]
    debts = [
        f"{balance.account} would owe {decimal_text(-balance.free.mantissa, balance.free.decimals)} {balance.asset}"
        for account, asset in dict.fromkeys((str(one["account"]), str(one["asset"])) for one in paid)
        for balance in exchange.balances(account, asset)
        if balance.free.mantissa < 0
    ]
    return f"after the last command, {', '.join(debts)}" if debts else None
