"""`raftbook account import`, and the names for `raftbook ranking --roster`."""

import re
import tempfile
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit
lazy from decimal import Decimal

import msgspec
import typer

from cli.common import options
from cli.common.access import Access, own_words_for_gaps, talk
from cli.display.errors import WrongUsageError, tell
from cli.display.output import print_result, wants_table
from cli.display.tables import Column, FittingTable, Json
from raftbook.basics.durable_files import write_whole
from raftbook.errors import InvalidCommandError, OutcomeUnknownError, ProblemError, RaftbookError
from raftbook.vocabulary.types import MAX_INTEGER, Role
lazy from raftbook.client import RaftbookClient
lazy from raftbook.client.values.documents import ApiKey, Ranking
lazy from raftbook.extras.classroom.cards import FIRST_LINES, link_of, sheet_of
lazy from raftbook.extras.classroom.keys import PersonalKey, creation_of, keys_of
lazy from raftbook.extras.classroom.naming import Naming, read_group
lazy from raftbook.extras.classroom.owners import KnownKey, Owners
lazy from raftbook.extras.classroom.people import (
    REFERENCE_PREFIX,
    Person,
    Roster,
    RosterDeposit,
    check_owners,
    mark_done,
)
lazy from raftbook.extras.classroom.pseudonyms import PSEUDONYM
lazy from raftbook.extras.classroom.roster import read_roster
lazy from raftbook.extras.files.orders.streams import CHUNK_BYTES
lazy from raftbook.extras.files.orders.unpacking import whole
lazy from raftbook.security.client_addresses import is_loopback
lazy from raftbook.security.signing import parse_key

_COMMANDS_AT_ONCE: Final = 200
_AGAIN: Final = "run the same command again: it adds only what is missing"
_FINAL_REASONS: Final = ("duplicate_reference", "unknown_asset", "quantity_too_precise", "out_of_range")
"""If a deposit is refused for one of these reasons, running the import again cannot make it.

Every import sends the same reference for that deposit, and the refusal has used the reference up.
"""
_NEEDS_ADMIN: Final = "an import needs an admin key, which `raftbook account create NAME --role admin` creates"


def with_people(
    rank: Callable[[RaftbookClient], Awaitable[Ranking]],
    access: Access,
    file: str,
    sheet: str | None,
    named: list[str],
    encoding: str | None,
) -> tuple[Ranking, dict[str, Person]]:
    """Returns the ranking, and the people of the roster in `file` by their accounts."""
    data = _content(file)

    async def run(client: RaftbookClient) -> tuple[Ranking, dict[str, Person]]:
        found = await rank(client)
        assets = {one["asset"]: one["decimals"] for one in await client.assets()}
        accounts = [row["account"] for row in found["accounts"]]
        reading = partial(read_roster, data, assets, [], sheet, named, accounts, encoding=encoding)
        try:
            # The accounts may be pseudonyms, which are derived from the admin key's secret. So read the roster both
            # with and without that secret.
            rosters = [reading(secret=secret) for secret in {None, _admin_secret(access)}]
            return found, {person.account: person for one in rosters for person in one.people}
        except InvalidCommandError as error:
            raise WrongUsageError(f"{file} cannot be read as a roster:\n{error}") from error

    return talk(access, run)


def _content(file: str) -> bytes:
    try:
        with Path(file).open("rb") as stream:
            return whole(iter(partial(stream.read, CHUNK_BYTES), b""))
    except InvalidCommandError as error:
        raise WrongUsageError(f"{file}: {error}") from error
    except OSError as error:
        raise WrongUsageError(f"cannot read {file}: {error.strerror}; check the path of the roster") from error


def _admin_secret(access: Access) -> bytes | None:
    """Returns the secret of the admin key, or None without an admin key."""
    key = None if access.api_key is None else parse_key(access.api_key)
    return key.secret if key is not None and key.role is Role.ADMIN else None


def _deposits(row: Json) -> str:
    return ", ".join(f"{one['amount']} {one['asset']}{' (before)' * one['is_done']}" for one in row["deposits"])


PEOPLE: Final = (
    Column("line", "line", right=True, rank=2),
    Column("name", "name", wrapped=True),
    Column("account", "account"),
    Column("deposits", _deposits, wrapped=True),
    Column("key", "key", rank=1, rare=True),
)


