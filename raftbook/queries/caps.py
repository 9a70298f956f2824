"""Warns when the exchange nears one of its fixed capacity limits (caps)."""

from bisect import bisect_left
from collections.abc import Iterator
from operator import attrgetter

from raftbook.engine.book.closed_orders import KEPT_IN_ALL
from raftbook.queries import State
from raftbook.queries.attention import need
from raftbook.vocabulary.types import LEDGER_LEVEL, MOST_NODES, MOST_SESSIONS, TRANSFERS_KEPT_NS


def cap_needs(state: State, now_ns: int) -> Iterator[dict[str, str]]:
    """Yields an operator alert (a need) for each cap that is at least 80 % used. O(keys)."""
    exchange = state.exchange
    most_kept, transfers = KEPT_IN_ALL * exchange.registry.closed.kept, exchange.references.queue or ()
    if exchange.feature_level >= LEDGER_LEVEL:
        transfers = ()
    caps = (
        (
            sum(key.revoked_at is None for key in exchange.api_keys.records.values()),
            exchange.api_keys.most_keys,
            "valid API keys; revoke those that are not needed with `raftbook account revoke`",
        ),
        (
            len(exchange.adjustments.records),
            most_kept,
            "corrections and dividends; it never forgets one, so make routine payments with `raftbook transfer`",
        ),
        (
            len(transfers) - bisect_left(transfers, now_ns - TRANSFERS_KEPT_NS, key=attrgetter("time")),
            most_kept,
            "deposits, withdrawals and transfers in 30 days; `raftbook cluster upgrade` lifts this limit",
        ),
        (
            len(exchange.sessions.by_id),
            MOST_SESSIONS,
            "FIX sessions; list them with `raftbook fix sessions`, and remove unused ones with `raftbook fix forget`",
        ),
        (
            sum(session.is_drop_copy for session in exchange.sessions.by_id.values()),
            MOST_SESSIONS // 2,
            "drop copies of FIX; remove unused ones with `raftbook fix forget`",
        ),
        (
            sum(node.removed_at is None for node in exchange.nodes.values()),
            MOST_NODES,
            "nodes; remove observers with `raftbook cluster remove-node`, and give participants instances instead",
        ),
    )
    for used, most, what in caps:
        if 5 * used >= 4 * most:
            yield need("near_cap", f"the exchange has {used:,} of at most {most:,} {what}")
