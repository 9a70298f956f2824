"""Each interface serves a client whose clock is right, though the clock of one node is wrong."""

import time
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.cluster.replication.network.messages import WallClock
from raftbook.extras.fix import connection
from raftbook.serving.service import keys
from tests.extras.binance.conftest import open_market
from tests.extras.binance.signing import Trader
from tests.support.fix_text import stamp, wire
from tests.support.fix_venue import FixVenue
from tests.support.keyed_venue import ALICE, venue_of
from tests.support.memory_node import MemoryNode, make_config
from tests.support.waiting import until

SECOND_NS = 10**9
CASES = pytest.mark.parametrize(
    ("node_count", "wrong", "ahead_s"),
    [(3, "n1", -10), (3, "n1", -600), (3, "n1", 600), (2, "n1", -600), (2, "n1", 600), (2, "n2", -600)],
)


def config_of(node_count):
    return make_config(*(f"127.0.0.1:{8101 + number}" for number in range(node_count)))


def set_clock(monkeypatch, n1, wrong, ahead_s):
    """Moves the clock of the node `wrong`, as the members and the interfaces of n1 see it."""
    cluster, ahead_ns = n1.cluster_nodes, ahead_s * SECOND_NS
    cluster[wrong]._member._wall_clock_ns = lambda: cluster.wall_clock_ns() + ahead_ns

    def hear_clocks(node):
        for peer in cluster.keys() - {node.node_id}:
            node._member.received(peer, WallClock(cluster[peer]._member._wall_clock_ns()))

    monkeypatch.setattr(MemoryNode, "_hear_clocks", hear_clocks)
    n1.pass_time(0)
    if wrong == "n1":
        for module in (keys, connection):
            monkeypatch.setattr(module, "time", SimpleNamespace(time_ns=lambda: time.time_ns() + ahead_ns))


@CASES
async def test_a_signed_request_is_accepted_once_despite_a_wrong_node_clock(monkeypatch, node_count, wrong, ahead_s):
    venue = await venue_of(replace(config_of(node_count), security=SecurityConfig(require_keys=True)))
    set_clock(monkeypatch, venue.service, wrong, ahead_s)
    async with venue.unchecked_client(ALICE) as alice, venue.unchecked_client(None) as thief:
        answer = await alice.get("/v1/orders")
        assert answer.status_code == 200
        assert (await thief.send(answer.request)).json()["code"] == "replayed"
        assert (await alice.get("/v1/orders")).status_code == 200


@CASES
async def test_fix_sessions_keep_working_and_use_the_correct_sending_time(monkeypatch, node_count, wrong, ahead_s):
    async with FixVenue(config_of(node_count)) as venue:
        running = await venue.log_on()
        set_clock(monkeypatch, venue.node, wrong, ahead_s)
        for client in (running, await venue.log_on("bob")):
            client.send("35=1|112=now")
            fields = dict(field.split(b"=") for field in (await client.reader.read(999)).split(b"\x01")[:-1])
            sent_at = datetime.strptime(fields[b"52"].decode()[:17], "%Y%m%d-%H:%M:%S").replace(tzinfo=UTC)
            assert fields[b"35"] == b"0"
            assert abs(sent_at.timestamp() - time.time()) < 8
        late = await venue.connect("carol")
        late.writer.write(wire(f"35=A|98=0|108=30|{late.names}|34=1|52={stamp(time.time() - 300)}"))
        assert "correct the clock" in await late.next()


async def test_a_fix_logon_is_checked_against_the_nodes_current_clock(monkeypatch):
    async with FixVenue(config_of(2)) as venue:
        client = await venue.connect()
        await until(lambda: venue.interface._connections)
        set_clock(monkeypatch, venue.node, "n1", -600)
        client.writer.write(wire(f"35=A|98=0|108=30|{client.names}|34=1|52={stamp(time.time() - 600)}"))
        assert await client.next() == "35=A|98=0|108=30"


@pytest.mark.parametrize("ahead_s", [-10, 600])
async def test_the_binance_interface_uses_the_clock_of_the_majority(monkeypatch, ahead_s):
    node = MemoryNode(config_of(3))
    async with open_market(node) as client:
        set_clock(monkeypatch, node, "n1", ahead_s)
        node.pass_time(60 * SECOND_NS)
        now_ms = node.cluster_nodes.wall_clock_ns() // 10**6
        assert (await Trader(client, node, "alice").place("BUY", 1, "9.50", timestamp=now_ms))["status"] == "NEW"
