"""The list of voters: its text, its majority, and when a newer list replaces it."""

from dataclasses import replace

import pytest

from raftbook.errors import InvalidNoteError, VotersChangedError, WrongClusterError
from raftbook.notary.notes import Note, Signer, Verifier
from raftbook.notary.voters import Voters
from tests.support.signers import CLUSTER_ID, signed, signer, voters

THREE = voters("n1 n2 n3", version=3)
FROZEN = f"""raftbook-voters-v1
cluster {CLUSTER_ID}
version 7
voter n1+606cdb51+AWlBtGkCGPXBfWaaEw/+YzhEgeDpBoULbg3e/WA0tY9I
voter n2
voter n3+ff143e05+AW7OHKdK+pXEb6d8SVXv/2KkLwfSyjuWFX+i/t0aPatG
"""


def test_the_voter_list_has_a_fixed_text_format_sorted_by_id():
    listed = replace(voters("n3 n1", version=7), keyless=("n2",))
    assert listed.format() == FROZEN
    assert Voters.of_text(FROZEN) == listed


@pytest.mark.parametrize("data", [FROZEN, FROZEN.strip(), FROZEN + "\n", signed(FROZEN, "n1").format().encode()])
def test_a_trusted_list_is_read_with_or_without_signatures(data):
    assert Voters.parse(data).format() == FROZEN


@pytest.mark.parametrize(
    ("right", "wrong"),
    [("v1", "v2"), ("version 7", "version 07"), ("9fe7", "9fe"), ("voter n2", "voter n4"), ("voter n2", "n2")],
)
def test_a_malformed_voter_list_is_refused(right, wrong):
    with pytest.raises(
        InvalidNoteError, match="not a list of voters; expected the output of `raftbook cluster voters`"
    ):
        Voters.parse(FROZEN.replace(right, wrong))


def test_two_voters_cannot_share_a_key_or_an_id():
    twin = Verifier("n2", signer("n1").verifier.public_key)
    for line in (twin.format(), "n1"):
        with pytest.raises(InvalidNoteError, match="has a voter or a key twice"):
            Voters.parse(FROZEN.replace("voter n2", f"voter {line}"))


@pytest.mark.parametrize(("count", "majority"), [(1, 1), (2, 2), (3, 2), (4, 3), (9, 5)])
def test_voters_without_a_key_count_toward_the_size_of_the_majority(count, majority):
    assert replace(voters("n0"), keyless=tuple(f"n{number}" for number in range(1, count))).majority == majority


def test_a_note_needs_a_majority_of_distinct_voters():
    assert THREE.check(signed("a\n", "n3 n1 n9")) == ("n1", "n3")
    twice = Note("a\n", signed("a\n", "n1").signatures * 2)
    with pytest.raises(InvalidNoteError, match=r"only n1 signed it, and it needs 2 of the voters n1, n2, n3 \(vers"):
        THREE.check(twice)


def test_signatures_of_other_keys_do_not_count():
    note = signed("a\n", "n1 n9").merged(Signer("n2", bytes(32)).sign("a\n"))
    assert THREE.verified(note) == signed("a\n", "n1")
    with pytest.raises(InvalidNoteError, match=r"only n1 signed it.* get the newest list .* try the list of its time"):
        THREE.check(note)


def test_a_newer_list_of_any_version_is_accepted_if_a_trusted_majority_signs_it():
    newer = voters("n1 n2 n4 n5 n6", version=12)
    assert THREE.followed_by(signed(newer.format(), "n1 n2")) == newer


def test_a_newer_voter_list_is_refused_unless_a_majority_of_the_trusted_list_signs_it():
    newer = voters("n1 n4 n5", version=4)
    with pytest.raises(VotersChangedError, match=r"version 4 .* only n1 signed it.* get the list from the operator"):
        THREE.followed_by(signed(newer.format(), "n1 n4 n5"))


def test_the_same_or_an_older_list_does_not_replace_the_trusted_one():
    assert THREE.followed_by(signed(THREE.format(), "n1")) is THREE
    assert THREE.followed_by(signed(voters("n1 n2", version=2).format(), "n1 n2")) is THREE


def test_another_list_of_the_same_version_is_refused():
    with pytest.raises(VotersChangedError, match="it differs from the trusted one"):
        THREE.followed_by(signed(voters("n1 n2", version=3).format(), "n1 n2"))


def test_the_list_of_another_cluster_is_refused_even_if_the_same_keys_sign_it():
    with pytest.raises(WrongClusterError, match=f"belongs to the cluster {'a' * 32}"):
        THREE.followed_by(signed(voters("n1 n2 n3", 4, "a" * 32).format(), "n1 n2 n3"))
