"""One round: several programs share a venue with TLS, keys and an instance. Then its log judges what they saw."""

import asyncio
import os
import signal
import sys
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import urlsplit

import msgspec
from msgspec.structs import replace

from raftbook.extras.local_cluster.interfaces import HttpInterface
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from raftbook.extras.local_cluster.log_check import check_logs, read_log
from raftbook.extras.local_cluster.tcp_proxy import TcpProxy
from raftbook.formats.json import command_from_fields
from tests.support.earlier_release import EarlierRelease
from tests.system.chaos.capabilities import probe
from tests.system.chaos.life import judging
from tests.system.chaos.outcome import Outcome
from tests.system.chaos.participants.life import offer_shares
from tests.system.chaos.participants.plans import OPERATOR, Plan
from tests.system.chaos.participants.program import Call, End, Look, Trader
from tests.system.chaos.participants.traders import KeyedLedger
from tests.system.chaos.participants.venue import HOUSE, ClusterWithInstances
from tests.system.chaos.programs import checks
from tests.system.chaos.programs.plans import RATE_LIMIT
from tests.system.chaos.programs.play import DEEP_ORDERS, DEEP_SYMBOL, Finished, Job, State
from tests.system.raftbook_command import environment
from tests.system.system_cluster import DEADLINE_S

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from tests.system.chaos.programs.plans import Program

INSTANCE: Final = "instance"
_PLAYER: Final = (
    "import raftbook, runpy, sys; sys.path.insert(0, sys.argv.pop(1)); "
    "runpy.run_module('tests.system.chaos.programs.player', run_name='__main__')"
)
"""Takes raftbook from the release, and the tests from this checkout."""


class SlowLink(TcpProxy):
    """Carries `bytes_per_s` towards the client, for all its connections together."""

    def __init__(self, target_port: int, bytes_per_s: int) -> None:
        super().__init__(0, target_port)
        self._bytes_per_s, self._bandwidth_lock = bytes_per_s, asyncio.Lock()

    async def _carry(self, reader, writer, gate, way_back) -> None:
        read = reader.read

        async def read_slowly(_size: int) -> bytes:
            data = await read(self._bytes_per_s // 20)
            async with self._bandwidth_lock:
                await asyncio.sleep(len(data) / self._bytes_per_s)
            return data

        if gate is self._from_target_open:
            reader.read = read_slowly
        await super()._carry(reader, writer, gate, way_back)


class Round(NamedTuple):
    """`violations` and `seen` are by program. `shared` are the violations of the venue and of its log."""

    violations: dict[str, list[str]]
    seen: dict[str, checks.Seen]
    shared: list[str]


async def play_round(programs: Sequence[Program], folder: Path, release: EarlierRelease | None, lanes: int) -> Round:
    """With a `release`, the programs use its client and its instance. A limited venue has one node, any other three."""
    (is_limited,) = {program.is_limited for program in programs}
    traders = [
        Trader(one.name, "any", INSTANCE if one.uses_instance else None, is_of_last_release=release is not None)
        for one in programs
    ]
    plan = Plan((), (*traders, Trader(OPERATOR, "submit")))
    is_earlier, release = release is not None, release or EarlierRelease(sys.executable, environment())
    outcome, ledger, result = Outcome(0), KeyedLedger(), Round({}, {}, [])
    with (
        ClusterWithInstances(folder, plan, probe(), release, node_count=1 if is_limited else 3) as venue,
        judging(venue, outcome),
    ):
        limits = replace(venue.config.limits, key_requests_per_s=RATE_LIMIT if is_limited else 0)
        venue.config = replace(venue.config, limits=limits)
        async with venue.opened() as leader, HttpInterface(venue, ledger, api_key=venue.keys[OPERATOR]) as operator:
            await offer_shares(operator, leader)
            if any(program.link_bytes_per_s for program in programs):
                await _fill_deep_book(operator, leader)
            jobs = [
                Job(program, venue.access_of(trader), str(folder / program.name))
                for program, trader in zip(programs, traders, strict=True)
            ]
            await _play(jobs, folder, release, lanes)
        for program in programs:
            seen = result.seen[program.name] = _seen_in(folder / f"{program.name}.json")
            for call in seen.calls:
                ledger.take(call)
        for name in plan.instances:
            await venue.terminate(name)
        index, digest = await venue.wait_for_rest()
        await venue.terminate()
        entries = read_log(venue.data_folder(leader))
        result.shared.extend(check_logs({leader: entries}, {leader: digest}, index, ledger).problems)
        wanted = {(state.symbol, state.sequence) for seen in result.seen.values() for state in seen.states}
        truth = checks.Truth(entries, wanted)
        for program in programs:
            seen = result.seen[program.name]
            if is_earlier:  # Its books show sequences from the middle of a log entry. That would fail most programs.
                seen.states = [state for state in seen.states if (state.symbol, state.sequence) in truth.books]
            result.violations[program.name] = list(checks.violations(program, seen, truth))
        for name in (*venue.node_ids, *plan.instances):
            if "Traceback" in venue.log_path(name).read_text():
                result.shared.append(f"{name} has logged a traceback")
    result.shared.extend(outcome.violations)
    return result


async def _fill_deep_book(operator: HttpInterface, node_id: str) -> None:
    order = {"symbol": DEEP_SYMBOL, "account": HOUSE, "side": "buy", "quantity": "1"}
    records = operator.ledger.add(
        command_from_fields("new", {**order, "price": str(1 + number % 50), "client_order_id": f"deep{number}"})
        for number in range(DEEP_ORDERS)
    )
    assert all(attempt.answer.is_accepted for attempt in await operator.send(node_id, records, wait_s=DEADLINE_S))


async def _play(jobs: Sequence[Job], folder: Path, release: EarlierRelease, lane_count: int) -> None:
    lanes: list[list[Job]] = [[] for _ in range(lane_count)]
    # The programs at the instance share its key, and so its rate limit. They run one after the other.
    lanes[0] += [job for job in jobs if job.program.is_limited and job.program.uses_instance]
    with ExitStack() as links:
        for job in jobs:
            if job not in lanes[0]:
                min(lanes, key=len).append(job)
            if job.program.link_bytes_per_s:
                url = urlsplit(job.access.urls[0])
                link = links.enter_context(SlowLink(url.port, job.program.link_bytes_per_s))
                job.link = f"{url.scheme}://127.0.0.1:{link.listen_port}"
        (file := folder / "jobs.json").write_bytes(msgspec.json.encode(lanes))
        player = await asyncio.create_subprocess_exec(
            release.python, "-P", "-c", _PLAYER, PROJECT_FOLDER, file, env=release.variables, start_new_session=True
        )
        try:
            assert await player.wait() == 0, "the player has failed"
        finally:
            with suppress(ProcessLookupError):
                os.killpg(player.pid, signal.SIGKILL)


def _seen_in(file: Path) -> checks.Seen:
    seen, decoder = checks.Seen(), msgspec.json.Decoder(Call | State | Look | End | Finished)
    lists = {Call: seen.calls, State: seen.states, Look: seen.looks, End: seen.faults}
    for message in decoder.decode_lines(file.read_bytes()):
        if isinstance(message, Finished):
            seen.finished = message
        else:
            lists[type(message)].append(message)
    return seen
