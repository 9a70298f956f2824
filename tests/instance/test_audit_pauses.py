"""The pauses between the rounds of an instance's audit, while no checkpoint comes with the tape."""

from __future__ import annotations

import asyncio
from contextlib import closing
from itertools import pairwise
from unittest.mock import AsyncMock

import pytest
from structlog.testing import capture_logs

from raftbook.client import RaftbookClient
from raftbook.client.transport.silence import Moment
from raftbook.errors import InstanceStoppedError, NoQuorumError, ProblemError
from raftbook.instance.auditor import STALE_S, VOTERS_S, Auditor
from raftbook.instance.folder import InstanceFolder
from raftbook.instance.tape_reader import TapeReader

FAILURE = NoQuorumError("too few voters")


@pytest.fixture
async def auditor(tmp_path, monkeypatch):
    """Its tape is connected and silent, and it sends no request. Each random share is three quarters."""
    monkeypatch.setattr("random.SystemRandom.random", lambda _: 0.5)
    monkeypatch.setattr(TapeReader, "expects_checkpoints", True)
    async with RaftbookClient("http://127.0.0.1:8101") as client:
        with closing(InstanceFolder(tmp_path / "instance")) as folder:
            auditor = Auditor(client, folder)
            auditor.tape_reader.url, auditor.tape_reader.books = client.url, object()
            auditor.read_voters, auditor._prove = AsyncMock(), AsyncMock()
            yield auditor


async def rounds(auditor, *outcomes):
    """Runs a round for each outcome, which is an error or None. Returns the pause before each, and before one more."""
    clock, remaining = asyncio.get_running_loop().time, [*outcomes, ProblemError(401, "key_revoked", "the end")]
    times = [clock()]

    async def confirm(_):
        times.append(clock())
        auditor._proven_at = auditor._voters_read_at = clock()
        if (error := remaining.pop(0)) is not None:
            raise error
        auditor._confirmed, auditor.problem = Moment.ago(0), None

    auditor._confirm = confirm
    with pytest.raises(ProblemError, match="the end"):
        await asyncio.wait_for(auditor._run_rounds(), 600)
    return pytest.approx([after - before for before, after in pairwise(times)], abs=0.01)


@pytest.mark.parametrize(
    "error", [FAILURE, InstanceStoppedError(410, "history_forked", "too few voters")], ids=["failure", "claim"]
)
async def test_the_audit_backoff_doubles_after_each_failed_round_up_to_a_limit(auditor, error):
    assert await rounds(auditor, *[error] * 5) == [0, 0.75, 1.5, 3, 4.125, 4.125]
    assert "too few voters" in auditor.problem
    assert (auditor.read_voters.call_count, auditor._prove.call_count) == (6, 6)


async def test_a_successful_audit_round_resets_the_backoff(auditor):
    assert await rounds(auditor, FAILURE, FAILURE, None, FAILURE) == [0, 0.75, 1.5, 4.125, 0.75]


@pytest.mark.parametrize(("is_expected", "pause_s"), [(True, 4.125), (False, 1)])
async def test_the_auditor_polls_the_voters_less_often_if_it_expects_pushed_checkpoints(
    auditor, monkeypatch, is_expected, pause_s
):
    monkeypatch.setattr(TapeReader, "expects_checkpoints", is_expected)
    assert await rounds(auditor, None, None) == [0, pause_s, pause_s]
    assert (auditor.read_voters.call_count, auditor._prove.call_count) == (1, 1)


async def test_audit_rounds_are_rare_while_no_node_sends_the_tape(auditor):
    auditor.tape_reader.url = auditor.tape_reader.books = None
    assert await rounds(auditor, FAILURE, FAILURE) == [STALE_S, 13, 13]


async def test_a_slow_audit_round_is_followed_by_a_short_pause(auditor):
    clock = asyncio.get_running_loop().time
    auditor._confirmed, auditor._proven_at, began = Moment.ago(0), clock(), clock()
    assert await auditor._wait_for_round(began - 60) is None
    assert clock() - began == pytest.approx(0.1, abs=0.005)


async def test_a_warning_about_unchecked_fills_is_logged_only_once(auditor):
    auditor.tape_reader.skipped_fills = 3
    with capture_logs() as logs:
        await rounds(auditor, None, None)
    assert [(line["event"].partition(";")[0], line["fills"]) for line in logs] == [("some fills are not checked", 3)]


async def test_the_audit_stops_if_the_voters_reject_the_api_key_as_unauthenticated(auditor):
    await rounds(auditor, ProblemError(401, "unauthenticated", "the end"), FAILURE)
    assert auditor.problem is None


async def test_a_due_freshness_proof_is_requested_during_the_pause_between_rounds(auditor):
    clock = asyncio.get_running_loop().time
    auditor._confirmed, auditor._proven_at, began = Moment.ago(0), clock() - VOTERS_S + 2, clock()
    auditor._prove.side_effect = lambda: proven_at.append(clock() - began)
    proven_at = []
    await asyncio.wait_for(auditor._wait_for_round(began), 60)
    assert [*proven_at, clock() - began] == pytest.approx([2, 4.125], abs=0.01)
