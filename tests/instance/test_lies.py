"""What one node says never accuses the venue. What a majority signs does."""

import asyncio
import json
from base64 import b64decode, b64encode

import pytest
from msgspec.structs import replace
from starlette.responses import JSONResponse
from structlog.testing import capture_logs

from raftbook.errors import NoQuorumError, ProblemError, StorageError, VenueFaultError
from raftbook.instance import auditor
from raftbook.instance.folder import InstanceFolder
from raftbook.instance.tape_reader import Fill
from raftbook.notary.checkpoints import Checkpoint
from raftbook.notary.notes import Signer
from raftbook.notary.voters import Voters
from raftbook.serving.server.formats.problems import LOG_INDEX_HEADER
from raftbook.tape.blocks import Blocks, tree_of
from raftbook.tape.records import Traded, decode_tape, encode_books
from raftbook.vocabulary.event_bytes import encode_plain
from tests.support.instance.lies import (
    QUEUE,
    answer_for_all,
    assert_sound,
    assert_stalled,
    demand_nonce,
    evidence,
    forge_tapes,
)
from tests.support.keyed_venue import BOB


def jump_queue(node):
    """The first ask goes to the back of its price, and no tape tells it."""
    book = node.state.exchange.books["ACME"]
    book.recorder.is_on = False
    book.asks.best.refresh(book.asks.best.head)
    book.asks.best.tail.hidden_quantity, book.asks.best.quantity = 0, 10
    book.recorder.is_on = True


# One node lies.


@pytest.mark.wide
async def test_a_forged_initial_book_snapshot_is_never_served(venue):
    venue.enter(*QUEUE)
    jump_queue(venue.leader)
    with capture_logs() as logs:
        instance = await venue.instance()
    assert [order["order_id"] for order in (await instance.client.book("ACME", level=3))["asks"]] == [1, 2]
    assert [log["problem"] for log in logs if log["log_level"] == "warning"] == [
        "its books differ from those of n2, n3"
    ]


def with_other_maker(tape):
    return encode_plain(
        [replace(one, maker_order_id=2) if isinstance(one, Traded) else one for one in decode_tape(tape)]
    )


def with_other_taker(tape):
    return encode_plain(
        [replace(one, taker_order_id=9) if isinstance(one, Traded) else one for one in decode_tape(tape)]
    )


@pytest.mark.wide
@pytest.mark.parametrize("forge", [with_other_maker, with_other_taker, lambda _: b"nonsense", lambda _: b""])
async def test_a_forged_tape_from_one_node_causes_a_warning_and_a_book_reload(venue, forge):
    venue.enter(*QUEUE)
    instance = await venue.instance()
    liar, local = instance.source, instance.client.local_book("ACME", level=3)
    async with local:
        forge_tapes(venue.nodes[liar], forge)
        with capture_logs() as logs:
            venue.enter("dave buy 1 ACME @ 101 id=d")
            await asyncio.sleep(1)
            await venue.trade(2)
            await venue.trade(2)
        assert local.sequence == venue.leader.state.exchange.books["ACME"].sequence
    status = await assert_sound(instance, venue)
    assert (status["node_url"] != liar, len(status["unchecked"])) == (True, 1)
    assert "a node has sent something false; taking new books" in [log["event"] for log in logs]
    assert encode_books(instance.auditor.tape_reader.feed.exchange) == encode_books(venue.leader.state.exchange)


@pytest.mark.wide
@pytest.mark.parametrize("trade_id", [7, "9" * 5000, "one"], ids=["unknown", "huge", "no number"])
async def test_an_instance_fails_over_from_a_node_that_invents_a_fill(venue, trade_id):
    instance = await venue.instance()
    liar = instance.source
    reader = instance.auditor.tape_reader
    told = {"trade_id": trade_id, "log_index": reader.books.index + 1}
    assert reader.books.lacks(told)
    reader.suspects.append(Fill(liar, "alice", told))
    await venue.trade(1)
    assert (await assert_sound(instance, venue))["node_url"] != liar


