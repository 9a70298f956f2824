"""Receipts: a fill or a balance, which a majority of the voters has signed.

    raftbook-receipt-v1
    cluster 9fe7b0530ab9e44b873a0ac3f88be8c5
    account alice
    before 1798383433746986108
    balance USD 99960232.3866

A balance receipt lists each asset that is not zero, sorted. A fill receipt has the fields of GET /v1/fills, one per
line. If the account has traded with itself, it has both fills, the maker's first.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from raftbook.errors import FormerVotersError, InvalidNoteError, WrongClusterError
from raftbook.notary.handovers import End, Handover, chain_to, handovers_in
from raftbook.notary.notes import Note
from raftbook.notary.voters import CLUSTER_LINE, Voters

_TITLE: Final = "raftbook-receipt-v1"
_HEAD: Final = re.compile(f"{_TITLE}\n{CLUSTER_LINE}")
_NUMBER: Final = re.compile("[0-9]{1,19}")
_FILL_FIELDS: Final = (
    *("trade_id", "log_index", "timestamp", "symbol", "account", "order_id", "client_order_id", "side", "price"),
    *("quantity", "liquidity", "fee", "fee_asset", "auction", "closes_order", "closed_quantity", "corrected"),
)
"""The fields of a fill that a receipt contains.

All voters must sign the same text, whatever release they run. So a new field may appear in fills only from a new
feature level on.
"""


def _text(cluster_id: str, lines: Iterable[tuple[str, object]]) -> str:
    return f"{_TITLE}\ncluster {cluster_id}\n" + "".join(f"{name} {value}\n" for name, value in lines)


def fill_text(cluster_id: str, fills: Iterable[Mapping[str, object]]) -> str:
    fields = [(name, fill[name]) for fill in fills for name in _FILL_FIELDS if name in fill]
    return _text(cluster_id, [(name, "true" if value is True else value) for name, value in fields])


def balance_text(cluster_id: str, account: str, before: int, balances: Mapping[str, str]) -> str:
    lines = [("balance", f"{asset} {amount}") for asset, amount in sorted(balances.items())]
    return _text(cluster_id, [("account", account), ("before", before), *lines])


class Receipt(NamedTuple):
    """What a valid receipt says: its `text`, and the ids of the voters that have signed it."""

    text: str
    signers: tuple[str, ...]


def check_receipt(receipt: str | bytes, voters: str | bytes) -> Receipt:
    """Checks offline that a majority of these voters has signed a receipt, with their present or their earlier keys.

    An earlier key counts only for what happened before it was replaced.

    Raises:
        FormerVotersError: it has a majority only by a list from before voters were added or removed.
        InvalidNoteError: it was changed, is above 64 KiB or of another cluster, or lacks a majority's signatures.
    """
    note = Note.parse(receipt)
    return Receipt(note.text, list_that_signed(note, voters).signers(note))


def list_that_signed(receipt: Note, voters: str | bytes) -> Voters:
    """Returns the newest list of voters under which the receipt is valid. Raises as `check_receipt`.

    It follows the handovers back from `voters` to earlier lists. A handover that only replaces a key can be trusted,
    since honest nodes sign it. A handover that adds or removes voters cannot be trusted: any node can make such a
    change, and undo it at once. So a list from before such a change proves nothing.
    """
    trusted = Voters.parse(voters)
    head = _HEAD.match(receipt.text)
    if head is None:
        raise InvalidNoteError("this is not a receipt; expected the output of `raftbook receipt fill` or `balance`")
    try:
        trusted.check_cluster(head[1], "the receipt")
    except WrongClusterError as error:
        raise WrongClusterError(
            f"{error}; if the venue was recovered or restored, use the old list for a receipt from before that, and "
            "the new list for a later one"
        ) from None
    passed: list[Handover] = []
    is_signed = len(trusted.signers(receipt)) >= trusted.majority
    for handover in () if is_signed else chain_to(trusted, handovers_in(voters)):
        passed.append(handover)
        old, signers = handover.old, handover.old.signers(receipt)
        if len(signers) < old.majority:
            continue
        # The receipt must date from before its own list was replaced, and before every later replacement too. The
        # replaced voters could have signed a false end time for their own list.
        if not all(_is_before(receipt.text, one.end) for one in passed):
            raise InvalidNoteError(
                f"the voters of version {old.version} have signed it, but they were replaced at log index "
                f"{handover.end.log_index}, and it tells of a later time; get a new receipt from the venue"
            )
        if any(one.old.names != trusted.names for one in passed):
            raise FormerVotersError(
                f"not proven: {', '.join(signers)} signed it, a majority of version {old.version} of the list. Voters "
                "were added or removed since then, and one dishonest node could have made that list. Check the receipt "
                "with a list that the operator published at that time, or get a new receipt from the venue"
            )
        return old
    trusted.check(receipt)
    return trusted


def _is_before(text: str, end: End) -> bool:
    """Whether the receipt has a time, and none of its times, indexes and trade ids is after `end`."""
    most = {**end._asdict(), "before": end.timestamp}
    told = [(name, value) for name, _, value in (line.partition(" ") for line in text.split("\n")) if name in most]
    has_time = any(name in ("timestamp", "before") for name, _ in told)
    return has_time and all(_NUMBER.fullmatch(value) and int(value) <= most[name] for name, value in told)
