"""Handovers: the links of the chain of voter lists. Each says that one list has ended, and which one follows it.

    raftbook-handover-v1
    timestamp 1798383433746986108
    log_index 5831
    trade_id 77
    raftbook-voters-v1        the old list, as in voters.py
    …
    raftbook-voters-v1        the new list
    …

`timestamp` and `log_index` are those of the log entry that changed the list, and `trade_id` is the last trade until
then. The old voters' signatures are not valid for anything after that point.

A handover is valid when a majority of each list has signed it. The old voters' signatures let a reader who trusts the
old list trust the new one. The new voters' signatures let a reader who trusts the new list learn their earlier keys.

A signed list carries its handovers as signature lines: `— raftbook/handover` and the handover's note in base64. Readers
of signed notes skip the lines of unknown keys, so the list remains an ordinary note.
"""

import re
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from typing import Final, NamedTuple

from raftbook.errors import InvalidNoteError, VotersChangedError
from raftbook.notary.notes import MOST_NOTE_BYTES, Note, Signature, decoded
from raftbook.notary.voters import TITLE, Voters

MOST_HANDOVERS: Final = 64
"""The most handovers that a signed list of voters carries, if they fit into a note.

Each takes a signature line, and Go's library for signed notes accepts 100 of those.
"""

_NAME: Final = "raftbook/handover"
"""The signer's name in the lines that carry handovers. No node can have this id."""
_NUMBER: Final = "(0|[1-9][0-9]{0,18})"
_TEXT: Final = re.compile(
    f"raftbook-handover-v1\ntimestamp {_NUMBER}\nlog_index {_NUMBER}\ntrade_id {_NUMBER}\n"
    f"({TITLE}\n.*?\n)({TITLE}\n.*)",
    re.DOTALL,
)


class End(NamedTuple):
    """The point in the log at which a list of voters was replaced. The fields are named as in a fill's receipt."""

    timestamp: int
    log_index: int
    trade_id: int


def handover_text(old: Voters, new: Voters, end: End) -> str:
    numbers = "".join(f"{name} {value}\n" for name, value in end._asdict().items())
    return f"raftbook-handover-v1\n{numbers}{old.format()}{new.format()}"


class Handover(NamedTuple):
    """A signed change from the `old` list of voters to the `new` one.

    `note` has only the valid signatures of the two lists. `is_complete` says whether they are a majority of each.
    """

    old: Voters
    new: Voters
    end: End
    note: Note
    is_complete: bool

    @classmethod
    def of(cls, note: Note) -> Handover:
        """Parses a handover, and checks its signatures. Raises InvalidNoteError."""
        match = _TEXT.fullmatch(note.text)
        if match is None:
            raise InvalidNoteError("this is not a handover between two lists of voters")
        old, new = Voters.of_text(match[4]), Voters.of_text(match[5])
        if old.cluster_id != new.cluster_id or old.version >= new.version:
            raise InvalidNoteError("the handover does not lead to a later list of the same cluster")
        by_old, by_new = old.verified(note), new.verified(note)
        is_complete = len(by_old.signatures) >= old.majority and len(by_new.signatures) >= new.majority
        return cls(old, new, End(*map(int, match.groups()[:3])), by_old.merged(by_new), is_complete)


@lru_cache(maxsize=2 * MOST_HANDOVERS)
def _parsed(data: bytes) -> Handover:
    """Parses and checks a handover. The result is cached, since all nodes send the same handovers with each list."""
    return Handover.of(Note.parse(data))


def handovers_in(signed_list: Note | str | bytes | Voters) -> list[Handover]:
    """Returns the valid and complete handovers that a list carries. A list without signatures has none."""
    if isinstance(signed_list, str | bytes):
        return handovers_in(Note.parse(signed_list)) if "\n\n—" in decoded(signed_list) else []
    found = []
    for line in () if isinstance(signed_list, Voters) else signed_list.signatures:
        if line.name == _NAME:
            with suppress(InvalidNoteError):
                found.append(_parsed(line.key_id + line.value))
    return [handover for handover in found if handover.is_complete]


def newest_after(trusted: Voters, handovers: Iterable[Handover]) -> Voters:
    """Returns the last list to which these complete handovers lead from `trusted`.

    Raises VotersChangedError if a list has two successors. Its voters have then signed something false.
    """
    successors: dict[Voters, set[Voters]] = {}
    for handover in handovers:
        successors.setdefault(handover.old, set()).add(handover.new)
    while following := successors.get(trusted):
        if len(following) > 1:
            raise VotersChangedError(
                f"the voters of version {trusted.version} have handed over to {len(following)} different lists, so "
                "their keys cannot be trusted; get the list from the operator"
            )
        (trusted,) = following
    return trusted


def chain_to(voters: Voters, handovers: Iterable[Handover]) -> list[Handover]:
    """Returns the complete handovers that lead to `voters` without a gap, the newest first.

    If several lead to one list, the first counts.
    """
    by_new: dict[Voters, Handover] = {}
    for handover in handovers:
        if handover.is_complete:
            by_new.setdefault(handover.new, handover)
    chain = []
    while voters in by_new:
        chain.append(by_new[voters])
        voters = chain[-1].old
    return chain


def with_chain(signed_list: Note, handovers: Iterable[Handover]) -> Note:
    """Returns the signed list of voters, carrying only the `handovers` that lead to it.

    The oldest are dropped if there are too many for one note.
    """
    lines = [line for line in signed_list.signatures if line.name != _NAME]
    size_bytes = len(Note(signed_list.text, tuple(lines)).format().encode())
    for handover in chain_to(Voters.of_text(signed_list.text), handovers)[:MOST_HANDOVERS]:
        data = handover.note.format().encode()
        line = Signature(_NAME, data[:4], data[4:])
        size_bytes += len(line.format().encode())
        if size_bytes > MOST_NOTE_BYTES:
            break
        lines.append(line)
    return Note(signed_list.text, tuple(lines))
