"""Checks a file's payees that the exchange has not seen, since a mistyped name is paid as a new account.

The reports of a file are fetched later, and such reports have no warnings. So this asks a node before anything is sent.
"""

import re
from collections.abc import Mapping
from functools import partial
from typing import Final

from cli.common.access import Access, talk
from cli.display.errors import tell
from cli.extras.files.order_file import UnreadableLinesError
from raftbook.basics.line_numbers import lines_named
from raftbook.basics.near_names import one_typo_away
from raftbook.client import RaftbookClient
from raftbook.errors import InvalidCommandError, ProblemError, RaftbookError

_MOST_LOOKUPS: Final = 200
"""Up to this many payees are looked up one by one. For more, one list of all balances rules out most of them."""
_MOST_NAMED: Final = 10
_SUGGESTED: Final = re.compile(r"(?:mean|or) ([^ ?]+)")
_NO_ANSWER: Final = (403, 404)
"""The statuses that a key for some accounts and a gateway get. Neither can learn which accounts exist."""


def check_payees(name: str, payees: Mapping[str, int], access: Access, *, refuses_typos: bool) -> None:
    """Warns of unseen payees. `payees` has the first line that pays each account.

    With `refuses_typos`, raises UnreadableLinesError if one of them is one typo away from a known account.
    """
    try:
        look_up = partial(_look_up, payees=payees, most_warnings=_MOST_LOOKUPS if refuses_typos else _MOST_NAMED)
        warnings, typos, unchecked = talk(access, look_up) if payees else ({}, {}, [])
    except RaftbookError as error:
        if refuses_typos and not (isinstance(error, ProblemError) and error.status in _NO_ANSWER):
            raise
        return  # The file itself may still be allowed.
    if refuses_typos and typos:
        faults = [(payees[one], InvalidCommandError(typos[one])) for one in payees if one in typos]
        (first, fault), *others = faults
        more = f" The same doubt holds for {lines_named([line for line, _ in others])}." if others else ""
        raise UnreadableLinesError(
            f"{name}, line {first}: {fault}{more} Nothing was submitted; correct the table, or add --allow-doubtful to "
            "open new accounts with these names",
            faults,
        )
    for payee in [*warnings][:_MOST_NAMED]:
        tell(f"warning: {name}, line {payees[payee]}: {warnings[payee]}")
    if rest := [*warnings][_MOST_NAMED:] + unchecked:
        lines = lines_named(sorted(payees[payee] for payee in rest))
        tell(f"warning: {name}, {lines}: these payees may be new too; compare them with `raftbook balances`")


async def _look_up(
    client: RaftbookClient, payees: Mapping[str, int], most_warnings: int
) -> tuple[dict[str, str], dict[str, str], list[str]]:
    """Returns the warnings by unseen payee, those about likely typos, and the payees that were not looked up."""
    names, meant = [*payees], dict[str, str]()
    if len(names) > _MOST_LOOKUPS:
        await client.account(names[0], ended=0)  # Fails early at a gateway.
        with_money = {balance["account"] for balance in await client.balances()}
        names = [name for name in names if name not in with_money]
        meant = one_typo_away(names, sorted(with_money)) if names else {}
        names.sort(key=lambda name: name not in meant)
    warnings, typos, unchecked = dict[str, str](), {}, names[_MOST_LOOKUPS:]
    for at, name in enumerate(names[:_MOST_LOOKUPS]):
        if len(warnings) == most_warnings:
            unchecked = names[at:]
            break
        if warning := (await client.account(name, ended=0)).get("warning"):
            warnings[name] = warning
            if other := meant.get(name) or one_typo_away([name], _SUGGESTED.findall(warning)).get(name):
                typos[name] = f"the exchange has not seen the account {name}; did you mean {other}?"
    typos |= {name: f"{name} has no balance; did you mean {meant[name]}?" for name in unchecked if name in meant}
    return warnings, typos, unchecked
