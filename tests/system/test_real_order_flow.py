"""The first 10,000 commands of a real day through three real nodes, whose leader is killed half-way."""

import asyncio
import gzip
import itertools
import json
import subprocess
import time
from contextlib import contextmanager
from typing import TYPE_CHECKING

import pytest

from raftbook.extras.local_cluster.log_check import OF_OPERATORS
from raftbook.formats.json import command_to_json, dumps, report_to_json
from raftbook.vocabulary.commands import AddInstrument, Tick
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.types import Number
from tests.support.recorded_flow import read_recorded_flow
from tests.system.clients import Clients
from tests.system.raftbook_command import command_of, environment, raftbook
from tests.system.stopped_nodes import replay
from tests.system.system_cluster import DEADLINE_S

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.support.recorded_flow import RecordedCommand

pytestmark = pytest.mark.campaign

FLOW_FILE = "AMZN_flow_5.csv.gz"
BOOK_FILE = "AMZN_2012-06-21_34200000_57600000_orderbook_5.csv.gz"
LAST_ROW = 9_442
LEVELS = 5
NO_PRICE = 9_999_999_999
AMZN = AddInstrument("AMZN", 4, 0, Number(1, 4), Number(1, 0))
HOUR_NS = 3600 * 10**9


@pytest.fixture
def flow(order_flow_data: Path) -> list[RecordedCommand]:
    return read_recorded_flow(order_flow_data / FLOW_FILE, "amzn", LAST_ROW)


@pytest.fixture
def expected_book(order_flow_data: Path, flow: list[RecordedCommand]) -> dict[str, list[list[str]]]:
    """The best levels after the last command, as Nasdaq had them."""
    with gzip.open(order_flow_data / BOOK_FILE, "rt") as lines:
        line = next(itertools.islice(lines, flow[-1].row - 1, None))
    values = [int(value) for value in line.split(",")]
    book: dict[str, list[list[str]]] = {"bids": [], "asks": []}
    for place in range(0, len(values), 4):
        for side, (price, size) in (("asks", values[place : place + 2]), ("bids", values[place + 2 : place + 4])):
            if abs(price) != NO_PRICE:
                book[side].append([f"{price // 10_000}.{price % 10_000:04d}", str(size)])
    return book


async def test_every_book_matches_nasdaqs_after_the_leader_is_killed_halfway(
    make_cluster, tmp_path, flow, expected_book
):
    cluster = make_cluster(instruments=[AMZN])
    leader = await cluster.start_and_elect()
    follower, _ = cluster.others(leader)

    file = tmp_path / "commands.jsonl"
    # The test is of failover, not of lateness: on a busy machine an election may take longer than an order lives.
    not_after = time.time_ns() + HOUR_NS
    sent = [recorded.command._replace(not_after=not_after) for recorded in flow]
    file.write_bytes(b"".join(dumps(command_to_json(command)) + b"\n" for command in sent))

    with submitting(file, cluster.url(follower)) as process:
        async with asyncio.timeout(4 * DEADLINE_S):
            # The command waits while its pipe is full. So it cannot finish before the kill, however late that comes.
            lines = await asyncio.to_thread(list, itertools.islice(process.stdout, len(sent) // 2))
            cluster.kill(leader)
            rest = asyncio.create_task(asyncio.to_thread(list, process.stdout))
            await cluster.wait_for_leader_among(*cluster.others(leader))
            cluster.start(leader)
            lines += await rest
        said = process.stderr.read().decode()
        assert process.wait(DEADLINE_S) == 0, said
    assert f"{len(sent):,} accepted" in said
    reports = [json.loads(line) for line in lines]

    index, digest = await cluster.wait_for_rest()
    verified = raftbook("verify", "--url", cluster.url(follower), "--output", "json", folder=tmp_path)
    assert verified.returncode == 0, verified.stderr
    verification = json.loads(verified.stdout)
    assert verification["agree"]
    assert verification["odd"] == verification["missing"] == []
    async with Clients(cluster) as clients:
        for node_id in cluster.node_ids:
            book = (await clients.read(node_id, "/v1/book/AMZN", depth=str(LEVELS))).json()
            assert {side: book[side] for side in ("bids", "asks")} == expected_book, f"the book of {node_id}"

    assert await cluster.terminate() == {"n1": 0, "n2": 0, "n3": 0}
    for node_id in cluster.node_ids:
        log = replay(node_id, cluster.data_folder(node_id), index)
        assert log.is_whole
        assert (log.state.index, log.state.chain_digest.hex()) == (index, digest)
        log.state.exchange.check()
        executed = [one for one in log.executed if not isinstance(one.command, (*OF_OPERATORS, Tick))]
        assert [one.command for one in executed] == sent, f"{node_id}: each command once, in the order of the file"
        assert reports == [as_reported(one.execution, log) for one in executed]
        assert [makers_of(one.execution) for one in executed] == [
            [] if recorded.expected_maker is None else [recorded.expected_maker] for recorded in flow
        ]


def as_reported(execution, log):
    report = report_to_json(execution.origin, execution.sequence, execution, log.state.exchange.instruments)
    return json.loads(dumps(report))


def makers_of(execution):
    return [event.maker_client_order_id for event in execution.events if isinstance(event, Trade)]


@contextmanager
def submitting(file: Path, url: str) -> Iterator[subprocess.Popen[bytes]]:
    """`raftbook submit --file`, which writes its reports to a pipe; ended with the context."""
    command = command_of("submit", "--file", str(file), "--url", url, "--output", "json")
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, cwd=file.parent, env=environment(), **pipes) as process:
        try:
            yield process
        finally:
            process.kill()
