"""Encodes a refused request as a short ASCII string (a "note") for the Raft log, so that any node can report it.

The values are separated by SOH, with backslash escapes for all but printable ASCII. Long values are cut. Routing
fields such as OnBehalfOfCompID may come first.
"""

from typing import Final

from raftbook.extras.fix.codec.codec import SOH
from raftbook.extras.fix.codec.echoes import LABEL_PREFIX
from raftbook.extras.fix.codec.orders import CHANGE_KINDS
from raftbook.extras.fix.protocol.requests import Named, Refusal
from raftbook.extras.fix.protocol.service import Reject
from raftbook.vocabulary.types import NOTE_PATTERN

_REJECT: Final = "reject"
"""The first value in the note of a `Reject`. The note of a `Refusal` begins with the request's MsgType instead."""
_ESCAPES: Final = "unicode_escape"


def note_of(refused: Refusal | Reject, label: str | None = None) -> str:
    if isinstance(refused, Reject):
        values: list[object] = [_REJECT, *refused]
    else:
        values = [refused.kind, refused.reference, refused.reason, refused.detail]
        values += [value for named in refused.named for value in named]
        values += refused.order or ()
    texts = ["" if value is None else str(value) for value in values]
    while True:
        escaped = [text.encode(_ESCAPES).decode() for text in texts]
        if NOTE_PATTERN.fullmatch(note := SOH.join(escaped if label is None else [label, *escaped])):
            return note
        longest = escaped.index(max(escaped, key=len))
        texts[longest] = texts[longest][: len(texts[longest]) * 7 // 8]


def label_in(note: str) -> str | None:
    return note.partition(SOH)[0] if note.startswith(LABEL_PREFIX) else None


def read_note(note: str) -> Refusal | Reject:
    values = note.split(SOH)[0 if label_in(note) is None else 1 :]
    first, *texts = [text.encode().decode(_ESCAPES) for text in values]
    if first == _REJECT:
        number, kind, tag, reason, text = texts
        return Reject(int(number), kind, int(tag) if tag else None, int(reason), text)
    reference, reason, detail, *rest = texts
    if first in CHANGE_KINDS:
        name, _symbol, _side, *order = rest
        known = (order[0], order[1]) if order else None
        return Refusal(first, (Named(name),), reference, reason, detail or None, known)
    triples = zip(rest[::3], rest[1::3], rest[2::3], strict=True)
    named = tuple(Named(name, symbol or None, side or None) for name, symbol, side in triples)
    return Refusal(first, named, reference or None, reason, detail or None)