@options.grouped
def import_(
    *,
    file: str = typer.Argument(metavar="FILE", help="The roster: CSV or a workbook, with a column such as name."),
    deposits: list[str] | None = options.text(
        "--deposit", "AMOUNT", "Each person's deposit, unless the roster gives one, such as 1000USD. One per asset."
    ),
    cards: str | None = options.text(
        "--cards", "FILE", "Where to write the login cards. Default for people.csv: people-cards.html."
    ),
    page_url: str | None = options.text(
        "--page-url", "URL", "The address at which people reach the trading page. The default is that of the node."
    ),
    sheet: str | None = options.text("--sheet", "NAME", options.ROSTER_SHEET),
    named: list[str] | None = options.text("--column", "FIELD=COLUMN", options.ROSTER_COLUMN),
    encoding: str | None = options.text("--encoding", "NAME", options.ROSTER_ENCODING),
    pseudonyms: bool = options.flag("--pseudonyms", "Also replace the accounts of a column account with pseudonyms."),
    names: bool = options.flag(
        "--names", "Make accounts from real names. The exchange keeps them for ever, and a ranking shows them."
    ),
    namesakes: bool = options.flag("--namesakes", "Rows with the same name are different people."),
    used_accounts: bool = options.flag("--used-accounts", "Also give out accounts in use whose owners are unknown."),
    other_people: bool = options.flag(
        "--other-people", "Import although another admin key gave pseudonyms. Its people get second accounts."
    ),
    dry_run: bool = options.flag("--dry-run", "Check the roster and show what would be done. Change nothing."),
    access: Access,
    output: options.Output = None,
) -> None:
    """Creates an account, an API key and deposits for each person in a roster, plus printable QR login cards.

    Accounts are pseudonyms such as trader-3f9a1c22b0, unless a column account names them.

    It adds only what is missing, so you can run it again. The same admin key always prints the same cards.
    """
    data = _content(file)
    naming = _naming(access, names=names, pseudonyms=pseudonyms)
    if page_url is not None:
        _check_page_url(page_url)
    path = Path(cards) if cards else Path(file).with_name(f"{Path(file).stem}-cards.html")

    async def run(client: RaftbookClient) -> tuple[Roster, dict[str, PersonalKey], str, int]:
        try:
            # Only a cluster without keys allows an import without an admin key.
            listed = [] if access.api_key is None else await client.keys(consistency="linearizable")
            assets = {one["asset"]: one["decimals"] for one in await client.assets(consistency="linearizable")}
            read = partial(read_roster, data, assets, deposits or [], sheet, named or [], encoding=encoding)
            group = partial(read_group, read, secret=_admin_secret(access), naming=naming, namesakes=namesakes)
            roster = await _checked(client, group, listed, used_accounts=used_accounts)
            if not other_people:
                _refuse_foreign_pseudonyms(roster, listed, access.api_key)
        except InvalidCommandError as error:
            raise WrongUsageError(f"{file} was not imported, and nothing has changed:\n{error}") from error
        except ProblemError as error:
            if error.code != "unauthenticated":
                raise
            raise RaftbookError(f"{error}; {_NEEDS_ADMIN}") from error
        for note in roster.notes:
            tell(note)
        keys = _keys(roster, access.api_key, listed)
        if keys:
            _check_page_url(page_url or client.url)
        # Sort by pseudonym. A roster is often sorted by name, and the log would reveal that order.
        people = sorted(roster.people, key=lambda person: person.account)
        repeated = 0 if dry_run else await _send(client, people, keys)
        return roster, keys, page_url or client.url, repeated

    _check_cards_file(path)  # Also in a dry run, check that the sheet can be written.
    roster, keys, url, repeated = talk(access, run)
    foreign = {account: one.key_id for account, one in keys.items() if one.key is None}
    links = [
        (person, link_of(url, person.account, keys[person.account].key if keys else None))
        for person in roster.people
        if person.account not in foreign
    ]
    if links and not dry_run:
        # Some people's keys came from another admin key, so their cards cannot be printed again. Do not overwrite the
        # old file of cards.
        path = _unused(path) if foreign else path
        _write_cards(path, sheet_of(links))
    rows = [msgspec.to_builtins(person) for person in roster.people]
    for row in rows:
        if (key := keys.get(row["account"])) is not None:
            row |= {"key": key.state, "key_id": None if dry_run and key.state == "new" else key.key_id}
    new_keys = sum(key.state == "new" for key in keys.values())
    new_deposits = sum(not one.is_done for person in roster.people for one in person.deposits)
    written = None if dry_run or not links else str(path)
    result = {"people": rows, "new_keys": new_keys, "new_deposits": new_deposits, "cards": written, "dry_run": dry_run}
    print_result(result, output, lambda _: FittingTable(None, PEOPLE, rows))
    if wants_table(output):
        _print_summary(result, repeated)
    _tell_of_cards(foreign, keys, url)


