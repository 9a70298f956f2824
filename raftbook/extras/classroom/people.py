"""The people of a roster, and the checks of their accounts and deposits against the exchange."""

from collections import defaultdict
from collections.abc import Mapping
from hashlib import sha256
from typing import Final

from msgspec import UNSET, Struct, UnsetType

from raftbook.basics.line_numbers import lines_named
from raftbook.errors import InvalidCommandError
from raftbook.extras.classroom.owners import Owners
from raftbook.vocabulary.types import MOST_KEYS

REFERENCE_PREFIX: Final = "roster-"
"""A deposit's reference is this prefix, followed by its asset."""

_TAG_DIGITS: Final = 4
_MOST_FAULTS: Final = 20


class RosterDeposit(Struct, kw_only=True, forbid_unknown_fields=True):
    """A deposit for one person. `is_done` says that an earlier import has paid it."""

    asset: str
    amount: str
    reference: str
    is_done: bool = False


class Person(Struct, kw_only=True, forbid_unknown_fields=True):
    """One row of a roster. `detail` is the e-mail address or the id, which distinguishes people of the same name.

    `key_name` is the name of the person's API key. A later import uses it to recognize the account's owner.
    """

    line: int
    name: str
    detail: str
    account: str
    deposits: list[RosterDeposit]
    key_name: str = ""


class Roster(Struct, kw_only=True, forbid_unknown_fields=True):
    """The people of a roster. `notes` list the rows that were skipped, and warnings.

    If the request had `hashes`, `has_pseudonyms` says whether all accounts are pseudonyms. If hashes are still missing,
    the answer has no people, and `to_hash` lists the texts whose hashes are needed.
    """

    people: list[Person]
    notes: list[str]
    has_pseudonyms: bool | UnsetType = UNSET
    to_hash: list[str] | UnsetType = UNSET


class ReadRoster(Roster, kw_only=True):
    """A roster as its file has it. `written` are the lines that name their accounts."""

    written: frozenset[int]


def check_owners(roster: Roster, owners: Owners, *, used_accounts: bool = False) -> None:
    """Checks the roster's accounts against their owners, and adds a note for each doubtful case.

    Raises InvalidCommandError if an account belongs to somebody else, or if the exchange has no room for the new keys.
    Without `used_accounts`, it also does if an account is in use, and its owner is unknown.
    """
    needed, room = sum(not owners.has_key(one.account) for one in roster.people), MOST_KEYS - owners.valid_key_count
    if owners.valid_key_count and needed > room:
        raise InvalidCommandError(
            f"the roster needs {needed:,} new keys, but the exchange has room for {room:,}; revoke keys that are not "
            "needed with `raftbook account revoke`, and import again"
        )
    faults = ((one.line, owners.fault(one.account, one.key_name)) for one in roster.people)
    refuse_faults([f"line {line}: {fault}" for line, fault in faults if fault])
    has_newcomers = any(owners.is_new(person.account) for person in roster.people)
    # This roster was imported before if most accounts are known, or the first ones, with which an import begins.
    # Otherwise a known account may be that of a namesake in another class.
    known = [account in owners.imported for account in sorted(person.account for person in roster.people)]
    is_repeated = 2 * sum(known) > len(known) or known == sorted(known, reverse=True)
    unknown = []
    doubts: dict[str, list[Person]] = defaultdict(list)
    for person in roster.people:
        # If the account's name was derived from the person's e-mail address or id, it cannot be somebody else's. So it
        # needs no warning.
        is_made = person.detail and person.account.endswith(f"-{account_tag(person.detail)}")
        if not is_made and (doubt := owners.doubt(person.account, person.key_name, has_newcomers=has_newcomers)):
            is_trusted = owners.lost_key(person.account) or (is_repeated and person.account in owners.imported)
            if is_trusted or used_accounts:
                doubts[doubt].append(person)
            else:
                unknown.append(f"line {person.line}: {person.account}: {doubt}")
    refuse_faults(
        unknown,
        "a card can spend its account's money; give such a person another account in a column account; if it is "
        'theirs, add --used-accounts, or tick "Accounts in use" on the page',
    )
    for doubt, people in doubts.items():
        accounts = ", ".join(person.account for person in people[:_MOST_FAULTS]) + ", …" * (len(people) > _MOST_FAULTS)
        roster.notes.append(
            f"{lines_named([person.line for person in people])}: warning: {doubt} ({accounts}); its card can spend "
            "its money, so if it is not this person's, give them another one in a column account, and import again"
        )


def mark_done(roster: Roster, earlier: Mapping[tuple[str, str], str], *, is_complete: bool) -> None:
    """Marks the deposits that were paid before. `earlier` has the amounts in the history, by account and reference.

    Raises InvalidCommandError if the roster's amount differs from a paid one, or if an incomplete history could hide a
    payment.
    """
    faults = []
    for person in roster.people:
        for deposit in person.deposits:
            amount = earlier.get((person.account, deposit.reference))
            deposit.is_done = amount is not None
            if amount not in (None, deposit.amount):
                faults.append(
                    f"line {person.line}: {person.account} has got {amount} {deposit.asset} from a roster before, not "
                    f"{deposit.amount}; keep that amount here, and deposit or withdraw the difference"
                )
    refuse_faults(faults)
    if not is_complete and any(not deposit.is_done for person in roster.people for deposit in person.deposits):
        raise InvalidCommandError(
            "the history of this node is incomplete, so a deposit of an earlier import could be paid again; import at "
            "a node that has the whole history, or import without amounts and use `raftbook deposit`"
        )


def refuse_faults(faults: list[str], *advice: str) -> None:
    if faults:
        more = [f"and {len(faults) - _MOST_FAULTS:,} more"] if len(faults) > _MOST_FAULTS else []
        raise InvalidCommandError("\n".join([*faults[:_MOST_FAULTS], *more, *advice]))


def account_tag(identity: str) -> str:
    return sha256(identity.casefold().encode()).hexdigest()[:_TAG_DIGITS]
