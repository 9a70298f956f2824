"""Stamps number the commands of a sender, so that each can be sent again and still runs once.

docs/reference/stamps.md has the protocol. This file is not compiled, since mypyc refuses methods of named tuples.
"""

import re
from typing import Final, NamedTuple

MAX_SENDER: Final = 2**63 - 1
MAX_NUMBER: Final = 2**31 - 1
STAMP_PATTERN: Final = re.compile(r"([0-9]{1,19})\.([0-9]{1,10})\.([0-9]{1,10})\.([0-9]{1,19})")
STAMP_FORM: Final = "SENDER.NUMBER.AFTER.UNTIL in decimal, with SENDER and UNTIL below 2^63, and AFTER < NUMBER < 2^31"


class Stamp(NamedTuple):
    """Identifies a command by its `sender` and `number`.

    The command runs only once the sender has used the number `after`, and not later than `until` (log time in ns).
    """

    sender: int
    number: int
    after: int
    until: int

    def text(self) -> str:
        return f"{self.sender}.{self.number}.{self.after}.{self.until}"


class Stamped(NamedTuple):
    """A stamped command in the log. `content` is the encoded command, or an interface's refusal of it."""

    stamp: Stamp
    content: bytes


def parse_stamp(text: object) -> Stamp:
    """Reads what `Stamp.text` writes. Raises ValueError."""
    match = STAMP_PATTERN.fullmatch(text) if isinstance(text, str) else None
    if match is None:
        raise ValueError(f"expected {STAMP_FORM}")
    return checked_stamp(int(match[1]), int(match[2]), int(match[3]), int(match[4]))


def checked_stamp(sender: int, number: int, after: int, until: int) -> Stamp:
    """Returns a Stamp with these values. Raises ValueError if one is out of range."""
    if not (0 <= sender <= MAX_SENDER and 0 <= after < number <= MAX_NUMBER and 0 <= until <= MAX_SENDER):
        raise ValueError("a stamp needs a sender and an until below 2^63, and after < number < 2^31")
    return Stamp(sender, number, after, until)
