"""A node may be stopped in each state of a snapshot's writing. It stops cleanly, and starts with the same state."""

import os
import time

import pytest

from tests.support.cluster.service import TRADE, after_a_trade, leave, left_in, make_service
from tests.support.waiting import block_until, until
from tests.tiers import needs_linux

STATES = ["waits for adoption", "is being written", "has ended unnoticed", "has failed", "is abandoned", "is adopted"]

pytestmark = pytest.mark.real_loop


async def start_snapshot(service, state: str) -> int:
    """Brings a regular snapshot into this state. Returns the id of its process."""
    snapshots, member = service.loop.snapshots, service._member
    writer, is_in_history = snapshots.writer, snapshots.is_in_history
    index, term = member.snapshots.point()
    if state != "is adopted":
        snapshots.is_in_history = lambda asked: asked != index and is_in_history(asked)
    if state == "has failed":
        writer.start(index, term, lambda: os._exit(1))
    else:
        hangs = state in ("is being written", "is abandoned")
        writer.start(index, term, (lambda: time.sleep(600) or b"") if hangs else member.snapshots.encode_state)
    process_id = writer._child.process.process_id
    if state == "waits for adoption":
        await until(lambda: writer._written)
    elif state == "is adopted":
        await until(service._folder.snapshots.latest)
    service.loop.snapshots.review = lambda: None  # The state lasts until the stop.
    if state == "is abandoned":
        assert writer.abandon()
    elif state in ("has ended unnoticed", "has failed"):
        block_until(lambda: has_ended(process_id))
    return process_id


def has_ended(process_id: int) -> bool:
    """Leaves the exit code for the node."""
    return os.waitid(os.P_PID, process_id, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None


@pytest.mark.sweep
@pytest.mark.parametrize("stop", ["with a last snapshot", "hurried", "without a last snapshot"])
@pytest.mark.parametrize("state", STATES)
async def test_stopping_during_a_snapshot_leaves_no_child_process_and_no_unconfirmed_snapshot(tmp_path, state, stop):
    needs_linux("waitid")
    service, failures = await after_a_trade(tmp_path)
    process_id = await start_snapshot(service, state)
    adopted = [service.state.index] * (state == "is adopted")
    later = [one._replace(client_order_id=f"later-{number}") for number in range(10) for one in TRADE]
    await service.submissions.submit(later, wait_s=60)
    if stop == "with a last snapshot":
        assert await leave(service) is None
        adopted.append(service.state.index)
    else:
        if stop == "hurried":
            assert await service.leave_snapshot(timeout_s=60, is_urgent=lambda: True)
        await service.stop()
    with pytest.raises(ChildProcessError):
        has_ended(process_id)

    again, _peers, later_failures = make_service(tmp_path, 1, start_ns=2)
    assert again.state.index == max(adopted, default=0)
    assert left_in(tmp_path).count("snapshot") == len(adopted)
    again.start()
    await until(lambda: again.state.index >= service.state.index)
    assert again.state.digest_at(service.state.index) == service.state.chain_digest.hex()
    await again.stop()
    assert failures + later_failures == []
