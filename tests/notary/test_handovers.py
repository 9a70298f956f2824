"""The chain of voter lists leads forward and back, and gives removed voters no say in what came later."""

from base64 import b64decode
from itertools import pairwise

import pytest

from raftbook.errors import FormerVotersError, InvalidNoteError, VotersChangedError
from raftbook.notary.handovers import End, Handover, chain_to, handover_text, handovers_in, newest_after, with_chain
from raftbook.notary.notes import MOST_NOTE_BYTES, Note
from raftbook.notary.receipts import balance_text, check_receipt, fill_text
from raftbook.notary.voters import Voters
from tests.support.signers import CLUSTER_ID, signed, voters

pytestmark = pytest.mark.quick

FIRST, SECOND, THIRD = voters("a b c", 1), voters("a d e", 2), voters("d f g", 3)


def handover(old, new, signers, end=(100, 10, 5)):
    return Handover.of(signed(handover_text(old, new, End(*end)), signers))


CHAIN = [handover(FIRST, SECOND, "a b d"), handover(SECOND, THIRD, "d e f", (200, 20, 9))]


def published(handovers=CHAIN):
    return with_chain(signed(THIRD.format(), "f g"), handovers).format()


def fill(signers, *, timestamp=100, log_index=10, trade_id=5):
    fields = {"timestamp": timestamp, "log_index": log_index, "trade_id": trade_id}
    return signed(fill_text(CLUSTER_ID, [fields]), signers).format()


def test_the_text_format_of_a_handover_never_changes():
    head = "raftbook-handover-v1\ntimestamp 100\nlog_index 10\ntrade_id 5\n"
    assert CHAIN[0].note.text == head + FIRST.format() + SECOND.format()


def test_a_voter_list_with_its_handover_chain_parses_as_an_ordinary_note():
    note = Note.parse(published())
    assert Voters.parse(published()).check(note) == ("f", "g")
    assert handovers_in(published()) == CHAIN[::-1]
    assert b64decode(published().split()[-1]).decode() == CHAIN[0].note.format()
    assert handovers_in(THIRD.format()) == []


def test_the_handover_chain_leads_from_each_of_its_voter_lists_to_the_newest_list():
    assert [newest_after(one, CHAIN) for one in (FIRST, SECOND, THIRD)] == [THIRD] * 3
    assert newest_after(FIRST, CHAIN[1:]) == FIRST
    assert newest_after(voters("a b x", 1), CHAIN) == voters("a b x", 1)


@pytest.mark.parametrize("signers", ["a d e", "a b c", "b d", "b x d y"])
def test_a_handover_needs_a_majority_of_both_the_old_and_the_new_voters(signers):
    weak = handover(FIRST, SECOND, signers)
    assert (weak.is_complete, chain_to(SECOND, [weak])) == (False, [])
    carried = with_chain(signed(SECOND.format(), "a d"), [weak._replace(is_complete=True)])
    assert (len(carried.signatures), handovers_in(carried)) == (3, [])


@pytest.mark.parametrize(
    "new", [FIRST, voters("a d e", 0), voters("a d e", 2, "f" * 32)], ids=["same", "older", "foreign"]
)
def test_a_handover_leads_only_to_a_later_list_of_the_same_cluster(new):
    with pytest.raises(InvalidNoteError, match="a later list of the same cluster"):
        handover(FIRST, new, "a b c d e")


def test_conflicting_handovers_from_the_same_voter_list_are_refused():
    rival = handover(FIRST, voters("b c", 9), "b c")
    with pytest.raises(VotersChangedError, match="2 different lists"):
        newest_after(FIRST, [rival, *CHAIN])
    assert newest_after(SECOND, [rival, *CHAIN]) == THIRD


def test_a_receipt_signed_by_former_voters_does_not_verify_against_the_newest_voter_list():
    balance = signed(balance_text(CLUSTER_ID, "ann", 100, {}), "b c").format()
    for receipt, version in ((fill("b c"), 1), (fill("a e", timestamp=200, log_index=20, trade_id=9), 2), (balance, 1)):
        with pytest.raises(FormerVotersError, match=f"a majority of version {version} "):
            check_receipt(receipt, published())
    for without_first in (THIRD.format(), published(CHAIN[1:]), published(CHAIN[:1])):
        with pytest.raises(InvalidNoteError, match="try the list of its time"):
            check_receipt(fill("b c"), without_first)


def test_signatures_from_different_voter_lists_do_not_add_up_to_a_majority():
    with pytest.raises(InvalidNoteError, match="only f signed it"):
        check_receipt(fill("b e f"), published())


@pytest.mark.parametrize(
    "receipt",
    [
        fill("b c", timestamp=101),
        fill("b c", log_index=11),
        fill("b c", trade_id=6),
        fill("b c", timestamp="1e9"),
        signed(fill_text(CLUSTER_ID, [{"timestamp": 101}, {"timestamp": 1}]), "b c").format(),
        signed(fill_text(CLUSTER_ID, [{"price": 1}]), "b c").format(),
        signed(balance_text(CLUSTER_ID, "ann", 101, {}), "b c").format(),
    ],
    ids=["time", "log index", "trade", "no number", "one of two fills", "no time", "balance"],
)
def test_a_receipt_is_invalid_if_its_signers_were_removed_before_its_time(receipt):
    with pytest.raises(InvalidNoteError, match="were replaced at log index 10"):
        check_receipt(receipt, published())


def test_removed_voters_cannot_extend_their_validity_past_a_later_handover():
    longer = handover(FIRST, SECOND, "a b e", (999, 99, 99))
    with pytest.raises(InvalidNoteError, match="a later time"):
        check_receipt(fill("b c", timestamp=201), published([longer, CHAIN[1]]))


@pytest.mark.wide
def test_a_chain_that_exceeds_the_note_size_drops_its_oldest_handovers():
    lists = [voters("a b c", version) for version in range(60)]
    chain = [handover(old, new, "a b c") for old, new in pairwise(lists)]
    note = with_chain(signed(lists[-1].format(), "a b c"), chain).format()
    kept = handovers_in(note)
    assert (len(note.encode()) <= MOST_NOTE_BYTES, 40 <= len(kept) < 59) == (True, True)
    assert kept == chain[::-1][: len(kept)]
