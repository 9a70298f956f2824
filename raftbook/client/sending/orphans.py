"""Finds the *orphans* of a `cancel_all`: orders of canceled calls, which may reach the log after it. Pure."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress

from raftbook.client.policy.outcomes import Orphan
from raftbook.errors import InvalidCommandError
from raftbook.formats.json import command_from_fields
from raftbook.formats.json.admission import KeptConditions
from raftbook.formats.json.decimals import Decimals
from raftbook.vocabulary.commands import CancelAll, Command, NewList, NewOrder

Cancel = tuple[Orphan, Mapping[str, object]]
"""An orphan, and the command that cancels it, or one order of its list."""


def cancels_by_sender(cancel_all: Mapping[str, object], orphans: Iterable[Orphan]) -> dict[int | None, list[Cancel]]:
    """Returns a cancel for each order of the orphans that `cancel_all` means."""
    scope, found = _command(cancel_all), dict[int | None, list[Cancel]]()
    if isinstance(scope, CancelAll):
        for orphan in orphans:
            for order in _orders(orphan):
                is_meant = scope.symbol in (None, order.symbol) and scope.side in (None, order.side)
                if is_meant and order.account == scope.account:
                    names = {"account": order.account, "client_order_id": order.client_order_id, "symbol": order.symbol}
                    found.setdefault(orphan.sender, []).append((orphan, {"op": "cancel", **names}))
    return found


def _orders(orphan: Orphan) -> Iterator[NewOrder]:
    if isinstance(command := _command(orphan.document), NewList):
        yield from command.orders
    elif isinstance(command, NewOrder):
        yield command


class _AnyAmounts(Decimals):
    """Reads each amount as 1. A cancel needs none, and only a node can judge one such as `-5` or `1,500`."""

    def decided(self, command: Mapping[str, object], /) -> dict[str, str]:
        amounts = ("price", "quantity", "spend", "proceeds")
        return {name: "1" for name, value in command.items() if name.endswith(amounts) and value is not None}


def _command(document: Mapping[str, object]) -> Command | None:
    """Reads the names in a command as a node does. Returns None for a malformed one, which no node executes."""
    with suppress(InvalidCommandError):
        return command_from_fields(str(document["op"]), document, admit=KeptConditions(), decimals=_AnyAmounts())
    return None
