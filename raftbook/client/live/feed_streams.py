"""Chooses the node and the connection of a feed."""

import logging
import random
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Final

from raftbook.client.live.shared_connection import SharedConnection, Subscription, place_of
from raftbook.client.policy.backoff import random_share, reconnect_pause_s
from raftbook.client.policy.loops import PerLoop
from raftbook.client.transport.stream_connection import Streams, check_open
from raftbook.errors import ProblemError, UnreachableError

JITTER_S: Final = (0.05, 0.3)
"""The range of the random delay before a feed reconnects. It is short, since the prices age meanwhile."""

_log = logging.getLogger("raftbook.client")


class FeedPool:
    """The connections of a client's feeds in one event loop."""

    def __init__(self) -> None:
        self.jitter_s = random.SystemRandom().uniform(*JITTER_S)
        """The random delay before a feed reconnects, so that a failed node's clients do not all come at once.

        It is the same for all feeds of this pool, so they share each attempt.
        """
        self.share = random_share()
        """The random factor of the back-off between further attempts. It is the same for all feeds of this pool too."""
        self.chosen: SharedConnection | None = None
        """The connection that the last search for a feed's node has found, if that search avoided no feed address.

        New feeds try the node of this connection first.
        """
        self.warned_urls: set[str] = set()
        """The feed addresses whose failure has been logged."""
        self._connections: list[SharedConnection] = []

    async def join(self, streams: Streams, names: Mapping[str, object], url: str) -> Subscription:
        """Adds a subscription to a connection to `url`. Opens a connection if none has room. O(connections)."""
        self._connections = [one for one in self._connections if not one.has_ended]
        place = place_of(names)
        connection = next((one for one in self._connections if one.url == url and one.has_room(place)), None)
        if connection is None:
            self._connections.append(connection := SharedConnection(streams, url))
        return await connection.add(names)

    def move_feeds(self, leaves: Callable[[str], bool]) -> None:
        """Has the feeds at each address for which `leaves(url)` is true choose their node anew."""
        self.chosen = None
        for connection in self._connections:
            if leaves(connection.url):
                connection.leave()


class FeedStreams:
    """Finds connections for one feed: at the first of `feed_urls` that answers, or else at the nodes of `streams`."""

    def __init__(self, streams: Streams, pools: PerLoop[FeedPool], feed_urls: Sequence[str] = ()) -> None:
        self.nodes = streams.nodes
        self.feed_urls = list(feed_urls)
        self._streams = streams
        self._pools = pools

    def move_on(self, failed: str) -> None:
        self.feed_urls.sort(key=lambda url: url == failed)
        self.nodes.move_on(failed)

    @property
    def jitter_s(self) -> float:
        return self._pools.get().jitter_s

    def pause_s(self, failures: int, *, is_brief: bool) -> float:
        return reconnect_pause_s(failures, is_brief=is_brief, share=self._pools.get().share)

    async def open(self, names: Mapping[str, object], avoided: Collection[str], *, is_new: bool) -> Subscription:
        """Returns a subscription on a shared connection. Raises like `Streams.open`.

        It tries the `avoided` feed addresses last. A new feed first tries the node that the other feeds use, so that
        they do not each wait for a dead feed address.
        """
        streams, pool = self._streams, self._pools.get()
        check_open(streams.http)
        if self.feed_urls and self.nodes.are_listed is None:
            # First ask the client's own URLs, to learn its cluster and whether it talks to an instance.
            await streams.learn()
        if not self.nodes.are_listed:
            self.feed_urls.clear()  # At an instance, drop the feed addresses: they would bypass its checks.
        preferred = [url for url in self.feed_urls if url not in avoided and url not in self.nodes.distrusted]
        if preferred and is_new and pool.chosen is not None and not pool.chosen.has_ended:
            preferred.insert(0, pool.chosen.url)
        if (subscription := await self._join_any(names, preferred)) is None:
            try:
                await streams.learn()
                subscription = await streams.first(partial(pool.join, streams, names))
            except UnreachableError, ProblemError:
                subscription = await self._join_any(names, [url for url in self.feed_urls if url in avoided])
                if subscription is None:
                    raise
        if self.feed_urls and not avoided:
            pool.chosen = subscription.connection
        return subscription

    async def _join_any(self, names: Mapping[str, object], urls: Sequence[str]) -> Subscription | None:
        pool = self._pools.get()
        for url in dict.fromkeys(urls):
            try:
                return await pool.join(self._streams, names, url)
            except (UnreachableError, ProblemError) as error:
                if url in self.feed_urls and url not in pool.warned_urls:
                    pool.warned_urls.add(url)
                    reason = error.reasons.get(url, error) if isinstance(error, UnreachableError) else error
                    _log.warning("the feed address %s failed (%s); trying another address", url, reason)
        return None
