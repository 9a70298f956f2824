"""Nodes that forge tapes and checkpoints, and what an instance must then show."""

import asyncio
from collections import defaultdict

import pytest

from raftbook.notary.notes import Note
from raftbook.serving.api.stream.checkpoint_watch import CheckpointWatch


@pytest.fixture(autouse=True)
async def log_time_passes(monkeypatch):
    clock = asyncio.get_running_loop().time
    monkeypatch.setattr("time.clock_gettime_ns", lambda _: int(clock() * 1e9))
    monkeypatch.setattr("raftbook.client.transport.silence._total_sleep_s", lambda: 0.0)


def record_requests(venue):
    """Returns the targets of the requests that each URL gets from now on."""
    asked = defaultdict(list)

    def recording(url, app):
        async def serve(scope, receive, send):
            asked[url].append(f"{scope['path']}?{scope['query_string'].decode()}")
            await app(scope, receive, send)

        return serve

    venue.apps.update({url: recording(url, app) for url, app in venue.apps.items()})
    return asked


def forge_checkpoints(monkeypatch, node, forge):
    """`forge` gets the node's true checkpoints so far, and returns the one to send, or None."""
    collect, notes = CheckpointWatch._collect, []

    async def forged(watch, second):
        note = await collect(watch, second)
        if watch._node_service is not node:
            return note
        notes.append(note)
        return forge(notes)

    monkeypatch.setattr(CheckpointWatch, "_collect", forged)


FORGERIES = {
    "none": lambda _: None,
    "the same": lambda notes: notes[0],
    "delayed": lambda notes: notes[-3:][0],
    "one signature": lambda notes: Note(notes[-1].text, notes[-1].signatures[:1] * 3),
    "old signatures": lambda notes: Note(notes[-1].text, notes[0].signatures),
    "nonsense": lambda _: Note("nonsense\n", ()),
}
QUEUE = ("carol sell 5 ACME @ 101 id=first", "bob sell 5 ACME @ 101 id=second")


def forge_tapes(node, forge):
    """The node tells its subscribers other tapes than it has."""
    executed = node.executed

    def forged(result, watermarks):
        result.tape = result.tape and forge(result.tape)
        executed(result, watermarks)

    node.executed = forged


async def assert_sound(instance, venue):
    status = await instance.status()
    assert (status["status"], status["confirmed"]["size"]) == ("confirmed", venue.leader.state.blocks.tree.size)
    assert not (instance.path / "evidence").exists()
    return status


def evidence(instance, name):
    return (instance.path / "evidence" / name).read_text()


def answer_for_all(venue, path, answer):
    """One node stands behind all addresses, as if it had given false ones. `answer` gets and returns a text."""

    def forging(app):
        async def forged(scope, receive, send):
            if scope["type"] != "http" or scope["path"] != path:
                return await app(scope, receive, send)
            messages = []

            async def keep(message):
                messages.append(message)

            await app(scope, receive, keep)
            body = answer(b"".join(message.get("body", b"") for message in messages).decode()).encode()
            headers = [one for one in messages[0]["headers"] if one[0] != b"content-length"]
            await send({**messages[0], "headers": [*headers, (b"content-length", b"%d" % len(body))]})
            return await send({"type": "http.response.body", "body": body})

        return forged

    for url, app in venue.apps.items():
        venue.apps[url] = forging(app)


def demand_nonce(instance):
    """Voids the last nonce, as a sleep of the machine does."""
    instance.auditor._freshness._asked = None


async def assert_stalled(instance):
    await asyncio.sleep(25)
    assert not instance.task.done()
    assert instance.auditor.stale_since is not None
    assert not (instance.path / "evidence").exists()
