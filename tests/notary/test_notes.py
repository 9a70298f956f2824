"""Signed notes are those of C2SP."""

from base64 import b64encode

import pytest

from raftbook.errors import InvalidNoteError
from raftbook.notary.notes import MOST_NOTE_BYTES, Note, Signer, Verifier
from tests.support.signers import signed, signer

KEY_OF_SPEC = "example.com/foo+530d903a+AekyeRrm56hApGFkyQR4ZCbV54Id2LKaANYcrnKv3U2k"
NOTE_OF_SPEC = (
    "This is an example message.\n\n— example.com/foo "
    "Uw2QOkn8srV1yJGh2VYRlL1Tnagv1YEq6TfXppzi2ONncAlTgK7Ztg1ERYNZXsYjOBH3mFXmRKuwHjG1Yu72IneyaQM=\n"
)
N1 = signer("n1").verifier


def test_the_example_of_the_specification_verifies_and_round_trips_exactly():
    note, verifier = Note.parse(NOTE_OF_SPEC.encode()), Verifier.parse(KEY_OF_SPEC)
    assert verifier.signature_in(note) == note.signatures[0]
    assert (note.text, note.format(), verifier.format()) == ("This is an example message.\n", NOTE_OF_SPEC, KEY_OF_SPEC)


@pytest.mark.parametrize("text", ["a\n", "\n", "a\n\nb\n\n", "ü \u2028 —\n", NOTE_OF_SPEC])
def test_the_last_empty_line_separates_the_text_from_the_signatures(text):
    note = Note.parse(signed(text, "n1 n2").format())
    assert note.text == text
    assert N1.signature_in(note) is not None


def test_merging_deduplicates_signatures_and_sorts_them_by_name():
    note = signed("a\n", "n3 n1").merged(signed("a\n", "n2 n1"))
    assert [signature.name for signature in note.signatures] == ["n1", "n2", "n3"]


def test_an_invalid_signature_is_an_error_even_next_to_a_valid_one():
    wrong = signed("b\n", "n1").signatures
    for signatures in (wrong, signed("a\n", "n1").signatures + wrong):
        with pytest.raises(InvalidNoteError, match="the signature of n1 does not fit the text"):
            N1.signature_in(Note("a\n", signatures))


def test_a_signature_is_ignored_unless_both_its_name_and_its_key_id_are_known():
    (own,) = signed("a\n", "n1").signatures
    (other_key,) = Signer("n1", bytes(32)).sign("a\n").signatures
    assert N1.signature_in(Note("a\n", (other_key, own._replace(name="n2")))) is None


def test_a_note_may_contain_unknown_signatures_and_be_up_to_64_kib_long():
    foreign = f"— other {b64encode(bytes(2500)).decode()}\n" * 16
    room = MOST_NOTE_BYTES - len((signed("\n", "n1").format() + foreign).encode())
    longest = signed("a" * room + "\n", "n1").format() + foreign
    assert N1.signature_in(Note.parse(longest)) is not None
    with pytest.raises(InvalidNoteError, match="longer than 64 KiB"):
        Note.parse("a" + longest)


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ("", "it is empty"),
        ("a\n", "not a signed note"),
        ("a\n\n", "not a signed note"),
        (NOTE_OF_SPEC[:-1], "not a signed note"),
        (NOTE_OF_SPEC + "\n", "not a signed note"),
        (NOTE_OF_SPEC + "more\n", "line 4 is not a signature"),
        (NOTE_OF_SPEC.replace("—", "-"), "line 3 is not a signature"),
        (NOTE_OF_SPEC.replace("foo", "f+o"), "line 3 is not a signature"),
        (NOTE_OF_SPEC.replace("foo", "f\u00a0o"), "line 3 is not a signature"),
        (NOTE_OF_SPEC.replace("QM=", "QN="), "line 3 is not a signature"),
        (NOTE_OF_SPEC.replace("QM=", "Qü="), "line 3 is not a signature"),
        ("a\n\n— n1 AAAAAA==\n", "line 3 is not a signature"),
        (NOTE_OF_SPEC.replace("\n", "\r\n"), r"line 1 has the control character '\\r'"),
        (NOTE_OF_SPEC.encode("utf-16"), "not text in UTF-8"),
        ("\ud800" + NOTE_OF_SPEC, "not text in UTF-8"),
    ],
)
def test_a_malformed_note_is_refused_with_the_cause(data, message):
    with pytest.raises(InvalidNoteError, match=message):
        Note.parse(data)


@pytest.mark.parametrize(
    ("right", "wrong"), [("530d", "530e"), ("530d", "530D"), ("foo", "bar"), ("+Ae", "+Au"), ("3U2k", ""), ("+", " ")]
)
def test_a_verifier_key_with_a_wrong_id_or_key_type_is_refused(right, wrong):
    with pytest.raises(InvalidNoteError, match="is not the verifier key of an Ed25519 key"):
        Verifier.parse(KEY_OF_SPEC.replace(right, wrong))
