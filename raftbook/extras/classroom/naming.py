"""Decides whether each person's account is a pseudonym or shows the name, and that nobody gets two. Pure."""

from collections import defaultdict
from collections.abc import Callable, Collection
from typing import Literal

from raftbook.basics.line_numbers import lines_named
from raftbook.errors import InvalidCommandError
from raftbook.extras.classroom.people import Person, ReadRoster, Roster, refuse_faults
from raftbook.extras.classroom.pseudonyms import PSEUDONYM, Secret

type Naming = Literal["names", "pseudonyms"] | None
"""By default, accounts that are made from names are pseudonyms, and a column `account` is used as written."""


def read_group(
    read: Callable[..., ReadRoster], imported: Collection[str], secret: Secret | None, naming: Naming, namesakes: bool
) -> Roster:
    """Reads a roster for an import. People keep the accounts that are `imported`, whatever the `naming`.

    `read(imported, secret=…)` is `read_roster`. `namesakes` says that rows with the same name are different people.
    """
    hidden = read(imported, secret=secret)
    plain = hidden if secret is None else read(imported, secret=None)
    people, kept = [], []
    for with_secret, as_named in zip(hidden.people, plain.people, strict=True):
        is_written = as_named.line in plain.written
        hides = naming == "pseudonyms" or (naming is None and not is_written) or PSEUDONYM.fullmatch(as_named.account)
        person, other = (with_secret, as_named) if hides else (as_named, with_secret)
        if person.account not in imported and other.account in imported:
            person = other
            kept.append(person.line)
        people.append(person)
    new = [one for one in people if one.account not in imported]
    if naming != "names" and secret is None and any(naming or one.line not in plain.written for one in new):
        raise InvalidCommandError(
            "accounts are pseudonyms, which need an admin key; or let the exchange keep the names for ever, and show "
            'them to all players, with --names, or with "Names" under Accounts on the page'
        )
    shown = [one.line for one in new if one.line in plain.written and not PSEUDONYM.fullmatch(one.account)]
    if naming is None and shown and not plain.written.isdisjoint(kept):
        raise InvalidCommandError(
            f"{lines_named(shown)}: an earlier import gave pseudonyms for the column account; add --pseudonyms, or "
            'choose "Only pseudonyms" under Accounts on the page'
        )
    if not namesakes:
        _refuse_namesakes([one for one in people if not (one.detail or one.line in plain.written)], imported)
    notes = [*plain.notes]
    if by_name := [one.line for one in people if one.line in kept and not PSEUDONYM.fullmatch(one.account)]:
        notes.append(f"{lines_named(by_name)}: the account of an earlier import stays, and is no pseudonym")
    return Roster(people=people, notes=notes, has_pseudonyms=all(PSEUDONYM.fullmatch(one.account) for one in people))


def _refuse_namesakes(known_by_name: list[Person], imported: Collection[str]) -> None:
    groups: dict[str, list[Person]] = defaultdict(list)
    for person in known_by_name:
        groups[person.name.casefold()].append(person)
    repeated = [group for group in groups.values() if group[1:] and any(one.account not in imported for one in group)]
    refuse_faults(
        [f"{lines_named([one.line for one in group])}: {group[0].name!r} is repeated" for group in repeated],
        "each row would get an account and deposits; keep one row for each person; if these are different people, add "
        'a column email, or --namesakes, or tick "Namesakes" on the page',
    )
