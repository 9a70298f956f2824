"""What a node tells its history's process, and what it makes of the answers. See stories/client.txt.

A line with ">" goes to the process, and one with "<" comes from it. A line with "=" is the health, after each change.
"""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import msgspec
import pytest

from raftbook.basics.jobs import Jobs
from raftbook.cluster.node import history_client
from raftbook.engine import Entry, Exchange, Run
from raftbook.errors import NotReadyError
from raftbook.formats.json import command_from_fields
from raftbook.records.history.items import CHANGES_LEVEL
from raftbook.records.history.lookups import FindBalances, FindExtent, Items
from raftbook.records.history.worker import searches
from raftbook.records.history.worker.messages import (
    Answered,
    AppliedEntries,
    Ask,
    Confirmed,
    Crashed,
    EntriesReceived,
    Evidence,
    Fault,
    FileEnd,
    Frames,
    JobResult,
    Missing,
    Notice,
    Progress,
    Searching,
    Settings,
    SpaceUsed,
    Supply,
    Sync,
    Synced,
    decode_from_node,
    encode,
    frame,
)
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.commands import RaiseLevel, Tick
from raftbook.vocabulary.event_bytes import encode_plain
from raftbook.vocabulary.types import CONFIGURATION_ORIGIN
from tests.engine.script_commands import parse_command
from tests.support.memory_node import ORIGIN, START_TIME, STEP, MemoryNode
from tests.support.sample_orders import ACME, order, sell

pytestmark = pytest.mark.wide


