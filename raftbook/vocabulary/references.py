# Compiled with mypyc.
"""The digests by which the engine and the history know the terms of a payment.

A history keeps only the digest of an old payment. The log has such digests, so they never change.
"""

from collections.abc import Iterable
from hashlib import blake2b

from raftbook.vocabulary.event_bytes import encode_plain
from raftbook.vocabulary.records import HoldRecord, Leg
from raftbook.vocabulary.types import Number, TransferType


def _digest(*terms: object) -> int:
    return int.from_bytes(blake2b(encode_plain(terms), digest_size=8).digest()) >> 1


def terms_of_transfer(op: TransferType, asset: str, amount: Number, to_account: str | None) -> int:
    return _digest(op, asset, amount.in_lowest_terms(), to_account)


def terms_of_list(legs: Iterable[Leg]) -> int:
    return _digest([_terms_of_leg(leg) for leg in legs])


def _terms_of_leg(leg: Leg) -> tuple[object, ...]:
    amount = None if leg.amount is None else leg.amount.in_lowest_terms()
    if leg.hold is None:
        return leg.op, leg.account, leg.asset, amount, leg.to_account
    return leg.op, leg.account, leg.hold, amount, leg.keep_rest, leg.expire_time


def terms_of_hold(hold: HoldRecord) -> int:
    return _digest("hold", hold.asset, hold.amount.in_lowest_terms(), hold.to_account, hold.expire_time)
