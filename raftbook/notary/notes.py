"""Signed notes with Ed25519, as C2SP specifies them (https://c2sp.org/signed-note).

A note is a text that ends with a newline, then an empty line, then a line for each signature:

    — NAME base64(key id, signature)

A verifier key is `NAME+hex(key id)+base64(1, public key)`. The key id is the first four bytes of a hash of the name and
the public key. It only says which key to try.
"""

import re
from base64 import b64decode, b64encode, urlsafe_b64decode, urlsafe_b64encode
from hashlib import sha256
from typing import Final, NamedTuple

lazy from cryptography.exceptions import InvalidSignature
lazy from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from raftbook.errors import InvalidNoteError

MOST_NOTE_BYTES: Final = 64 * 1024
KEY_BYTES: Final = 32
"""The size of a private key, and of a public key."""

_ED25519: Final = b"\x01"
_KEY_ID_BYTES: Final = 4
_NAME: Final = r"[^\s+]+"
_SIGNATURE_LINE: Final = re.compile(rf"— ({_NAME}) (\S+)")
_VERIFIER_KEY: Final = re.compile(rf"({_NAME})\+[0-9a-f]{{8}}\+(\S+)")
_CONTROL_CHARACTER: Final = re.compile(r"[\x00-\x09\x0b-\x1f]")


class Signature(NamedTuple):
    """One signature of a note. `name` and `key_id` name the claimed signer."""

    name: str
    key_id: bytes
    value: bytes

    def format(self) -> str:
        return f"— {self.name} {b64encode(self.key_id + self.value).decode()}\n"


class Note(NamedTuple):
    """A text with signatures. Trust the text only after `Voters.check`."""

    text: str
    signatures: tuple[Signature, ...]

    @classmethod
    def parse(cls, data: str | bytes) -> Note:
        """Reads a note without checking its signatures. Raises InvalidNoteError."""
        text, empty_line, signed = decoded(data).rpartition("\n\n")
        if not empty_line or not signed.endswith("\n"):
            raise InvalidNoteError(
                "this is not a signed note; expected a text, an empty line, and signatures that each end with a newline"
            )
        first = text.count("\n") + 3
        lines = enumerate(signed[:-1].split("\n"), first)
        return cls(text + "\n", tuple(_signature(number, line) for number, line in lines))

    def format(self) -> str:
        return self.text + "\n" + "".join(signature.format() for signature in self.signatures)

    def merged(self, other: Note) -> Note:
        """Returns this note with the signatures of both, sorted by name. Both must have the same text."""
        assert other.text == self.text, "only notes of the same text can be merged"
        return Note(self.text, tuple(sorted({*self.signatures, *other.signatures})))


class Verifier(NamedTuple):
    """A public key with its name."""

    name: str
    public_key: bytes

    @classmethod
    def parse(cls, text: str) -> Verifier:
        """Reads a verifier key. Raises InvalidNoteError."""
        match = _VERIFIER_KEY.fullmatch(text)
        if match is not None:
            verifier = cls(match[1], _from_base64(match[2])[1:])
            if len(verifier.public_key) == KEY_BYTES and verifier.format() == text:
                return verifier
        raise InvalidNoteError(f"{text[:100]!r} is not the verifier key of an Ed25519 key; expected NAME+ID+KEY")

    @classmethod
    def of_node(cls, node_id: str, signing_key: str) -> Verifier:
        """Returns the verifier of a node. `signing_key` is its public key as the log has it."""
        return cls(node_id, urlsafe_b64decode(signing_key + "="))

    @property
    def key_id(self) -> bytes:
        return sha256(self.name.encode() + b"\n" + _ED25519 + self.public_key).digest()[:_KEY_ID_BYTES]

    def format(self) -> str:
        return f"{self.name}+{self.key_id.hex()}+{b64encode(_ED25519 + self.public_key).decode()}"

    def signature_in(self, note: Note) -> Signature | None:
        """Returns this key's signature of the note, or None. Raises InvalidNoteError if it does not fit the text."""
        claimed = (self.name, self.key_id)
        found = None
        for signature in dict.fromkeys(note.signatures):
            if (signature.name, signature.key_id) == claimed:
                try:
                    Ed25519PublicKey.from_public_bytes(self.public_key).verify(signature.value, note.text.encode())
                except InvalidSignature:
                    raise InvalidNoteError(
                        f"the signature of {self.name} does not fit the text; the text or the signature was changed"
                    ) from None
                found = signature
        return found


class Signer:
    """A private key with its name. The same text always gets the same signature."""

    __slots__ = ("_key", "logged_key", "verifier")

    def __init__(self, name: str, private_key: bytes) -> None:
        """`private_key` is 32 random bytes."""
        assert re.fullmatch(_NAME, name), "a name has no spaces and no plus"
        self._key = Ed25519PrivateKey.from_private_bytes(private_key)
        self.verifier = Verifier(name, self._key.public_key().public_bytes_raw())
        self.logged_key = urlsafe_b64encode(self.verifier.public_key).decode().rstrip("=")
        """The public key as the log has it, in the field `signing_key` of a node."""

    @property
    def private_key(self) -> bytes:
        return self._key.private_bytes_raw()

    def sign(self, text: str) -> Note:
        assert text.endswith("\n"), "the text of a note ends with a newline"
        assert _CONTROL_CHARACTER.search(text) is None, "the text of a note has no control characters"
        return Note(text, (Signature(self.verifier.name, self.verifier.key_id, self._key.sign(text.encode())),))


def decoded(data: str | bytes) -> str:
    """Returns `data` as text, if a note may have its size and its characters. Raises InvalidNoteError."""
    raw = data.encode(errors="surrogatepass") if isinstance(data, str) else data
    if not raw:
        raise InvalidNoteError("it is empty; the command that wrote it may have failed")
    if len(raw) > MOST_NOTE_BYTES:
        raise InvalidNoteError(f"it is longer than {MOST_NOTE_BYTES // 1024} KiB, the limit for a signed note")
    try:
        text = raw.decode()
    except UnicodeDecodeError:
        raise InvalidNoteError("it is not text in UTF-8; keep the file exactly as it was written") from None
    found = _CONTROL_CHARACTER.search(text)
    if found is not None:
        number = text.count("\n", 0, found.start()) + 1
        raise InvalidNoteError(
            f"line {number} has the control character {found[0]!r}; keep the file exactly as it was written, also its "
            "line endings"
        )
    return text


def lines_by_name(text: str) -> dict[str, str]:
    """Maps the first word of each line to its rest. Of lines with the same first word, the last counts."""
    return dict(line.partition(" ")[::2] for line in text.splitlines())


def _signature(number: int, line: str) -> Signature:
    match = _SIGNATURE_LINE.fullmatch(line)
    value = b"" if match is None else _from_base64(match[2])
    if match is None or len(value) <= _KEY_ID_BYTES:
        raise InvalidNoteError(f"line {number} is not a signature; expected an em dash, a name and base64")
    return Signature(match[1], value[:_KEY_ID_BYTES], value[_KEY_ID_BYTES:])


def _from_base64(text: str) -> bytes:
    """Decodes standard base64 in its canonical form. Returns b"" for any other text."""
    try:
        value = b64decode(text, validate=True)
    except ValueError:
        return b""
    return value if b64encode(value).decode() == text else b""