class Keeper(history_client.HistoryClient):
    """The keeper of a node in memory. The test is its process."""

    def __init__(self, story, node=None, *, keep_days=0):
        self.node, self.story, self.time, self.sent = node or MemoryNode(), story, None, {}
        self.jobs, self.is_hanging, self._health = Jobs(), False, (None, [], 0.0, 0)
        super().__init__(Settings("", False, 0, 0, keep_days), lambda: self.node.state, lambda: self.time, self.jobs)
        self.node.history = self

    async def __aenter__(self):
        self.start(lambda missing: self.supply(missing, Items(0, 0, 0, b"")))
        await self.say()
        return self

    async def __aexit__(self, *_):
        await self.stop()
        await self.say()
        assert self._running.done()

    async def _serve(self):
        self.story.note("a process starts")
        self._process, self.reader, self._exit_code = self, asyncio.StreamReader(), 3
        await self._talk(self.reader, self)

    def _digest(self, index, digest):
        assert digest.hex() in ("", self.node.state.digest_at(index) or digest.hex())
        return "with digest" if digest else "without digest"

    def write(self, data):
        (message,) = map(decode_from_node, Frames().feed(data))
        self.sent[type(message)] = message
        match message:
            case AppliedEntries(after, index, digest):
                items = f"{len(message.items())} items{' with changes' * message.has_changes}"
                text = f"AppliedEntries {after} {index} {self._digest(index, digest)}, {items}, {message.proof}"
            case Sync(index, digest):
                text = f"Sync {index} {self._digest(index, digest)}"
            case Confirmed(found, is_proven):
                text = f"Confirmed {found.index} {is_proven=}"
            case Evidence(found, beginnings, witnesses, is_final, may_have_steps, watermarks):
                assert (watermarks, may_have_steps) == (self.node.state.exchange.watermarks, False)
                seen_at = [(one.time - START_TIME) // STEP for one in witnesses]
                text = f"Evidence {found.index} from {[*dict(beginnings)]}, witnesses at {seen_at}, {is_final=}"
            case Supply(missing, items, watermarks):
                assert (watermarks, items) == (self.node.state.exchange.watermarks, Items(0, 0, 0, b""))
                text = f"Supply {missing.after} {missing.up_to}"
            case _:
                text = repr(message)
        self.story.note(f"> {text.replace(ORIGIN, 'n1')}")

    def write_eof(self):
        self.story.note("> the end")
        if not self.is_hanging:
            self.reader.feed_eof()

    def is_closing(self):
        return self.reader.at_eof()

    def kill(self):
        self.story.note("the process is killed")
        self.reader.feed_eof()

    async def say(self, *messages, seconds=0.001):
        for message in messages:
            is_long = isinstance(message, FileEnd | Answered | SpaceUsed)
            self.story.note(f"< {type(message).__name__ if is_long else message}")
            self.reader.feed_data(frame(message))
        await asyncio.sleep(seconds)
        if (health := (self.fault, self.jobs.failing(), self.used_ratio, self.write_ahead_index)) != self._health:
            self._health = health
            self.story.note("= fault: {}; alerts: {}; used: {}; write-ahead: {}".format(*health))

    async def restart(self):
        self.kill()
        await self.say(seconds=1.01)

    def trade(self, count=1):
        """Each trade has an entry of its own."""
        for _ in range(count):
            name, has_book = f"o{self.node.state.index}", bool(self.node.state.exchange.books)
            commands = [("add_instrument", ACME), ("new", sell(name)), ("new", order(name))][has_book:]
            self.node.execute(*(command_from_fields(*command) for command in commands))

    def found(self, index, digest=None, marks=()):
        own = bytes.fromhex(self.node.state.digest_at(index) or "")
        return FileEnd(index, own if digest is None else digest, START_TIME + index * STEP, marks)


@pytest.fixture(autouse=True)
def with_log(story, monkeypatch):
    monkeypatch.setattr(history_client, "_log", story.log)
    monkeypatch.setattr(history_client, "traceback_of", lambda error: f"traceback of {error}")


async def test_entries_are_batched_and_resent_until_acknowledged(story):
    async with Keeper(story) as keeper:
        for count in (2, 1, 1):
            keeper.trade(count)
            await keeper.say(seconds=1)
        await keeper.say(EntriesReceived(7))
        await keeper.restart()
        await keeper.say(EntriesReceived(8), Missing(1, 2, 0), SpaceUsed(0.5))
        keeper.trade()


async def test_a_batch_of_events_is_sent_immediately_at_the_size_threshold(story, monkeypatch):
    async with Keeper(story) as keeper:
        keeper.trade(2)
        await keeper.say(seconds=1)
        monkeypatch.setattr(history_client, "_SEND_BYTES", 2 * len(keeper.sent[AppliedEntries].events[-1]))
        keeper.trade(3)
        await keeper.say(seconds=0.1)
        keeper.trade()
        await keeper.say(seconds=1)


async def test_a_snapshot_or_a_feature_level_change_starts_a_new_batch_of_entries(story):
    async with Keeper(story, MemoryNode(is_upgraded=False)) as keeper:
        keeper.trade()
        keeper.node.execute(RaiseLevel(CHANGES_LEVEL))
        keeper.trade()
        await keeper.say(keeper.found(keeper.node.state.index + 1))
        keeper.node.restore_from_itself()
        with keeper.node.by_snapshot():
            keeper.trade(2)
        keeper.trade()


@pytest.mark.parametrize(("messages", "trouble"), [(4.5, ""), (0.5, "locked")])
async def test_the_history_process_is_restarted_when_its_backlog_exceeds_the_limit(
    story, monkeypatch, messages, trouble
):
    async with Keeper(story) as keeper:
        for index in (5, 6):
            keeper.trade()
            await keeper.say(seconds=1)
            await keeper.say(EntriesReceived(index))
        await keeper.say(Fault(trouble))
        monkeypatch.setattr(
            history_client, "_MOST_WAITING_BYTES", 2 * int(messages * len(frame(keeper.sent[AppliedEntries])) / 2)
        )
        for _ in range(3 if trouble else 5):
            keeper.trade()
            await keeper.say(seconds=2)


async def test_a_node_accepts_a_history_file_immediately_only_if_its_digest_matches(story):
    async with Keeper(story) as keeper:
        keeper.trade(3)
        for found in (keeper.found(6), keeper.found(6, b"another"), keeper.found(7, b""), keeper.found(9)):
            await keeper.say(found)
        keeper.trade(3)


@pytest.mark.parametrize(
    "sign", [Synced(0), Synced(1), Answered(9, msgspec.Raw(encode(0)))], ids=["none", "sync", "answer"]
)
async def test_a_history_file_already_in_use_is_trusted_without_a_digest(story, sign):
    async with Keeper(story) as keeper:
        await keeper.say(sign, Synced(0), keeper.found(4, b""), keeper.found(4, b"another"), keeper.found(5))


async def test_a_normal_startup_verifies_the_history_file_without_comparing_sample_trades(story):
    async with Keeper(story) as keeper:
        keeper.node.restore_from_itself()
        keeper.trade()
        keeper.node.restore_from_itself()
        marks = ((5, keeper.node.state.chain_digest),)
        await keeper.say(keeper.found(5, b"", marks), keeper.found(6, b"", marks))
        await keeper.restart()
        keeper.trade()
        await keeper.say(keeper.found(10, b"", marks))


async def test_a_node_with_its_whole_log_verifies_the_file_without_sample_trades(story):
    async with Keeper(story, SimpleNamespace(state=StateMachine())) as keeper:
        keeper.node = MemoryNode()
        keeper.trade()
        await keeper.say(keeper.found(10))


async def test_a_history_file_is_verified_against_recent_trades_and_transfers(story, monkeypatch):
    monkeypatch.setattr(history_client, "_WITNESSES", 3)
    async with Keeper(story) as keeper:
        keeper.trade(3)
        for line in (
            "asset USD decimals=0",
            "a withdraws 5 USD ref=x",
            "a deposits 5 USD ref=y",
            "a deposits 5 USD ref=z",
        ):
            keeper.node.execute(parse_command(line))
        await keeper.say(keeper.found(10, b""))
        assert keeper.sent[Evidence].witnesses[0].part == encode_plain("y")


def test_bootstrap_commands_are_not_used_to_match_a_history_file_to_its_raft_log():
    founding = Exchange().execute_entry(1, Entry(1, (Run(CONFIGURATION_ORIGIN, 1, (Tick(),)),)))
    assert not [*history_client._proofs([founding])]


async def test_a_query_survives_a_restart_of_the_history_process_but_fails_at_its_timeout(story):
    async with Keeper(story) as keeper:
        keeper.trade()
        calls = [asyncio.create_task(keeper.ask(FindExtent(), tuple, timeout_s=limit_s)) for limit_s in (2, 2, 4)]
        await keeper.say()
        await keeper.restart()
        await keeper.say(*[Answered(2, msgspec.Raw(encode([7])))] * 2, seconds=2)
        await keeper.say(Fault("locked"), EntriesReceived(5), seconds=2)
        await keeper.restart()
    assert await calls[1] == (7,)
    for call, reason in ((calls[0], "it is still catching up"), (calls[2], "locked")):
        with pytest.raises(NotReadyError, match=rf"\({reason}\); ask another node"):
            await call


async def test_only_a_query_for_sums_waits_beyond_its_timeout_while_its_search_goes_on():
    query = FindBalances(None, None, 1, 1, [], False, {})
    async with Keeper(SimpleNamespace(note=lambda _: None)) as keeper:
        slow, stalled, unbegun = (asyncio.create_task(keeper.ask(query, tuple, timeout_s=2)) for _ in range(3))
        urgent = asyncio.create_task(keeper.ask(FindExtent(), tuple, timeout_s=2))
        await keeper.say(seconds=1)
        for numbers in ([1, 2, 4], [1, 4], [1, 4], [1, 2, 3, 4], [1, 4]):
            await keeper.say(Searching(numbers), seconds=1)
        assert "takes too long" in str(urgent.exception())
        await keeper.say(Answered(1, msgspec.Raw(encode([7]))))
    assert await slow == (7,)
    for call, reason in ((stalled, "its search takes too long"), (unbegun, "it is still catching up")):
        with pytest.raises(NotReadyError, match=reason):
            await call


def test_the_history_reports_a_slow_search_twice_a_second(monkeypatch):
    def slow_search(_reader, _question):
        for _ in range(8):
            clock.now += 0.3
            yield

    monkeypatch.setattr(searches, "answer", slow_search)
    clock, sent = SimpleNamespace(now=0.0), []
    queue = searches.Searches(sent.append, lambda: clock.now)
    queue.add(Ask(4, FindExtent()))
    queue.begin(Mock())
    while queue.running:
        queue.run_slice(is_repairing=False)
    assert sent == [*[Searching([4])] * 4, Answered(4, msgspec.Raw(encode(None)))]


async def test_a_stalled_history_sync_is_reported_as_overdue(story, monkeypatch):
    def review(index):
        story.note(f"snapshot {index}: synced {keeper.has_synced(index)}, overdue {keeper.is_overdue}")

    monkeypatch.setattr(history_client, "_SNAPSHOT_WAITS_S", 3)
    keeper = Keeper(story)
    assert not keeper.is_overdue
    review(1)
    async with keeper:
        keeper.trade()
        for message in (EntriesReceived(5), Synced(0, 5), Progress(), EntriesReceived(5), Synced(5), Synced(0, 5)):
            review(5)
            await keeper.say(message, seconds=2)
        review(5)
        review(10)
        await keeper.restart()
        review(10)


async def test_history_failures_and_recoveries_are_reported_with_their_cause(story):
    async with Keeper(story) as keeper:
        await keeper.say(Notice("look", {"a": 1}), Notice("fine", {}, is_warning=False))
        for cause in ("full", "", "full"):
            await keeper.say(Fault(cause), JobResult("HISTORY_COPY", cause), EntriesReceived(4))
        await keeper.say(Crashed("no memory"))
        await keeper.restart()
        await keeper.restart()
        for error in (ConnectionResetError(), ValueError("odd")):
            keeper.reader.set_exception(error)
            await keeper.say(seconds=1.01)
        for message in (Fault("full"), Fault(""), EntriesReceived(4)):
            await keeper.say(message)
        await keeper.restart()


async def test_a_node_sends_the_cluster_time_to_its_history_process(story, monkeypatch):
    monkeypatch.setattr(history_client, "_TELL_TIME_S", 3)
    async with Keeper(story, keep_days=1) as keeper:
        keeper.time = 7
        await keeper.say(EntriesReceived(4), seconds=5)
        await keeper.restart()
        await keeper.say(seconds=4)


@pytest.mark.parametrize("process", ["hangs", "has just ended", "is awaited"])
async def test_a_node_stops_in_time_even_if_its_history_process_hangs(story, process):
    await Keeper(story).stop()
    async with Keeper(story) as keeper:
        keeper.is_hanging = True
        asyncio.get_running_loop().call_later(1, keeper.trade)
        if process != "hangs":
            keeper.kill()
        if process == "is awaited":
            await keeper.say()
        keeper.trade()
    story.note("stopped")


async def test_log_compaction_waits_until_the_entries_are_in_the_history_of_some_node(story, monkeypatch):
    def review(case):
        story.note(
            f"{case}: compacts {node._review_history(7)}, refuses orders for {node._member.space.history_fault!r}"
        )

    node, at_peer = MemoryNode(), {7: None}
    monkeypatch.setattr("raftbook.cluster.node.history_guard._log", story.log)
    monkeypatch.setattr(node._history_supply, "is_at_a_peer", at_peer.get)
    node.history = history = SimpleNamespace(
        has_synced=lambda _: False, is_overdue=True, write_ahead_index=7, fault=None
    )
    review("the log has room")
    monkeypatch.setattr("raftbook.cluster.node.snapshots.MOST_SKIPPED", 0)
    review("the write-ahead file has them")
    history.write_ahead_index = 6
    for at_peer[7] in (None, True, False):
        review(f"a peer has them: {at_peer[7]}")
    history.fault = "locked"
    review("the history fails")
    node._history_guard._prefers_trading = True
    review("the operator prefers trading")
    history.is_overdue = False
    review("the wait has just begun")
    history.has_synced = lambda index: index == 7
    review("the main file has them")
