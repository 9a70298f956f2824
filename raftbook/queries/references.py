"""Queries about the references of payments."""

from raftbook.engine.ledger.references import index_to_search, takes_new, terms_of
from raftbook.queries import State
from raftbook.vocabulary.records import HoldRecord
from raftbook.vocabulary.snapshot_rows import IdempotencyRecord


def wanted_index(state: State) -> int | None:
    """The log index that a search of the history should reach, or None if payments need no search."""
    return index_to_search(state.exchange)


def search_is_enough(state: State, searched_index: int, now: int) -> bool:
    return takes_new(state.exchange, searched_index, now)


def waived_index_of(state: State) -> int:
    return state.exchange.references.waived_index


def is_known(state: State, account: str, reference: str) -> bool:
    """Whether the exchange can answer for this reference without a search."""
    return state.exchange.references.known(account, reference) is not None


def is_held(state: State, account: str, reference: str) -> bool:
    return state.exchange.open_holds.get(account, reference) is not None


def paid_terms(state: State, account: str, reference: str) -> int | HoldRecord | None:
    """What a search would find for an accepted payment that the exchange still knows. Otherwise None."""
    known = state.exchange.references.known(account, reference)
    return None if known is None or known.reason is not None else known.hold or terms_of(known)


def last_paid_at(state: State) -> int:
    """A log time after which no reference was used, or 0 if there is none. O(1)."""
    table = state.exchange.references
    return table.queue[-1].time if table.queue else state.exchange.time if table.by_account else 0


def answer_to(state: State, account: str, reference: str) -> IdempotencyRecord | None:
    """What the exchange remembers of a reference: a payment, a refusal, or a hold that is open or has ended."""
    return state.exchange.references.known(account, reference)