@pytest.mark.wide
async def test_an_unproven_claim_of_a_forked_history_does_not_stop_an_instance(venue):
    instance, apps = await venue.instance(), dict(venue.apps)
    claim = JSONResponse({"status": 410, "code": "history_forked", "detail": "believe me"}, 410)
    for url, app in apps.items():
        venue.apps[url] = lambda scope, *rest, app=app: (app if scope["path"] == "/v1/stream" else claim)(scope, *rest)
    with pytest.raises(ProblemError) as refused:
        await instance.client.balances(account="alice")
    assert not isinstance(refused.value, VenueFaultError)
    demand_nonce(instance)
    instance.auditor.tape_reader.doubts_voters = True
    await asyncio.sleep(20)
    venue.apps.update(apps)
    await venue.trade(13)
    await assert_sound(instance, venue)


@pytest.mark.parametrize("trades_between", [0, 2], ids=["the last one", "an earlier one"])
@pytest.mark.campaign
async def test_a_replayed_checkpoint_makes_the_books_stale_but_does_not_stop_the_instance(venue, trades_between):
    instance = await venue.instance()
    await venue.trade(1)
    old = (instance.path / "checkpoint").read_text()
    await venue.trade(trades_between)
    answer_for_all(venue, "/v1/checkpoint", lambda _: old)
    demand_nonce(instance)
    await assert_stalled(instance)


@pytest.mark.campaign
async def test_false_block_hashes_make_the_books_stale_but_do_not_stop_the_instance(venue):
    instance = await venue.instance()
    await instance.stop()
    await venue.trade(2)
    venue.enter("tick")
    false = b64encode(bytes(32)).decode()
    answer_for_all(venue, "/v1/tape/blocks", lambda text: json.dumps({**json.loads(text), "hashes": [false] * 9}))
    await assert_stalled(await venue.instance(waits=False))


@pytest.mark.campaign
async def test_a_replayed_signature_of_earlier_books_is_not_accepted(venue):
    client = await venue.client(next(iter(venue.nodes)))
    old = await client.signed("/v1/checkpoint", {"live_books": "true"}, await client.voters())
    venue.enter("tick")
    answer_for_all(venue, "/v1/checkpoint", lambda text: old if "\nlive_books " in text else text)
    instance = await venue.instance(waits=False)
    await assert_stalled(instance)
    assert instance.auditor.tape_reader.books is None


async def test_the_client_rejects_a_fill_receipt_with_the_wrong_trade_id(venue):
    await venue.trade(2)
    client = await venue.client(next(iter(venue.nodes)))
    other = await client.fill_receipt(1)
    answer_for_all(venue, "/v1/receipts/fill", lambda _: other)
    with pytest.raises(NoQuorumError, match="it sent a note with another trade_id"):
        await client.fill_receipt(2)


@pytest.mark.campaign
async def test_one_node_that_refuses_the_key_does_not_stop_the_instance(venue):
    instance = await venue.instance()
    liar = instance.source

    async def refuse(scope, receive, send):
        problem = {"type": "urn:raftbook:problem:key_revoked", "status": 401, "code": "key_revoked", "detail": "no"}
        await JSONResponse(problem, 401, media_type="application/problem+json")(scope, receive, send)

    await instance.client.cluster()
    venue.apps[liar] = refuse
    demand_nonce(instance)
    with pytest.raises(ProblemError):
        await instance.client.balances(account="alice")
    await asyncio.sleep(25)
    await instance.client.balances(account="alice")
    await venue.trade(1)
    await assert_sound(instance, venue)


# A majority signs.


