"""ARCHITECTURE.md names the files that an order passes. Here one passes them."""

from __future__ import annotations

import asyncio
import json
import re
import sys
from pathlib import Path

import pytest
from websockets.asyncio.client import connect

import raftbook
from raftbook.serving.process.node_app import NodeApp
from tests.support.server import serve
from tests.support.single_node import single_node

PACKAGE = Path(raftbook.__file__).parent

ORDERS = 30
ALWAYS_AT_WORK = {
    "cluster/node/pulse.py",
    "cluster/node/handover_keeper.py",
    "cluster/node/own_record.py",
    "cluster/node/replaced_states.py",
    "basics/jobs.py",
    "basics/garbage_collector.py",
    "cluster/node/snapshots.py",
    "security/logs.py",
    "vocabulary/types.py",
}
"""Types, and what a node does every 10 ms. On a slow machine, an order takes longer, and the node logs that."""
WITH_A_FAST_DISK = {"cluster/replication/membership.py"}
"""Only then does the node ask whether the other voters are a majority."""


def named_files():
    page = (PACKAGE / "ARCHITECTURE.md").read_text()
    path = page.split("## The path of an order")[1].split("\n## ")[0]
    return set(re.findall(r"`([\w/]+\.py)`", path))


async def files_passed(stream, number):
    """By an order whose numbers are new: those that a node has read before, it does not read again."""
    order = {"op": "new", "symbol": "ACME", "account": "alice", "client_order_id": f"a{number}", "side": "buy"}
    order |= {"price": f"{5_731 + number}.01", "quantity": str(8_642 + number)}
    passed = set()

    def note(frame, event, _):
        if event == "call" and frame.f_code.co_filename.startswith(f"{PACKAGE}/"):
            passed.add(str(Path(frame.f_code.co_filename).relative_to(PACKAGE)))

    sys.setprofile(note)
    try:
        await stream.send(json.dumps(order))
        assert json.loads(await stream.recv())["report"]["status"] == "accepted"
        while "records/feed/symbol_feed.py" not in passed:  # noqa: ASYNC110 - the feed follows the report, and tells nobody.
            await asyncio.sleep(0.001)
    finally:
        sys.setprofile(None)
    return passed


@pytest.mark.interpreted
async def test_the_path_of_an_order_is_the_documented_one(tmp_path):
    """Some files run from time to time, and so perhaps while an order is on its way. Not every order meets them."""
    instrument = {"op": "add_instrument", "symbol": "ACME", "price_decimals": 2, "quantity_decimals": 0}
    async with (
        asyncio.timeout(60),
        single_node(tmp_path) as node,
        serve(NodeApp(node)) as url,
        connect(f"{url.replace('http', 'ws')}/v1/stream") as stream,
    ):
        await stream.send(json.dumps(instrument))
        await stream.recv()
        passed = [await files_passed(stream, number) for number in range(ORDERS)]

    by_all, by_any = set.intersection(*passed), set.union(*passed)
    unnamed = sorted(by_all - ALWAYS_AT_WORK - WITH_A_FAST_DISK - named_files())
    assert not unnamed, f"the page does not name {unnamed}"
    assert sorted(named_files() - by_any) == [], "an order does not pass these files"
