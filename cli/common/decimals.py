"""Asks a node for the decimals of instruments and assets. They decide what a number such as `1,500` means.

The instruments also decide whether a price may be zero or less. The API key supplies a missing account.
"""

import re
from collections.abc import Callable, Coroutine, Iterable, Mapping
from functools import cached_property
from typing import Any, Final
lazy from concurrent.futures import ThreadPoolExecutor

from cli.common.access import Access, talk
from cli.display.errors import sentence_of
from raftbook.basics.near_names import nearest
from raftbook.errors import InvalidCommandError, ProblemError, UnreachableError
from raftbook.formats.json import DEFAULT_ACCOUNT, value_of_field
from raftbook.formats.json.decimals import Decimals, Pair
from raftbook.formats.json.typed.units import Goods
from raftbook.vocabulary.commands import COMMANDS, OF_TRADERS
from raftbook.vocabulary.types import SYMBOL_PATTERN, Reason
lazy from raftbook.client import RaftbookClient
lazy from raftbook.client.sending.own_account import OwnAccount
lazy from raftbook.client.values.documents import Instrument

_NOT_ABOVE_ZERO: Final = re.compile(r"-[0-9].*|0[0.]*([eE].*)?")


def _low_price(command: Mapping[str, object]) -> tuple[str, object] | None:
    """Returns (field, value) of the command's first price of zero or less. It also searches a list's orders."""
    orders = command.get("orders")
    for order in (command, *(orders if isinstance(orders, list) else ())):
        for field in ("price", "stop_price") if isinstance(order, Mapping) else ():
            if _NOT_ABOVE_ZERO.fullmatch(str(order.get(field))):
                return field, order[field]
    return None


async def instrument_named(client: RaftbookClient, symbol: str) -> Instrument | None:
    """Returns the instrument with this symbol, even if it has ended, or None."""
    try:
        return (await client.instruments(symbol=symbol))[0] if SYMBOL_PATTERN.fullmatch(symbol) else None
    except ProblemError as problem:
        if problem.code != Reason.UNKNOWN_SYMBOL:
            raise
    return None