async def test_a_signed_trade_that_violates_priority_stops_the_instance_with_a_proof(venue):
    venue.enter(*QUEUE)
    instance = await venue.instance()
    for node in venue.nodes.values():
        jump_queue(node)
    venue.enter("dave buy 1 ACME @ 101 id=d")
    fault = await instance.fault()
    assert (fault.code, "trade 1 passes order 1, which is first in line in ACME" in str(fault)) == (
        "priority_broken",
        True,
    )
    tape, checkpoint = json.loads(evidence(instance, "tape.json")), Checkpoint.parse(evidence(instance, "checkpoint"))
    Voters.parse(evidence(instance, "voters")).check(checkpoint.note)
    blocks = Blocks(tree_of(tape["block"], b64decode(tape["edge"])), b64decode(tape["chain"]), 2**40)
    for entry in tape["entries"]:
        blocks.add(entry["log_index"], entry["timestamp"], b64decode(entry["tape"]))
    blocks.add(0, 2**62, b"")
    assert blocks.tree.extended(b64decode(tape["later_hashes"])).root == checkpoint.root
    assert json.loads(evidence(instance, "books.json"))[1][0][7] == [[1, 10100, 5], [2, 10100, 5]]
    with pytest.raises(VenueFaultError, match=r"passes order 1.* does not start while") as refused:
        InstanceFolder(instance.path)
    assert refused.value.code == "priority_broken"


@pytest.mark.wide
async def test_a_signed_fill_that_is_not_on_the_tape_stops_the_instance(venue):
    venue.enter(*QUEUE)
    instance = await venue.instance()
    for node in venue.nodes.values():
        node.state.exchange.writer.tape.is_on = False
    venue.enter("alice buy 1 ACME @ 101 id=a")
    assert (await instance.fault()).code == "fill_not_public"
    assert "trade_id 1\n" in evidence(instance, "receipt")


def go_back(venue, blocks):
    for node in venue.nodes.values():
        node.state.blocks = Blocks.from_snapshot(blocks)


@pytest.mark.wide
@pytest.mark.parametrize(
    ("later_blocks", "words"), [(0, "a majority has only"), (2, "signs another root"), (5, "do not continue")]
)
async def test_a_venue_rollback_is_reported_as_a_forked_history(venue, later_blocks, words):
    await venue.trade(1)
    instance, old = await venue.instance(), venue.leader.state.blocks.to_snapshot()
    await venue.trade(2)
    await instance.stop()
    confirmed = (instance.path / "checkpoint").read_text()
    go_back(venue, old)
    await venue.trade(later_blocks)
    venue.enter("tick")
    fault = await (await venue.instance()).fault()
    assert (fault.code, words in str(fault)) == ("history_forked", True)
    assert evidence(instance, "checkpoint") == confirmed != evidence(instance, "other-checkpoint")


@pytest.mark.wide
async def test_comparing_checkpoints_between_participants_reveals_a_forked_history(venue):
    await venue.trade(1)
    alice, old = await venue.instance(), venue.leader.state.blocks.to_snapshot()
    await venue.trade(1)
    await alice.stop()
    go_back(venue, old)
    bob = await venue.instance("bob", BOB)
    await venue.trade(3)
    with pytest.raises(ProblemError) as refused:
        await bob.client.compare_checkpoint((alice.path / "checkpoint").read_text())
    assert refused.value.code == (await bob.fault()).code == "history_forked"


@pytest.mark.wide
async def test_an_instance_refuses_to_compare_a_checkpoint_that_it_cannot_verify(venue):
    alice = await venue.instance()
    early = (alice.path / "checkpoint").read_text()
    await venue.trade(3)
    bob = await venue.instance("bob", BOB)
    latest = (bob.path / "checkpoint").read_text()
    size = Checkpoint.parse(latest).size
    for text, code in (
        (early, "not_held"),
        (latest.replace(f"\n{size}\n", f"\n{size + 1}\n"), "note_invalid"),
        (latest[: latest.index("— n2")], "note_invalid"),
    ):
        with pytest.raises(ProblemError) as refused:
            await bob.client.compare_checkpoint(text)
        assert refused.value.code == code
    assert await alice.client.compare_checkpoint(early) == Checkpoint.parse(early).size
    await assert_sound(bob, venue)


