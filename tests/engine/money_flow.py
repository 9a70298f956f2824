"""Money for a life of dense commands: so little of it that orders are refused, few references, fees of all kinds."""

from typing import TYPE_CHECKING, Final

from raftbook.engine import (
    AccountStatus,
    AddAsset,
    AddInstrument,
    CancelAfter,
    Command,
    Deposit,
    NewOrder,
    Number,
    OrderType,
    RaiseLevel,
    SetAccountStatus,
    SetCredit,
    SetFees,
    Side,
    Transfer,
    Withdraw,
)
from tests.engine.dense_flow import ACCOUNTS, NS_PER_DAY, UNKNOWN_SYMBOL

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from random import Random

ASSETS: Final = {"USD": 3, "SHARE": 3, "COIN": 5}
"""Their decimals. Every tick and lot of the dense flow goes with them."""
UNKNOWN_ASSET: Final = "EUR"
QUOTE: Final = "USD"
FEES: Final = (*[Number(0, 0), Number(1, 1), Number(2, 1), Number(5, 0)] * 2, Number(1, 4), Number(100, 0))
ODD_FEES: Final = (Number(1, 5), Number(1_000_001, 4), Number(-1_000_001, 4))
BLOCKED_SHARE: Final = 0.15


class MoneyFlow:
    """Everything that is drawn comes from `numbers`. Half of the lives have money.

    There, of `share` of the entries one command is about money or an account.
    """

    def __init__(self, numbers: Random, share: float) -> None:
        self.numbers = numbers
        self.share = share
        self.has_money = numbers.random() < 0.5
        self._instruments: dict[str, AddInstrument] = {}

    def begin(self, instruments: Sequence[AddInstrument]) -> tuple[Command, ...]:
        """The instruments, nearly always backed by money, and what accounts have at first."""
        if not self.has_money:
            return tuple(instruments)
        self._instruments = {instrument.symbol: self._backed(instrument) for instrument in instruments}
        added = [self._instruments[i.symbol] if self.numbers.random() < 0.9 else i for i in instruments]
        is_large = instruments[0].tick_size == instruments[0].lot_size
        amounts = (2**58, 2**55) if is_large else (3_000_000, 3_000_000, 50_000)
        assets = [AddAsset(asset, decimals) for asset, decimals in ASSETS.items()]
        funds = [
            self._first(account, asset, Number(self.numbers.choice(amounts), decimals))
            for account in ACCOUNTS
            for asset, decimals in ASSETS.items()
        ]
        return (RaiseLevel(3), *assets, *added, *funds)

    def _first(self, account: str, asset: str, amount: Number) -> Command:
        """Some have credit instead of money."""
        if self.numbers.random() < 0.25:
            return SetCredit(account, asset, amount)
        return Deposit(account, asset, amount, f"first-{asset}")

    def _backed(self, instrument: AddInstrument) -> AddInstrument:
        return instrument._replace(
            base_asset="SHARE" if instrument.symbol == "ACME" else "COIN",
            quote_asset=QUOTE,
            maker_fee=self._maker_fee(),
            taker_fee=self.numbers.choice((None, *FEES)),
            fee_account=self.numbers.choice((None, "venue", "alice")),
            max_notional=Number(400, 0) if self.numbers.random() < 0.3 else None,
        )

    def _maker_fee(self) -> Number | None:
        fee = self.numbers.choice((None, *FEES))
        return fee if fee is None or self.numbers.random() < 0.7 else Number(-fee.mantissa, fee.decimals)

    def elapsed(self) -> int:
        """Nanoseconds more until the next entry: seconds for `cancel_after`, a month for references."""
        if not self.has_money or self.numbers.random() > 0.02:
            return 0
        return self.numbers.choice((10**9, 10**9, 3 * 10**9, 31 * NS_PER_DAY))

    def ordered(self, commands: Iterable[Command]) -> list[Command]:
        """The commands, some of whose market orders name what to spend. So do the copies of these."""
        return [self._spending(command) for command in commands]

    def _spending(self, command: Command) -> Command:
        if (
            not self.has_money
            or not isinstance(command, NewOrder)
            or command.order_type is not OrderType.MARKET
            or command.quantity.mantissa <= 0
            or int(command.client_order_id[1:]) % 3 == 0
            or (command.side is Side.SELL and int(command.client_order_id[1:]) % 10)
        ):
            return command
        spend = Number(min(command.quantity.mantissa * 11, 2**62), min(command.quantity.decimals, 4))
        return command._replace(quantity=Number(0, 0), spend=spend)

    def commands(self, time: int) -> tuple[Command, ...]:
        """At most one, for the next entry."""
        return (self._command(time),) if self.has_money and self.numbers.random() < self.share else ()

    def _command(self, time: int) -> Command:
        not_after = time + self.numbers.randrange(-2, 40) if self.numbers.random() < 0.2 else None
        account, other = self.numbers.choice(ACCOUNTS), self.numbers.choice((*ACCOUNTS, "venue"))
        asset = self.numbers.choice((*ASSETS, *ASSETS, UNKNOWN_ASSET))
        kind = self.numbers.random()
        if kind < 0.5:
            return self._transfer(kind, account, other, asset)._replace(not_after=not_after)
        if kind < 0.65:
            symbol = self.numbers.choice((*self._instruments, UNKNOWN_SYMBOL))
            for_all = self.numbers.random() < 0.5
            fees = (self._maker_fee(), self.numbers.choice((None, *FEES)))
            if self.numbers.random() < 0.1:
                fees = (self.numbers.choice(ODD_FEES), None)
            return SetFees(symbol, *fees, None if for_all else account, not_after)
        if kind < 0.75:
            return SetCredit(account, asset, self._amount(0), not_after)
        if kind < 0.85:
            is_blocked = self.numbers.random() < BLOCKED_SHARE
            return SetAccountStatus(account, AccountStatus.BLOCKED if is_blocked else AccountStatus.ACTIVE, not_after)
        if kind < 0.95:
            return CancelAfter(account, self.numbers.choice((0, 1, 2, 86_400)), not_after)
        if kind < 0.98:
            return self.numbers.choice(tuple(self._instruments.values()))._replace(not_after=not_after)
        return AddAsset(asset, 2, not_after) if asset != UNKNOWN_ASSET else AddAsset("USD", 2, not_after)

    def _transfer(self, kind: float, account: str, other: str, asset: str) -> Deposit | Withdraw | Transfer:
        """Few references and amounts, so that copies come, and others that only look like one."""
        reference = f"r{self.numbers.randrange(12)}"
        amount = self._amount(1)
        if kind < 0.2:
            return Deposit(account, asset, amount, reference)
        if kind < 0.35:
            return Withdraw(account, asset, amount, reference)
        return Transfer(account, asset, amount, reference, other)

    def _amount(self, least: int) -> Number:
        common = (Number(100, 0), Number(10_000, 2), Number(20, 0), Number(5, 1))
        odd = (Number(1, 6), Number(2**62, 0), Number(2**61, 3), Number(least, 0))
        return self.numbers.choice((*common, *common, *odd))
