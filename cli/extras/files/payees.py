"""Warns of a file's payees that the exchange has not seen, since a mistyped name is paid as a new account.

The reports of a file are fetched later, and such reports have no warnings. So this asks a node before anything is sent.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from cli.common.access import Access, talk
from cli.display.errors import tell
from raftbook.basics.line_numbers import lines_named
from raftbook.client import RaftbookClient
from raftbook.errors import RaftbookError

_MOST_LOOKUPS: Final = 200
"""Up to this many payees are looked up one by one. For more, one list of all balances rules out most of them."""
_MOST_NAMED: Final = 10


def warn_of_payees(name: str, payees: Mapping[str, int], access: Access) -> None:
    """`payees` has the first line that pays each account. A key for some accounts may not ask, and gets no warning."""
    with suppress(RaftbookError):  # The file itself may still be allowed.
        for warning in talk(access, lambda client: _warnings(client, payees)) if payees else ():
            tell(f"warning: {name}, {warning}")


async def _warnings(client: RaftbookClient, payees: Mapping[str, int]) -> list[str]:
    unchecked = [*payees]
    warnings: list[str] = []
    for count in range(_MOST_LOOKUPS):
        # The list of balances may be long. A file of new accounts has its warnings before it is needed.
        if count == _MOST_NAMED > len(warnings) and len(payees) > _MOST_LOOKUPS:
            with_money = {balance["account"] for balance in await client.balances()}
            unchecked = [payee for payee in unchecked if payee not in with_money]
        if not unchecked or len(warnings) == _MOST_NAMED:
            break
        payee = unchecked.pop(0)
        if warning := (await client.account(payee, ended=0)).get("warning"):
            warnings.append(f"line {payees[payee]}: {warning}")
    if unchecked:
        lines = lines_named([payees[payee] for payee in unchecked])
        warnings.append(f"{lines}: these payees may be new too; compare them with `raftbook balances`")
    return warnings
