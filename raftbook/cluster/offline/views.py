"""Entries, replayed states and a whole folder as JSON objects, ready for `formats.json.dumps`."""

from collections.abc import Iterable, Iterator, Mapping

from raftbook.formats.json import Json, command_to_json, event_to_json
from raftbook.vocabulary import decode_command, split_entry
from raftbook.vocabulary.command_bytes import without_stamp
from raftbook.vocabulary.commands import SESSION_COMMANDS, Command, LoggedCommand
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.key_bytes import after_mark, key_json
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.stamp_bytes import AdmissionRefusal
from raftbook.vocabulary.stamps import Stamped
from raftbook.vocabulary.types import NO_ORIGIN
lazy from raftbook.cluster.offline.log_entry import LogEntry, Replay
lazy from raftbook.cluster.offline.stored_node import StoredNode


def entry_to_json(entry: LogEntry) -> Json:
    """Returns an entry as JSON, with its commands as they were sent. An invalid command has only a `detail`.

    `commands[].command` has the form that the command line accepts, except for FIX session commands and an interface's
    refusals. `commands[].stamp` is the stamp as the log has it, with a hashed sender. A command with a key's mark has
    `key`, `key_id` and `for_all_accounts`.
    """
    decoded = entry.decode()
    json: Json = {"log_index": entry.log_index, "term": entry.term, "kind": decoded.kind.value}
    if decoded.timestamp is not None:
        json["timestamp"] = decoded.timestamp
    if decoded.voters:
        json["voters"] = [*decoded.voters]
    if entry.cluster_id is not None:
        json["cluster_id"] = entry.cluster_id
    json["size_bytes"] = len(entry.raw)
    _, raw_runs = split_entry(entry.payload or b"") or (0, ())
    keys = (raw[1 : after_mark(raw, 0, len(raw))] for run in raw_runs for raw in run.raw_commands)
    json["commands"] = [
        {"origin": run.origin, "origin_sequence": sequence, "command": logged_to_json(command)}
        | ({"stamp": command.stamp.text()} if isinstance(command, Stamped) else {})
        | (key_json(key) if (key := next(keys)) else {})
        for run in decoded.runs
        for sequence, command in enumerate(run.commands, run.first_sequence)
    ]
    return json


def logged_to_json(logged: LoggedCommand | AdmissionRefusal) -> Json:
    """Like `command_to_json`, but also for FIX sessions and an interface's refusals, whose JSON is only for display."""
    command = without_stamp(logged)
    if isinstance(command, AdmissionRefusal):
        return {"op": "refused", "code": command.code, "detail": command.detail}
    if isinstance(command, Command):
        return command_to_json(command)
    json: Json = {"op": next(op for op, kind in SESSION_COMMANDS.items() if isinstance(command, kind))}
    for name, value in command._asdict().items():
        if isinstance(value, bytes):
            json[name] = command_to_json(decode_command(value))
        elif value is not None and value is not False:
            json[name] = getattr(value, "label", value)
    return json


def events_to_json(executions: Iterable[Execution], instruments: Mapping[str, Instrument]) -> Iterator[Json]:
    """The events of an entry, each with the submission that caused it.

    `origin` and `origin_sequence` are null if no submission did, as with expiries, schedules and payouts.
    """
    for execution in executions:
        is_submitted = execution.origin != NO_ORIGIN
        for event in execution.events:
            yield {
                **event_to_json(event, instruments),
                "origin": execution.origin if is_submitted else None,
                "origin_sequence": execution.sequence if is_submitted else None,
            }


def state_to_json(replay: Replay) -> Json:
    """Returns the digests and counts of the replay's current state. O(state), for the state digest.

    `timestamp` is log time, and `digest` is the chain digest that nodes report. `orders` counts the open orders, and
    `known_orders` adds the closed ones that are still remembered. `trades` counts all trades since the beginning.
    """
    state = replay.state
    exchange = state.exchange
    return {
        "log_index": state.index,
        "timestamp": exchange.time,
        "digest": state.chain_digest.hex(),
        "state_digest": state.state_digest(),
        "instruments": len(exchange.instruments),
        "orders": sum(len(account.open_orders) for account in exchange.registry.accounts.values()),
        "known_orders": len(exchange.registry.orders),
        "trades": exchange.writer.last_trade_id,
        "accounts": len({order.account for order in exchange.orders(open_only=False)}),
        "replayed_from": replay.begin_index,
        "replayed_commands": replay.command_count,
    }


def node_to_json(node: StoredNode) -> Json:
    """The node's identity, vote, log, snapshots and damage."""
    cluster, node_id = (None, None) if node.identity is None else node.identity
    damage = node.damage
    return {
        "folder": str(node.folder),
        "cluster": cluster,
        "cluster_id": None if node.binding is None else node.binding.cluster_id,
        "node": node_id,
        "term": node.term,
        "voted_for": node.voted_for,
        "voter": node.is_voter,
        "base_index": node.base_index,
        "first_index": node.first_index,
        "last_index": node.last_index,
        "known_committed_index": node.known_committed_index,
        "rebuildable": [list(indexes) for indexes in node.rebuildable_indexes()],
        "segments": [
            {
                "name": segment.name,
                "size_bytes": segment.size_bytes,
                "records": segment.record_count,
                "unread_bytes": segment.unread_bytes,
            }
            for segment in node.segments
        ],
        "snapshots": [
            {name: getattr(snapshot, name) for name in ("name", "index", "term", "size_bytes", "problem")}
            for snapshot in node.snapshots
        ],
        "damage": None if damage is None else {"file": damage.path, "offset": damage.offset},
        "problems": list(node.problems),
    }
