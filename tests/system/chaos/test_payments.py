"""Apps pay, hold and repeat old references, while nodes are killed, and histories lag, get lost and are rebuilt.

The exchange keeps only 50 references here, so nearly each repeat is known only to the histories.
"""

import asyncio
import os
import shutil
import signal
import time
from collections import Counter
from contextlib import suppress
from decimal import Decimal
from itertools import count, groupby
from random import Random

import pytest

from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.errors import RaftbookError
from raftbook.extras.simulator.ledger_workload import LedgerFlow
from raftbook.vocabulary.commands import WaiveReferences
from tests.support.prepared_processes import DEADLINE_S, PreparedCluster
from tests.support.processes.payments import begin_with_a_tiny_table, children_of
from tests.support.waiting import until

pytestmark = pytest.mark.campaign

ACCOUNTS = ("ann", "bob", "cat")
FAULTS = ("kill", "kill all", "lag", "lose the history", "lose the disk")


async def keep_paying(client, flow, reports):
    while True:
        commands = [one for _ in range(5) if not isinstance(one := flow.command(time.time_ns()), WaiveReferences)]
        with suppress(RaftbookError):  # The flow repeats some of these later, as an app would.
            reports += await client.submit_many(commands, wait_s=2)
        await asyncio.sleep(0.02)


async def suffer(cluster, fault, node_id):
    if fault == "lag":
        stopped = children_of(cluster.process_id(node_id))
        assert stopped
        for sent, pause_s in ((signal.SIGSTOP, 3), (signal.SIGCONT, 0)):
            for child in stopped:
                with suppress(ProcessLookupError):
                    os.kill(child, sent)
            await asyncio.sleep(pause_s)
        return
    victims = cluster.node_ids if fault == "kill all" else [node_id]
    cluster.kill(*victims)
    cluster.wait_for_history_to_end(node_id)
    if fault.startswith("lose"):
        shutil.rmtree(cluster.data_folder(node_id) / ("history" if fault == "lose the history" else ""))
    await asyncio.sleep(0.5)
    cluster.start(*victims)


def payment_of(event):
    return event.get("list_account", event["account"]), event["reference"], event.get("leg")


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 6))])
async def test_no_payment_counts_twice_no_list_runs_in_part_and_all_money_adds_up(tmp_path, seed):
    draw, reports, probes = Random(seed), [], count()
    with PreparedCluster(tmp_path, limits=LimitsConfig(snapshot_entries=100, log_retain_entries=10)) as cluster:
        begin_with_a_tiny_table(cluster, draw)
        await cluster.start_and_elect()
        urls = [*cluster.urls.values()]
        clients = [RaftbookClient(urls[at:] + urls[:at]) for at in range(len(ACCOUNTS))]
        client = clients[0]

        async def pays(node_id):
            report = await client.at(cluster.url(node_id)).deposit("probe", "USD", 1, reference=next(probes))
            return report["status"] == "accepted"

        async with asyncio.TaskGroup() as tasks:
            flows = [LedgerFlow(Random(f"{seed} {account}"), account) for account in ACCOUNTS]
            payers = [tasks.create_task(keep_paying(*pair, reports)) for pair in zip(clients, flows, strict=True)]
            for fault in draw.sample(FAULTS, len(FAULTS)):
                wanted = len(reports) + 200
                await until(lambda wanted=wanted: len(reports) > wanted, "payments", deadline_s=DEADLINE_S)
                await suffer(cluster, fault, draw.choice(cluster.node_ids))
                for one in cluster.node_ids:
                    awaited = f"{one} to pay after: {fault}"
                    await until(lambda one=one: pays(one), awaited, deadline_s=DEADLINE_S, ignoring=(RaftbookError,))
            for payer in payers:
                payer.cancel()

        await cluster.wait_for_equal_state(deadline_s=DEADLINE_S)
        assert (await client.verify()).agree
        paid, (totals,), holds = await client.transfers(), await client.money(), await client.holds()
        balances, ended = await client.balances(), [hold async for page in client.history("holds") for hold in page]
        await asyncio.gather(*(one.aclose() for one in clients))

    assert [name for name, times in Counter(map(payment_of, paid)).items() if times > 1] == []
    lists = [report["events"] for report in reports if report["status"] == "accepted" and "duplicate" not in report]
    answered = {payment_of(events[-1])[:2]: events for events in lists if "reference" in events[-1]}
    for name, legs in groupby((one for one in paid if "leg" in one), lambda one: payment_of(one)[:2]):
        numbers = [one["leg"] for one in legs][::-1]
        assert numbers == sorted({*numbers})
        assert name not in answered or numbers == [one["leg"] for one in answered[name] if "leg" in one]
    captured = Counter()
    for one in paid:
        if one.get("captured"):
            captured[one["account"], one.get("hold_reference", one["reference"])] += Decimal(one["amount"])
    with_captures = [hold for hold in (*holds, *ended) if "captured_amount" in hold]
    assert captured == {(one["account"], one["reference"]): Decimal(one["captured_amount"]) for one in with_captures}
    assert any(hold.get("captured_in_parts") for hold in with_captures)
    told = [event for report in reports for event in report["events"] if event["event"] == "transferred"]
    assert {*map(payment_of, told)} <= {*map(payment_of, paid)}
    signs = {"deposit": 1, "withdraw": -1, "transfer": 0}
    net_deposits = sum(signs[one["op"]] * Decimal(one["amount"]) for one in paid)
    assert net_deposits == Decimal(totals["net_deposits"]) == sum(Decimal(one["balance"]) for one in balances)
    assert {hold["status"] for hold in holds} == {"open"}
    first_at = {payment_of(one): at for at, one in enumerate(reversed(paid))}
    old = [one for one in told if one.get("duplicate") and first_at[payment_of(one)] < len(paid) // 10]
    assert any(one["log_index"] > paid[len(paid) // 2]["log_index"] for one in old), "no history had to answer"