class NodeDecimals(Decimals):
    """Looks up decimals at a node, but only on demand. Most commands never need a lookup."""

    def __init__(self, access: Access) -> None:
        self._access = access
        self._ended: dict[str, Instrument | None] = {}

    @cached_property
    def own_account(self) -> str | None:
        """The account of the key, if keys are required and this one is for exactly one account."""
        # An admin key is for all accounts, so there is no need to ask.
        if self._access.api_key is None or self._access.api_key.startswith("rb_admin_"):
            return None
        return self._ask(lambda client: OwnAccount(has_key=True).name(client.get))

    def missing_account(self, op: object, fields: Mapping[str, object], *, is_empty: bool = False) -> dict[str, str]:
        """Returns the `account` field to add to a trader's command that names no account.

        The value is the API key's account if the key has exactly one, and otherwise the default account. An empty
        account cell in an order file (`is_empty`) always means the default account.
        """
        if value_of_field(fields.get("account")) is not None or COMMANDS.get(str(op)) not in OF_TRADERS:
            return {}
        return {"account": DEFAULT_ACCOUNT if is_empty else self.own_account or DEFAULT_ACCOUNT}

    def check_payment(self, asset: str, amount: str) -> str:
        """Returns the asset's own spelling. Raises InvalidCommandError if it is unknown, or has too few decimals."""
        known = self._assets if asset in self._assets else self._latest_assets
        fitting = [asset] if asset in known else [one for one in known if one.casefold() == asset.casefold()]
        if len(fitting) != 1:
            near = fitting or nearest(asset, known)
            hint = f"did you mean {' or '.join(near)}?" if near else "`raftbook asset list` shows all"
            raise InvalidCommandError(f"asset: there is no asset {asset[:40]}; {hint}", "asset")
        decimals = known[asset := fitting[0]]
        whole, _, fraction = amount.partition(".")
        if len(fraction.rstrip("0")) > decimals and (whole + fraction).isdecimal():
            raise InvalidCommandError(
                f"amount: {amount} has more decimals than {asset}, which has {decimals}", "amount"
            )
        return asset

    def may_be_for_contract(self, command: Mapping[str, object], /) -> bool:
        """Whether the command has a price of zero or less and may be for a contract. Only contracts allow such prices.

        The node is asked only if the command has such a price. For a replace without a symbol, the result is True if
        any listed instrument is a contract, and the node makes the final check.
        """
        if (low := _low_price(command)) is None:
            return False
        if self._silence is not None:
            field, value = low
            only = "only a contract allows that, and no node says whether this is one"
            raise InvalidCommandError(f'{field}: "{value}" is not above zero; {only}: {self._silence}', field)
        if command.get("symbol") is None:
            return any(map(self._is_contract, self._instruments))
        return super().may_be_for_contract(command)

    @cached_property
    def _silence(self) -> str | None:
        """The error message if no node can be reached to list the instruments, or else None.

        It is cached, so that a long order file causes only one attempt.
        """
        try:
            self._symbols()
        except UnreachableError as error:
            return sentence_of(error)
        return None

    def _is_contract(self, symbol: str) -> bool | None:
        found = self._instrument(symbol)
        return None if found is None else "cap_price" in found

    def _symbols(self) -> Iterable[str]:
        return self._instruments

    def _of_instrument(self, symbol: str) -> Pair | None:
        found = self._instrument(symbol)
        return None if found is None else (found["price_decimals"], found["quantity_decimals"])

    def _quote_asset(self, symbol: str) -> str | None:
        found = self._instrument(symbol)
        return None if found is None else found.get("quote_asset")

    def _goods(self, symbol: str) -> Goods:
        found = self._instrument(symbol)
        return Goods(symbol) if found is None else Goods(symbol, found.get("base_asset"), found.get("title"))

    def _of_asset(self, asset: str) -> int | None:
        return self._assets.get(asset)

    def _symbol_of_order(self, account: str, name: int | str) -> str | None:
        async def ask(client: RaftbookClient) -> str | None:
            try:
                if isinstance(name, int):
                    return (await client.order(account=account, order_id=name))["symbol"]
                return (await client.order(account=account, client_order_id=name))["symbol"]
            # The node does not know the order. An earlier line of the same file may be about to create it.
            except ProblemError, ValueError:
                return None

        kinds = {(self._of_instrument(one), self._quote_asset(one), self._goods(one)[1:]) for one in self._instruments}
        if len(kinds) <= 1:
            return next(iter(self._instruments), None)
        # Use the key's own account if it has one, since such a key cannot read the default account's orders.
        if account == DEFAULT_ACCOUNT:
            account = self.own_account or account
        return self._ask(ask)

    def _instrument(self, symbol: str) -> Instrument | None:
        if symbol in self._instruments:
            return self._instruments[symbol]
        if symbol not in self._ended:
            self._ended[symbol] = self._ask(lambda client: instrument_named(client, symbol))
        return self._ended[symbol]

    @cached_property
    def _instruments(self) -> dict[str, Instrument]:
        listed = self._ask(lambda client: client.instruments())
        return {one["symbol"]: one for one in listed}

    @cached_property
    def _assets(self) -> dict[str, int]:
        return {one["asset"]: one["decimals"] for one in self._ask(lambda client: client.assets())}

    @cached_property
    def _latest_assets(self) -> dict[str, int]:
        """Also has an asset that was added a moment ago, at another node."""
        listed = self._ask(lambda client: client.assets(consistency="linearizable"))
        return {one["asset"]: one["decimals"] for one in listed}

    def _ask[AnswerT](self, question: Callable[[RaftbookClient], Coroutine[Any, Any, AnswerT]]) -> AnswerT:
        # Use a thread: the reader of a pipe calls this from a running event loop.
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(talk, self._access, question).result()