def _naming(access: Access, *, names: bool, pseudonyms: bool) -> Naming:
    if pseudonyms and names:
        raise WrongUsageError("give either --names or --pseudonyms, but not both")
    if pseudonyms and _admin_secret(access) is None:
        raise WrongUsageError(f"--pseudonyms derives the accounts from your key; {_NEEDS_ADMIN}; or use --names")
    return "names" if names else "pseudonyms" if pseudonyms else None


def _tell_of_cards(foreign: dict[str, str], keys: dict[str, PersonalKey], url: str) -> None:
    for account, key_id in foreign.items():
        tell(f"no card for {account}: another admin key made its key; import with that one, or revoke {key_id} first")
    if not keys:
        tell("the cards have no keys, since you gave no admin key; everybody can trade for every account")
    if is_loopback(urlsplit(url).hostname or ""):
        tell(f"the links lead to {url}, which only this machine can reach; for phones, give --page-url")


def _print_summary(result: Json, repeated: int) -> None:
    print(f"People: {len(result['people'])}. New keys: {result['new_keys']}. New deposits: {result['new_deposits']}.")
    if result["dry_run"]:
        print("Dry run: nothing has changed.")
    elif repeated:
        print(f"Deposits that another import, or a first try of this one, made meanwhile: {repeated}.")
    elif not (result["new_keys"] or result["new_deposits"]):
        print("Nothing has changed at the exchange.")
    if result["cards"]:
        print(f"Print {result['cards']}, and give each person their card.")


def _unused(path: Path) -> Path:
    """Returns `path` if it is unused, or else the first unused numbered name, such as people-cards-2.html."""
    found, number = path, 1
    while found.exists():
        number += 1
        found = path.with_stem(f"{path.stem}-{number}")
    return found


def _check_page_url(url: str) -> None:
    if re.fullmatch(r"https://[\w.\[\]:-]{1,260}/?|http://(localhost|127[0-9.]+|\[::1\])(:[0-9]+)?/?", url) is None:
        raise WrongUsageError(
            "--page-url: expected an address such as https://exchange.example.com; on other machines, browsers sign "
            "with a key only over https"
        )


def _write_cards(path: Path, sheet: str) -> None:
    try:
        write_whole(path, sheet.encode(), mode=0o600)
    except OSError as error:
        raise RaftbookError(
            f"the roster was imported, but {path} cannot be written: {error.strerror}; run the command again, and "
            "name another file with --cards"
        ) from error


def _check_cards_file(path: Path) -> None:
    try:
        if path.exists() and not (path.is_file() and path.read_bytes().startswith(FIRST_LINES.encode())):
            raise WrongUsageError(f"{path} exists and is not a sheet of cards; name another file with --cards")
        tempfile.NamedTemporaryFile(dir=path.parent).close()
    except OSError as error:
        raise WrongUsageError(f"cannot write {path}: {error.strerror}; name another file with --cards") from error


async def _checked(
    client: RaftbookClient, read: Callable[[set[str]], Roster], listed: Sequence[ApiKey], *, used_accounts: bool
) -> Roster:
    """Reads and checks the roster, and marks the deposits that are already made.

    Raises InvalidCommandError if the roster conflicts with the exchange's state.
    """
    earlier, is_complete = await _earlier_deposits(client)
    owners = await _owners(client, listed, earlier)
    roster = read(owners.imported)
    check_owners(roster, owners, used_accounts=used_accounts)
    mark_done(roster, earlier, is_complete=is_complete)
    await _check_room(client, roster)
    return roster


def _refuse_foreign_pseudonyms(roster: Roster, listed: Sequence[ApiKey], api_key: str | None) -> None:
    """Raises InvalidCommandError if the roster is new, and another admin key has already imported with pseudonyms.

    Each admin key derives different pseudonyms. So if the roster lists the same people, `api_key` would give them
    second accounts.
    """
    accounts = {account for key in listed for account in key["accounts"]}
    if api_key is None or any(person.account in accounts for person in roster.people):
        return
    given = keys_of(set(filter(PSEUDONYM.fullmatch, accounts)), parse_key(api_key), listed)
    if any(key.state == "foreign" for key in given.values()):
        raise InvalidCommandError(
            "another admin key has given pseudonyms here; for the same people, import with that key, since yours gives "
            "them second accounts and deposits; for other people, add --other-people"
        )


