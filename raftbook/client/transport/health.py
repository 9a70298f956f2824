"""Distinguishes a failed node from a pause of the whole cluster, by asking whether the other nodes are ready."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from itertools import count
from typing import Final

from raftbook.client.policy.backoff import backoff_s
from raftbook.client.policy.failures import LostAnswerError
from raftbook.client.policy.nodes import Nodes
from raftbook.client.policy.pacing import LONGEST_THROTTLE_S
from raftbook.client.policy.slots import first_of
from raftbook.client.transport.http import HttpExchange
from raftbook.errors import RaftbookError

SUSPECT_S: Final = 1.0
"""The wait for an answer after which the client suspects its node, and checks whether other nodes are ready."""
READY_TIMEOUT_S: Final = 1.0
"""A suspected node has failed if its answer takes this much longer than that of a ready node."""
ASK_AGAIN_S: Final = 0.25
LONGEST_PAUSE_S: Final = 1.25
type _Leave = Callable[[HttpExchange, Nodes, str], Awaitable[None]]


def probe_pause_s(failures: int, longest_s: float = LONGEST_PAUSE_S) -> float:
    """Returns the pause before the next readiness check of a node.

    The first pauses are short, so that the end of an election is noticed quickly.
    """
    return max(ASK_AGAIN_S, backoff_s(failures, ASK_AGAIN_S / 2, longest_s))


async def is_ready(http: HttpExchange, url: str, timeout_s: float | None = None) -> bool:
    """Whether the node answers in time, belongs to the client's cluster, and works with a majority."""
    try:
        async with asyncio.timeout(timeout_s):
            return http.is_own_cluster((await http.ask_ready(url)).headers)
    except RaftbookError, TimeoutError:
        return False


async def first_ready(
    http: HttpExchange, urls: Iterable[str], *, longest_pause_s: float = LONGEST_PAUSE_S, is_urgent: bool = True
) -> str:
    """Waits until one of `urls` is ready, and returns it. See `HttpExchange.wait_to_probe` for `is_urgent`."""

    async def when_ready(url: str, delay_s: float) -> str:
        await asyncio.sleep(delay_s)
        if not is_urgent:
            await http.back_off(url)
        failures = count(1)
        while not await is_ready(http, url):
            await http.wait_to_probe(url, probe_pause_s(next(failures), longest_pause_s), is_urgent=is_urgent)
        return url

    return await first_of(*(when_ready(url, place * ASK_AGAIN_S) for place, url in enumerate(urls)))


async def another_ready_node(http: HttpExchange, nodes: Nodes, *urls: str) -> str:
    """Waits until a node other than `urls` is ready, and returns its URL."""
    return await first_ready(http, [other for other in nodes.round() if other not in urls])


async def leave_throttling_proxy(http: HttpExchange, nodes: Nodes) -> None:
    """Moves the client from a proxy that answers 429 to another address, if one is ready soon.

    An address that has answered 429 itself comes last, and only after its own back-off.
    """
    url, now = nodes.current, asyncio.get_running_loop().time()
    others = sorted(nodes.after(url), key=lambda one: http.throttles[one].is_recent(now))
    if others and http.throttles[url].is_recent(now):
        with suppress(TimeoutError):
            async with asyncio.timeout(LONGEST_THROTTLE_S):
                nodes.move_on(url, to=await first_ready(http, others, is_urgent=False))


async def leave_if_failed(http: HttpExchange, nodes: Nodes, url: str) -> None:
    """Waits until another node is ready while the one at `url` is not, and then moves the client there."""
    for rounds in count(1):
        other = await another_ready_node(http, nodes, url)
        if not await is_ready(http, url, http.probe_s(other) + READY_TIMEOUT_S):
            nodes.hangs[url] += 1
            nodes.move_on(url, to=other)
            return
        await asyncio.sleep(probe_pause_s(rounds))


def not_ready(url: str) -> LostAnswerError:
    return LostAnswerError(f"{url} did not answer, and is not ready")


@asynccontextmanager
async def watching(
    http: HttpExchange, nodes: Nodes, url: str, *, interrupts: bool = True, leave: _Leave = leave_if_failed
) -> AsyncIterator[None]:
    """Runs `leave` once the block has waited SUSPECT_S for the node at `url`.

    With `interrupts`, the block ends with LostAnswerError when the client has left the node.
    """

    async def watch() -> None:
        await leave(http, nodes, url)
        limit.reschedule(0 if interrupts else None)

    def start() -> None:
        if len(nodes) > 1:
            stack.callback(asyncio.create_task(watch(), name="watch the node").cancel)

    limit = asyncio.timeout(None)
    try:
        async with limit, AsyncExitStack() as stack:
            stack.callback(asyncio.get_running_loop().call_later(SUSPECT_S, start).cancel)
            yield
    except TimeoutError as error:
        raise (not_ready(url) if limit.expired() else error) from None
