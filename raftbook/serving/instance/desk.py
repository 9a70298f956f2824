"""The desk of an instance: a shard gateway's, with the venue as its one upstream. Books and trades are local.

A local client must show the instance's own key, so that other users of the machine cannot trade with it. The venue
decides what that key may do.
"""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import Collection, Mapping
from functools import partial
from typing import Final, NoReturn

from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.errors import InvalidCommandError, ProblemError
from raftbook.formats.json import DEFAULT_ACCOUNT, OPERATIONS, value_of_field
from raftbook.records.feed import AccountBalances, AccountOrders, AccountPositions, Channel, MarketChannel
from raftbook.security.authentication import unauthenticated
from raftbook.serving.desk.caller import Caller, Rules
from raftbook.serving.desk.desk import Client, Place, SubscriptionOptions, Visit
from raftbook.serving.desk.feeds.delivery import Subscription
from raftbook.serving.desk.keys import Keys
from raftbook.serving.instance.auditor import Auditor
from raftbook.serving.sharding.desk import ShardDesk, ShardVisit
from raftbook.serving.sharding.shard_map import VENUE, Routed, ShardMap
from raftbook.serving.sharding.shards import Shards, Upstream
from raftbook.vocabulary.records import KeyRecord
from raftbook.vocabulary.types import ALL_ACCOUNTS, IDENTIFIER_PATTERN

REVIEW_S: Final = 0.25
"""How often subscribers are told whether the books are stale."""


class _NoMap(ShardMap):
    """Everything goes to the venue. With a key for all accounts, those that trade here get their fills checked."""

    def __init__(self, auditor: Auditor, key: KeyRecord | None) -> None:
        super().__init__(VENUE, ())
        self._watch = auditor.tape_reader.watch if key is None or ALL_ACCOUNTS in key.accounts else lambda _: None

    def route(self, fields: Mapping[str, object]) -> Routed:
        op, account = value_of_field(fields.get("op")), value_of_field(fields.get("account")) or DEFAULT_ACCOUNT
        if op not in OPERATIONS:
            raise InvalidCommandError(f"op: must be one of {', '.join(OPERATIONS)}", "op")
        if op in ("new", "new_list") and isinstance(account, str) and IDENTIFIER_PATTERN.fullmatch(account):
            self._watch(account)
        # The client must see the ids, to know which commands it may send again.
        ids = {name: value_of_field(fields[name]) for name in ("client_order_id", "client_list_id") if name in fields}
        return Routed({**fields, **ids, "op": op}, (VENUE,))


def _only(key: KeyRecord, key_id: str) -> KeyRecord:
    if key_id != key.key_id:
        raise unauthenticated("an instance takes only the key that it was started with; use a node with any other key")
    return key


class InstanceDesk(ShardDesk):
    """`key` is the instance's own, or None if it has none. `origin` names it and its start, for signatures."""

    def __init__(self, venue: Upstream, auditor: Auditor, key: KeyRecord | None, origin: str) -> None:
        keys = None if key is None else Keys(origin, partial(_only, key))
        rules = Rules(current=None if keys is None else keys.current)
        super().__init__(Shards(_NoMap(auditor, key), {VENUE: venue}, VENUE), LimitsConfig(), rules, keys)
        self.venue = venue
        self.auditor = auditor
        self.origin = origin
        self.cluster_id = auditor.voters.cluster_id
        self.earlier_cluster_ids = ()
        self._visits: weakref.WeakSet[_InstanceVisit] = weakref.WeakSet()
        for account in () if key is None or ALL_ACCOUNTS in key.accounts else key.accounts:
            auditor.tape_reader.watch(account)

    @property
    def log_time_now(self) -> int:
        return self.venue.client.log_time_now

    @property
    def stale_since(self) -> int | None:
        return self.auditor.stale_since

    def visit(self, caller: Caller, client: Client) -> Visit:
        visit = _InstanceVisit(self, caller, client)
        self._visits.add(visit)
        return visit

    async def tell_staleness(self) -> NoReturn:
        """Tells subscribers when the books go stale, and when they are confirmed again."""
        while True:
            await asyncio.sleep(REVIEW_S)
            for visit in list(self._visits):
                visit.tell_staleness()


class _InstanceVisit(ShardVisit):
    def __init__(self, desk: InstanceDesk, caller: Caller, client: Client) -> None:
        super().__init__(desk, caller, client)
        self._auditor = desk.auditor
        self._venue = desk.venue.client
        self._delivery = desk.auditor.tape_reader.delivery
        self._local: dict[Place, Subscription] = {}
        self._was_told_stale = False

    def tell_staleness(self, *, is_subscribing: bool = False) -> None:
        since = self._auditor.stale_since
        if (since is not None) != self._was_told_stale and (is_subscribing or self.subscriptions):
            self._was_told_stale = since is not None
            self.client.tell_stale(since, None)

    @property
    def subscriptions(self) -> Collection[Place]:
        return [*self._local, *super().subscriptions]

    def place_of(self, channel: Channel) -> Place:
        return channel.key[:2]

    def _subscribe(self, place: Place, channel: Channel, options: SubscriptionOptions) -> None:
        def fail(problem: Exception) -> None:
            self.unsubscribe(place)
            options.fail(problem)

        self.unsubscribe(place)
        self.tell_staleness(is_subscribing=True)
        venue, after, interval_ms = self._venue, options.after, round(1000 * options.interval_s) or None
        if isinstance(channel, MarketChannel):
            options = options._replace(fail=fail)
            self._local[place] = self._delivery.subscribe(self.caller.name, self.client.outlet, channel, *options)
        elif isinstance(channel, AccountOrders):
            self.forward(
                place, VENUE, venue.own_orders(channel.account, symbol=channel.symbol, from_sequence=after), options
            )
        elif isinstance(channel, AccountBalances):
            self.forward(place, VENUE, venue.own_balances(channel.account, interval_ms=interval_ms), options)
        elif isinstance(channel, AccountPositions):
            self.forward(place, VENUE, venue.own_positions(channel.account, interval_ms=interval_ms), options)
        else:
            raise ProblemError(403, "not_at_instance", "an instance does not pass the tape on; subscribe at a node")

    def unsubscribe(self, place: Place) -> int | None:
        subscription = self._local.pop(place, None)
        if subscription is None:
            return super().unsubscribe(place)
        self._delivery.unsubscribe(subscription)
        return subscription.position
