"""The pages' loops back off from busy nodes, and return in time. The tests count requests on a clock of their own."""

import pytest

from tests.support.browser.modules import blank, run  # noqa: F401 (a fixture)

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session"), pytest.mark.usefixtures("cluster")]

# Replaces the timers and the network. `pass(ms)` runs the timers, and `asked` and `dialled` have the times of requests.
WORLD = """
  let [now, timers, trouble] = [0, [], argument];
  const [asked, dialled, channel] = [[], [], new MessageChannel()];
  const settle = () => new Promise((resolve) => { channel.port1.onmessage = resolve; channel.port2.postMessage(0); });
  performance.now = () => now;
  Math.random = () => 0.5;
  window.setTimeout = (call, ms) => { const timer = { at: now + ms, call }; timers.push(timer); return timer; };
  window.clearTimeout = (timer) => { timers = timers.filter((other) => other !== timer); };
  window.setInterval = () => {};
  const pass = async (ms) => {
    const end = now + ms;
    for (await settle(); timers.sort((one, other) => one.at - other.at)[0]?.at <= end; await settle()) {
      const timer = timers.shift();
      now = timer.at;
      timer.call();
    }
    now = end;
  };
  window.fetch = async (url) => {
    if (!url.endsWith("/healthz")) asked.push(now);
    if (trouble === "refused") throw new TypeError("Failed to fetch");
    if (trouble === "slow") throw new DOMException("timed out", "TimeoutError");
    const status = trouble === "busy" ? 503 : 200;
    return { status, ok: status === 200, headers: new Headers(), clone() { return this; },
             text: async () => "urn:raftbook:", json: async () => ({}) };
  };
  window.WebSocket = class {
    static OPEN = 1;
    readyState = 1;
    constructor() { dialled.push(now); setTimeout(() => this.onopen(), 10); }
    send() { if (trouble === "drops") setTimeout(() => this.onclose({ code: 1006 }), 10); }
    close() {}
  };
  const list = new nodes.NodeList(location.origin);
  const credentials = { key: null, headers: async () => ({}), streamMessage: async () => null };
  const reader = new api.Api(list, credentials);
  const connect = () => new stream.Stream(list, credentials, reader, () => {}).start();
"""
OUTAGE = """
  reader.every(1_000, () => reader.get("/v1/cluster").catch(() => null));
  await pass(60_000);
  const counts = [asked.length, dialled.length];
  trouble = null;
  await pass(10_000);
  return [...counts, asked[counts[0]] - 60_000, asked.at(-1) - asked.at(-2)];
"""


async def outage(page, trouble: str, *, has_stream: bool) -> list[float]:
    """Returns the reads and the connections of a minute, the delay of the next read, and the interval afterwards."""
    await page.reload()
    return await run(page, "api nodes stream", WORLD + "connect();" * has_stream + OUTAGE, trouble)


@pytest.mark.parametrize(
    ("trouble", "has_stream", "reads"),
    [("busy", True, 34), ("slow", True, 11), ("busy", False, 34), ("refused", True, 60), ("refused", False, 60)],
)
async def test_reads_back_off_unless_connections_are_refused(blank, trouble, has_stream, reads):  # noqa: F811
    """Only the slow node keeps the stream away. Otherwise nothing would end a long back-off, so it stays short."""
    asked, _, delay_ms, interval_ms = await outage(blank, trouble, has_stream=has_stream)
    assert (asked, interval_ms) == (reads, 1_000)
    assert delay_ms <= 2_000


async def test_the_stream_backs_off_from_a_node_that_drops_each_connection(blank):  # noqa: F811
    assert (await outage(blank, "drops", has_stream=True))[1] <= 43