async def _owners(client: RaftbookClient, listed: Sequence[ApiKey], paid: Iterable[tuple[str, str]]) -> Owners:
    fee_accounts = await client.fee_accounts()
    keys = (
        KnownKey(one["key_id"], one["name"], one["role"] == "trade", one["accounts"], one.get("revoked_at") is not None)
        for one in listed
    )
    return Owners(fee_accounts, keys, [one["account"] for one in await client.balances()], paid)


async def _earlier_deposits(client: RaftbookClient) -> tuple[dict[tuple[str, str], str], bool]:
    """Returns the deposits of earlier imports, by account and reference, and whether the history is complete."""
    earlier: dict[tuple[str, str], str] = {}
    is_complete = True
    with own_words_for_gaps():
        async for page in client.history("transfers"):
            paid = (one for one in page if one["op"] == "deposit" and one["reference"].startswith(REFERENCE_PREFIX))
            earlier |= {(one["account"], one["reference"]): one["amount"] for one in paid}
            is_complete &= not page.complete_from
    return earlier, is_complete


def _keys(roster: Roster, api_key: str | None, listed: Sequence[ApiKey]) -> dict[str, PersonalKey]:
    """Returns each person's key, by account. Empty without an admin key."""
    if api_key is None:
        return {}
    return keys_of((person.account for person in roster.people), parse_key(api_key), listed)


async def _check_room(client: RaftbookClient, roster: Roster) -> None:
    """Raises InvalidCommandError if the deposits would overflow an asset's total, and so stop the import halfway."""
    new = [one for person in roster.people for one in person.deposits if not one.is_done]
    for totals in await client.money() if new else ():
        asset, taken = totals["asset"], Decimal(totals["net_deposits"]) + Decimal(totals["credit_limits"])
        room = Decimal(MAX_INTEGER).scaleb(-len(totals["net_deposits"].partition(".")[2])) - taken
        if (wanted := sum(Decimal(one.amount) for one in new if one.asset == asset)) > room:
            raise InvalidCommandError(
                f"the deposits add up to {wanted:f} {asset}, but the exchange has room for only {room:f} more; "
                "give smaller amounts"
            )


async def _send(client: RaftbookClient, people: Sequence[Person], keys: dict[str, PersonalKey]) -> int:
    """Submits the new keys and deposits.

    Returns how many deposits the exchange already had, and marks those as done.
    """
    work: list[tuple[int, dict[str, object], RosterDeposit | None]] = []
    for person in people:
        if (own := keys.get(person.account)) is not None and own.key is not None and own.state == "new":
            work.append((person.line, creation_of(own.key, person.account, person.key_name), None))
        for one in person.deposits:
            if not one.is_done:
                fields = {"asset": one.asset, "amount": one.amount, "reference": one.reference}
                work.append((person.line, {"op": "deposit", "account": person.account, **fields}, one))
    for start in range(0, len(work), _COMMANDS_AT_ONCE):
        part = work[start : start + _COMMANDS_AT_ONCE]
        try:
            reports = await client.submit_many([command for _, command, _ in part])
        except OutcomeUnknownError as error:
            raise OutcomeUnknownError(f"the import may be incomplete, since an answer was lost; {_AGAIN}") from error
        for (line, _, deposit), report in zip(part, reports, strict=True):
            if report["status"] == "rejected":
                raise RaftbookError(_refusal_of_import(line, deposit, report))
            if deposit is not None:
                deposit.is_done = any(event.get("duplicate") for event in report["events"])
    return sum(deposit is not None and deposit.is_done for _, _, deposit in work)


def _refusal_of_import(line: int, deposit: RosterDeposit | None, report: Json) -> str:
    what = "key" if deposit is None else "deposit"
    why = report.get("detail", report.get("reason"))
    remedy = f"correct that, and {_AGAIN}"
    if deposit is not None and report.get("reason") in _FINAL_REASONS:
        remedy = (
            f"no import can make it any more; give this person 0 in a column {deposit.asset} of the roster, "
            "import again, and then use `raftbook deposit`"
        )
    return f"the import stopped: the {what} of line {line} was refused ({why}); {remedy}"
