# Compiled with mypyc.
"""Stamps in the log. A stamp comes before the unchanged bytes of its command, or before an interface's refusal of it.

stamp     STAMPED, sender (8 bytes), number (4), after (4), until (4, in minutes); all little-endian
refusal   REFUSED, the fields of an AdmissionRefusal in MessagePack
"""

from struct import Struct
from typing import Final, NamedTuple, final

from msgspec import msgpack
from mypy_extensions import i64

from raftbook.vocabulary.stamps import Stamp, Stamped

MINUTE: Final = 60_000_000_000
STAMPED: Final = 0xC6
REFUSED: Final = 0xC7
"""The first bytes of a stamp and of a refusal. Both are tags in CBOR, so no command begins with them."""
STAMP_BYTES: Final = 21
NAME_BYTES: Final = 12
"""The size of the sender and the number, which together identify all copies of a command."""
_LOGGED: Final = Struct("<Bqiii")

# The reasons why the log does not execute a stamped command.
TOO_LATE: Final = "too_late"
TOO_EARLY: Final = "too_early"
PASSED: Final = "not_held"
"""The stamp's number is already used up. A client sees this reason only if the node no longer has the first report."""
REFUSED_AT_ADMISSION: Final = "refused"


@final
class AdmissionRefusal(NamedTuple):
    """Enters the log in place of a stamped command that is invalid or forbidden, and uses up its number.

    `key_id` is the API key that may read this refusal. Its space in the intake is charged to `charged_account`.
    """

    key_id: str
    charged_account: str
    status: int
    code: str
    detail: str
    field: str | None


def encode_refusal(refusal: AdmissionRefusal) -> bytes:
    return bytes([REFUSED]) + msgpack.encode(refusal)


def decode_refusal(raw: bytes) -> AdmissionRefusal:
    """Decodes bytes that begin with REFUSED. Never raises."""
    try:
        return AdmissionRefusal(*msgpack.decode(raw[1:], type=tuple[str, str, int, str, str, str | None]))
    except ValueError:
        return AdmissionRefusal(
            "", "", 400, "malformed", "a node refused this command, and its reason cannot be read", None
        )


def minute_of(time: int) -> int:
    """Rounds a log time up to whole minutes."""
    return -(-time // MINUTE)


def encode_stamp(sender: int, number: int, after: int, until: int) -> bytes:
    """Returns a stamp in the bytes of the log. It rounds `until` up to a whole minute."""
    return _LOGGED.pack(STAMPED, sender, number, after, minute_of(until))


def is_stamped(raw: bytes, begin: i64, end: i64) -> bool:
    return end - begin > STAMP_BYTES and raw[begin] == STAMPED


def decode_stamped(raw: bytes) -> Stamped:
    """Decodes bytes for which `is_stamped` holds. Never raises."""
    _, sender, number, after, minute = _LOGGED.unpack_from(raw)
    return Stamped(Stamp(sender, number, after, minute * MINUTE), raw[STAMP_BYTES:])
