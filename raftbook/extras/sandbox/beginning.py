"""Writes the nodes' initial data folders, which each reset reuses: a snapshot, and a database of past trades."""

import shutil
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from random import SystemRandom
from typing import Final

from raftbook.basics.file_names import HISTORY_PATH
from raftbook.cluster.member.signing_key import signer_of
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.replication.network.binding import new_cluster_id
from raftbook.cluster.replication.storage.disk import FileDisk
from raftbook.engine.book.closed_orders import KEPT_IN_ALL
from raftbook.errors import ConfigError
from raftbook.extras.sandbox.market.past import earliest, past
from raftbook.extras.sandbox.market.traders import TRADERS, Traders
from raftbook.extras.sandbox.plan import Plan
from raftbook.records.history.selection import items_of
from raftbook.records.history.store import Store
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import RawRun, encode_command, encode_entry
from raftbook.vocabulary.commands import Command, RaiseLevel, SetAccountLimits
from raftbook.vocabulary.events import Rejection
from raftbook.vocabulary.execution import EntryResult
from raftbook.vocabulary.types import CLOSED_ORDERS_KEPT, CONFIGURATION_ORIGIN, NEWEST_LEVEL

_ENTRIES_AT_ONCE: Final = 1_000
_TERM: Final = 1


def write_beginning(plan: Plan, folder: Path) -> None:
    """Makes a folder for each node in `folder`. Raises ConfigError if the exchange refuses a market."""
    config, now = plan.config, time.time_ns()
    state = StateMachine()
    exchange = state.exchange
    founding = [RaiseLevel(NEWEST_LEVEL), *(node.to_command() for node in config.nodes), *config.founding_commands]
    # The simulated traders provide all liquidity, so they get no account limits.
    founding += [*config.founding_limits, *(SetAccountLimits(account, 0, 0) for account in TRADERS)]
    # Put the signing keys into the snapshot now. Otherwise the list of voters would change after each reset.
    for node in config.nodes:
        with closing(FileDisk(config.node_folder(node.id, folder), "os")) as disk:
            founding.append(node.to_command()._replace(signing_key=signer_of(disk, node.id).logged_key))
    results = [_accepted(_apply(state, earliest(now), founding))]
    results.append(_accepted(_apply(state, earliest(now), Traders(plan.values, plan.seed).opening(exchange))))
    # Keep few closed orders, since every reset loads them. But `kept` also limits the remembered transfer ids, to
    # KEPT_IN_ALL * `kept`, so it must be large enough for the deposits made so far.
    exchange.registry.closed.kept = len(exchange.references.queue or ()) // KEPT_IN_ALL + 1 + len(plan.pairs)
    histories = [config.node_folder(node.id, folder) / HISTORY_PATH for node in config.nodes]
    for history in histories:
        history.parent.mkdir(parents=True)
    with closing(Store(histories[0], is_durable=False)) as store:
        entries = past(exchange, plan.pairs, plan.prices, plan.values, plan.seed, now, store.add_candles)
        for timestamp, commands in entries:
            if len(results) == _ENTRIES_AT_ONCE:
                _keep(store, state, results)
            results.append(_apply(state, timestamp, commands))
        _keep(store, state, results)
        while not store.upkeep.is_packed:
            store.upkeep.pack()
    for history in histories[1:]:
        shutil.copyfile(histories[0], history)
    exchange.registry.closed.kept = CLOSED_ORDERS_KEPT
    cluster_id, voters = new_cluster_id(SystemRandom()), tuple(node.id for node in config.nodes)
    state.advance(state.index, voters, cluster_id)
    snapshot = state.to_snapshot()
    for node_id in voters:
        path = config.node_folder(node_id, folder)
        with closing(StorageFolder.open(path, config.cluster.name, node_id, "os")) as storage:
            storage.snapshots.write(state.index, _TERM, snapshot)
            storage.snapshots.adopt(state.index, _TERM)
            storage.journal.reset(state.index, _TERM, voters)
            storage.wal.record_voter(True)
            storage.begin_anew(cluster_id, voters)


def _apply(state: StateMachine, timestamp: int, commands: Sequence[Command]) -> EntryResult:
    sequence = state.watermarks.get(CONFIGURATION_ORIGIN, 0) + 1
    run = RawRun(CONFIGURATION_ORIGIN, sequence, tuple(map(encode_command, commands)))
    return state.apply(state.index + 1, encode_entry(timestamp, [run]))


def _accepted(result: EntryResult) -> EntryResult:
    for execution in result:
        if isinstance(refusal := execution.events[-1], Rejection):
            raise ConfigError(f"the exchange refuses {refusal.command[0]}: {refusal.detail or refusal.reason}")
    return result


def _keep(store: Store, state: StateMachine, results: list[EntryResult]) -> None:
    """Writes the trades and transfers in `results` to the history database, and clears `results`."""
    events = b"".join([result.events for result in results])
    store.add(state.index, items_of(events, sum(result.event_count for result in results), b"", 0), state.chain_digest)
    results.clear()