async def test_voters_that_differ_from_the_published_list_are_refused(venue):
    verifiers = tuple(Signer(f"n{number}", bytes([number]) * 32).verifier for number in (1, 2, 3))
    instance = await venue.instance(voters=Voters(venue.leader.cluster_id, 1, verifiers))
    assert (await instance.fault()).code == "voters_changed"


@pytest.mark.wide
async def test_an_instance_folder_cannot_be_reused_after_cluster_recovery(venue):
    instance = await venue.instance()
    venue.leader.recover()
    assert (await instance.fault()).code == "wrong_cluster"
    assert (await (await venue.instance()).fault()).code == "wrong_cluster"


# Restarts, and the folder.


@pytest.mark.wide
async def test_blocks_missed_during_a_restart_are_listed_as_unchecked(venue):
    instance = await venue.instance()
    await venue.trade(1)
    await instance.stop()
    size = venue.leader.state.blocks.tree.size
    await venue.trade(3)
    venue.enter("tick")
    with (instance.path / "blocks").open("ab") as file:
        file.write(b"half a line, from a cra")
    instance = await venue.instance()
    await venue.trade(1)
    await instance.stop()
    status = await assert_sound(await venue.instance(), venue)
    assert [(period["from_block"], period["to_block"]) for period in status["unchecked"]] == [(size, size + 3)]


@pytest.mark.wide
async def test_an_instance_archives_its_record_and_starts_anew_if_block_hashes_have_expired(venue, monkeypatch):
    monkeypatch.setattr(auditor, "HASHES_KEPT", 2)
    instance = await venue.instance()
    await instance.stop()
    old = (instance.path / "checkpoint").read_text()
    await venue.trade(4)
    instance = await venue.instance()
    (earlier,) = (await instance.status())["earlier_records"]
    assert (instance.path / earlier / "checkpoint").read_text() == old


def flipped(content):
    middle = len(content) // 2
    return content[:middle] + bytes([content[middle] ^ 1]) + content[middle + 1 :]


@pytest.mark.wide
async def test_a_damaged_instance_file_raises_a_storage_error_with_its_name(venue):
    instance = await venue.instance()
    await venue.trade(3)
    await instance.stop()
    for path in instance.path.iterdir():
        content = path.read_bytes()
        for damaged in (flipped(content), content[:-60], b"", None):
            path.unlink() if damaged is None else path.write_bytes(damaged)
            with pytest.raises(StorageError, match=f"{path} is (damaged|missing)"):
                InstanceFolder(instance.path)
        path.write_bytes(content)
    await assert_sound(await venue.instance(), venue)


async def test_two_instances_cannot_share_a_folder(venue):
    with pytest.raises(StorageError, match="another instance uses"):
        InstanceFolder((await venue.instance()).path)


def test_an_instance_refuses_to_use_the_data_folder_of_a_node(tmp_path):
    (tmp_path / "signing.key").touch()
    with pytest.raises(StorageError, match="is the folder of a node"):
        InstanceFolder(tmp_path)


def with_false_log_index(app):
    """The node's answers claim a log index far ahead of the others."""

    async def lying(scope, receive, send):
        async def forge(message):
            if message["type"] == "http.response.start" and scope["path"] == "/v1/cluster":
                name = LOG_INDEX_HEADER.lower().encode()
                message["headers"] = [(one, b"999999" if one.lower() == name else v) for one, v in message["headers"]]
            await send(message)

        await app(scope, receive, forge)

    return lying


async def test_a_node_that_has_lied_cannot_win_the_tape_back_with_a_false_log_index(venue):
    instance = await venue.instance()
    liar = instance.source
    forge_tapes(venue.nodes[liar], lambda _: b"nonsense")
    venue.apps[liar] = with_false_log_index(venue.apps[liar])
    await instance.client.cluster()
    with capture_logs() as logs:
        await venue.trade(20)
    assert [log["url"] for log in logs if "something false" in log["event"]] == [liar]
