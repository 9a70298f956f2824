"""The reference engine's balances, fees and transfers. Held amounts are recomputed from the orders each time."""

from collections import Counter
from dataclasses import replace
from fractions import Fraction
from math import ceil
from typing import Final, NamedTuple

from raftbook.extras.simulator.oracle.naive_contracts import WHOLE_FEE, NaiveContract, highest_fee, leaves_of
from raftbook.extras.simulator.oracle.naive_records import (
    LARGEST,
    NaiveBook,
    NaiveOrder,
    NaiveRecords,
    RefusedError,
    content_of,
    in_units,
    refuse_unless,
)
from raftbook.vocabulary.commands import AddAsset, Deposit, SetCredit, SetFees, Transfer, Withdraw
from raftbook.vocabulary.events import AccountEvent, AssetEvent, FeesEvent, PositionEvent, TransferEvent
from raftbook.vocabulary.records import AssetRecord, BalanceRecord, HoldRecord, PositionRecord
from raftbook.vocabulary.types import EventKind, FeeAsset, Number, Reason, TransferType

NS_PER_30_DAYS: Final = 30 * 24 * 60 * 60 * 10**9

_TYPES: Final = {Deposit: TransferType.DEPOSIT, Withdraw: TransferType.WITHDRAW, Transfer: TransferType.TRANSFER}
_Answered = tuple[Deposit | Withdraw | Transfer, int, Reason | None]
"""A handled transfer command: (command, log time, reason for its refusal or None)."""


class FundedRecords(NaiveRecords):
    money: NaiveMoney

    def settle(self, maker: NaiveOrder, taker: NaiveOrder, price: int, quantity: int) -> tuple[object, ...]:
        return self.money.settle(maker, taker, price, quantity)

    def share_of_exits(self, entry: NaiveOrder, part: int, *, ends: bool) -> int:
        return self.money.share_of_exits(entry, part, ends=ends)


class Move(NamedTuple):
    op: TransferType
    account: str
    asset: str
    amount: Number
    to_account: str | None


class NaiveMoney:
    """Assets, balances and transfers. Amounts are in units of their asset, whose decimals are in `assets`."""

    def __init__(self, records: NaiveRecords) -> None:
        self._records = records
        self.assets: dict[str, int] = {}
        self.balances: Counter[tuple[str, str]] = Counter()
        self._credit_limits: Counter[tuple[str, str]] = Counter()
        self.net_deposits: Counter[str] = Counter()  # Deposits minus withdrawals, by asset.
        self._own_fees: dict[tuple[str, str], tuple[int, int]] = {}  # (symbol, account) -> (maker fee, taker fee).
        self.transfers: list[_Answered] = []  # The oldest first.
        self.holds: list[HoldRecord] = []  # The open ones.
        self.paid_assets: set[str] = set()  # Those that have had a payment or a hold, from level 9 on.
        self.contracts: dict[str, NaiveContract] = {}
        self.settled: list[NaiveContract] = []  # In order of settlement.
        self.has_adjusted = False  # Set by the first correction, dividend or refund; only these create debts.

    # What an account has.

    def _held(self, account: str, asset: str) -> int:
        return self._holds(self._records.live(account))[asset] + self._set_aside(account, asset)

    def _set_aside(self, account: str, asset: str) -> int:
        return sum(still_held(hold) for hold in self.holds if (hold.account, hold.asset) == (account, asset))

    def free(self, account: str, asset: str) -> int:
        key = (account, asset)
        return self.balances[key] + self._credit_limits[key] - self._held(account, asset)

    def debts(self) -> Counter[tuple[str, str]]:
        """Returns the debts, by account and asset."""
        return +Counter({key: -self.free(*key) for key in [*self.balances]}) if self.has_adjusted else Counter()

    def told_balances(self) -> list[BalanceRecord]:
        """Returns a record for each account and asset with a nonzero balance, credit limit or held amount."""
        told: list[BalanceRecord] = []
        for key in sorted({*self.balances, *self._credit_limits}):
            balance, limit = self.balances[key], self._credit_limits[key]
            if balance != 0 or limit != 0 or self._held(*key) != 0:
                amounts = (balance, self._held(*key), limit, self.free(*key))
                told.append(BalanceRecord(*key, *(Number(amount, self.assets[key[1]]) for amount in amounts)))
        return told

    def told_positions(self) -> list[PositionRecord]:
        """Returns the positions, sorted by account and then by symbol."""
        return sorted(
            contract.told_position(account, self._records.books[symbol].last_price)
            for symbol, contract in self.contracts.items()
            for account in contract.positions
        )

    # What orders hold, and what trades cost.

    def _exact(self, units: int, decimals: int, asset: str | None) -> int:
        """Converts an amount to the asset's smallest units. Valid ticks and lots guarantee that this is exact."""
        return in_units(Number(units, decimals), self.assets[asset or ""], Reason.INVALID_INSTRUMENT)

    def cost(self, book: NaiveBook, price: int, quantity: int) -> int:
        """Returns price times quantity, in units of the quote asset."""
        instrument = book.instrument
        decimals = instrument.price_decimals + instrument.quantity_decimals
        return self._exact(price * quantity, decimals, instrument.quote_asset)

    def fees_of(self, book: NaiveBook, account: str) -> tuple[int, int] | None:
        """Returns the (maker, taker) fee rates for the account's new orders. None if the instrument has no assets."""
        instrument = book.instrument
        if instrument.maker_fee is None or instrument.taker_fee is None:
            return None
        return self._own_fees.get((instrument.symbol, account), (instrument.maker_fee, instrument.taker_fee))

    def in_base(self, book: NaiveBook, quantity: int) -> int:
        return self._exact(quantity, book.instrument.quantity_decimals, book.instrument.base_asset)

    def can_sell(self, order: NaiveOrder, quantity: int) -> bool:
        book = self._records.book_of(order)
        return self.in_base(book, quantity) <= max(
            0, self.free(order.command.account, book.instrument.base_asset or "")
        )

    def _needs(self, order: NaiveOrder) -> int:
        """Returns the funds to hold for this order alone: quote asset for a buy, base asset for a sell."""
        book = self._records.book_of(order)
        if not order.buys:
            return self.in_base(book, order.leaves_quantity)
        if order.price is None:
            return order.costs
        cost = self.cost(book, order.price, order.leaves_quantity)
        return cost if book.instrument.fee_asset else cost + highest_fee(order, cost)

    def sure_to_bring(self, entry: NaiveOrder) -> int:
        """Returns the least that a list's entry order yields after fees: base asset if it buys, else quote asset."""
        book = self._records.book_of(entry)
        if entry.buys:
            amount = self.in_base(book, entry.leaves_quantity)
            return amount - highest_fee(entry, amount) if book.instrument.fee_asset else amount
        amount = self.cost(book, entry.price or 0, entry.leaves_quantity)
        return amount - highest_fee(entry, amount)

    def quantity_brought(self, entry: NaiveOrder) -> int:
        """Returns the minimum quantity that a buy order receives after fees, rounded down to whole lots."""
        book = self._records.book_of(entry)
        lot = book.instrument.lot_size
        return self.sure_to_bring(entry) // self.in_base(book, lot) * lot

    def quantity_for_exits(self, entry: NaiveOrder, quantity: int) -> int:
        """Returns what rule 30 gives to an exit, if the entry order has this quantity."""
        if not (entry.buys and self._records.book_of(entry).instrument.fee_asset):
            return quantity
        return self.quantity_brought(replace(entry, quantity=quantity, filled_quantity=0))

    def are_whole(self, entry: NaiveOrder, exits: list[NaiveOrder]) -> bool:
        return exits[0].quantity == self.quantity_for_exits(entry, entry.quantity)

    def share_of_exits(self, entry: NaiveOrder, part: int, *, ends: bool) -> int:
        exits, instrument = self._records.others(entry), self._records.book_of(entry).instrument
        lot = instrument.lot_size
        share = exits[0].quantity * part // (entry.quantity * lot) * lot
        if self.are_whole(entry, exits):
            share = self.quantity_for_exits(entry, part)
        if instrument.base_asset is None or entry.buys == exits[0].buys:
            return share
        asset = instrument.quote_asset if exits[0].buys else instrument.base_asset
        held, rest = self._holds([entry, *exits])[asset], [] if ends else [replace(entry, quantity=part)]
        while share > 0 and self._holds([*rest, *(replace(one, quantity=share) for one in exits)])[asset] > held:
            share -= lot
        return share

    def _held_for_trades(self, entry: NaiveOrder, exits: list[NaiveOrder]) -> int:
        """Returns what exits on the other side need for the entry order's trades so far (rule 73)."""
        if not entry.has_new_rules or entry.buys == exits[0].buys:
            return 0
        needed = max(map(self._needs, exits))
        if not (entry.buys and self._records.book_of(entry).instrument.fee_asset and self.are_whole(entry, exits)):
            needed = ceil(Fraction(needed * entry.filled_quantity, entry.quantity))
        return min(needed, self.sure_to_bring(replace(entry, quantity=entry.filled_quantity, filled_quantity=0)))

    def _holds(self, orders: list[NaiveOrder]) -> Counter[str | None]:
        """Returns the funds held for `orders`, by asset. `orders` must be all live orders of one account."""
        held: Counter[str | None] = Counter()
        for symbol, contract in self.contracts.items():
            if here := [order for order in orders if order.command.symbol == symbol]:
                held[contract.instrument.quote_asset] += contract.hold(here[0].command.account, here)
        groups: dict[int, list[NaiveOrder]] = {}
        for order in orders:
            if order.fees is not None and order.command.symbol not in self.contracts:
                groups.setdefault(order.list_id or order.order_id, []).append(order)
        for group in groups.values():
            instrument = self._records.book_of(group[0]).instrument
            asset = {True: instrument.quote_asset, False: instrument.base_asset}
            entries, rest = [one for one in group if one.is_entry], [one for one in group if not one.is_entry]
            for entry in entries:
                held[asset[entry.buys]] += self._needs(entry)
            if rest:
                paid = sum(self.sure_to_bring(entry) for entry in entries if entry.buys != rest[0].buys)
                for_trades = sum(self._held_for_trades(entry, rest) for entry in entries)
                held[asset[rest[0].buys]] += max(for_trades, max(map(self._needs, rest)) - paid)
        return held

    def refuse_without_funds(self, orders: list[NaiveOrder]) -> None:
        """Refuses `orders` if the account cannot fund them. Each is new, or replaces the live order with its id."""
        if orders[0].fees is None:
            return
        account, ids = orders[0].command.account, [order.order_id for order in orders]
        kept = [order for order in self._records.live(account) if order.order_id not in ids]
        if (symbol := orders[0].command.symbol) in self.contracts:
            here = [order for order in kept + orders if order.command.symbol == symbol]
            refuse_unless(self.contracts[symbol].position_fits(account, here), Reason.OUT_OF_RANGE)
        else:
            refuse_unless(all(self._needs(order) <= LARGEST for order in orders), Reason.INSUFFICIENT_FUNDS)
        for asset, of_orders in self._holds(kept + orders).items():
            key = (account, asset or "")
            amount = of_orders + self._set_aside(*key)
            is_covered = amount <= self.balances[key] + self._credit_limits[key]
            refuse_unless(is_covered or amount <= self._held(*key), Reason.INSUFFICIENT_FUNDS)
        if self.has_adjusted:
            self._refuse_debtor(orders, [order for order in kept + orders if order.command.symbol == symbol])

    def _refuse_debtor(self, orders: list[NaiveOrder], after: list[NaiveOrder]) -> None:
        """Refuses orders that an account in debt may not place. `after` is its orders in the symbol if accepted."""
        instrument, account = self._records.book_of(orders[0]).instrument, orders[0].command.account
        before = [order for order in self._records.live(account) if order.command.symbol == instrument.symbol]
        for order in orders:
            asset = instrument.quote_asset if order.buys or instrument.is_contract else instrument.base_asset
            if self.free(account, asset or "") >= 0:
                continue
            is_moved = any(old.order_id == order.order_id and old.price != order.price for old in before)
            refuse_unless(not is_moved, Reason.INSUFFICIENT_FUNDS)
            if instrument.is_contract:
                position = self.contracts[instrument.symbol].positions.get(account, 0)
                most = max(leaves_of(before, buys=order.buys), -position if order.buys else position)
                refuse_unless(leaves_of(after, buys=order.buys) <= most, Reason.INSUFFICIENT_FUNDS)

    def refuse_beyond_position(self, orders: list[NaiveOrder]) -> None:
        """Refuses `orders` if they could exceed `max_position`. Each is new, or replaces the order with its id."""
        book, account = self._records.book_of(orders[0]), orders[0].command.account
        instrument, ids = book.instrument, [order.order_id for order in orders]
        if instrument.max_position is None:
            return
        before = [order for order in self._records.live(account) if self._records.book_of(order) is book]
        after = [order for order in before if order.order_id not in ids] + orders
        if (base := instrument.base_asset) is None:
            position = Fraction(self.contracts[instrument.symbol].positions.get(account, 0))
        else:
            position = Fraction(
                self.balances[account, base] * 10**instrument.quantity_decimals, 10 ** self.assets[base]
            )
        for buys, own in ((True, position), (False, -position)):
            leaves = leaves_of(after, buys=buys)
            grows = leaves > leaves_of(before, buys=buys)
            refuse_unless(not grows or own + leaves <= instrument.max_position, Reason.POSITION_LIMIT)

    def settle(self, maker: NaiveOrder, taker: NaiveOrder, price: int, quantity: int) -> tuple[object, ...]:
        """Moves the money of a trade. Returns the Trade event's fields about money, such as the fees."""
        book = self._records.book_of(taker)
        instrument = book.instrument
        base, quote, fee_account = instrument.base_asset, instrument.quote_asset, instrument.fee_account
        if quote is None or fee_account is None:
            return ()
        if base is None:
            contract = self.contracts[instrument.symbol]
            stake = contract.smaller_stake(price, quantity)
            paid = dict(zip((maker, taker), _fees(maker, stake, taker, stake), strict=True))
            closed = {}
            for order in (maker, taker) if maker.buys else (taker, maker):
                closed[order] = contract.closed_by(order, quantity)
                self.balances[order.command.account, quote] -= contract.trade(order, price, quantity, paid[order])
                self.balances[fee_account, quote] += paid[order]
            return (
                *(Number(fee, contract.decimals) for fee in paid.values()),
                None,
                None,
                closed[maker],
                closed[taker],
            )
        amounts = {quote: self.cost(book, price, quantity), base: self.in_base(book, quantity)}
        of_maker, of_taker = (base if order.buys and instrument.fee_asset else quote for order in (maker, taker))
        maker_fee, taker_fee = _fees(maker, amounts[of_maker], taker, amounts[of_taker])
        for order, fee, asset in ((maker, maker_fee, of_maker), (taker, taker_fee, of_taker)):
            direction = 1 if order.buys else -1
            self.balances[order.command.account, base] += direction * amounts[base]
            self.balances[order.command.account, quote] -= direction * amounts[quote]
            self.balances[order.command.account, asset] -= fee
            self.balances[fee_account, asset] += fee
        fees = Number(maker_fee, self.assets[of_maker]), Number(taker_fee, self.assets[of_taker])
        return (*fees, of_maker, of_taker) if instrument.fee_asset else fees

    def unpaid(self) -> list[tuple[NaiveContract, str]]:
        """Returns the holders of settled contracts that are still to be paid, in the order of payment."""
        return [(contract, account) for contract in self.settled for account in contract.positions]

    def pay_holders(self) -> None:
        for contract, account in self.unpaid()[:1_000]:
            if any(order.command.symbol == contract.instrument.symbol for order in self._records.live()):
                break
            instrument, told = contract.instrument, contract.told_position(account, None)
            del contract.positions[account]
            contract.payouts[account] = told.value.mantissa
            asset = instrument.quote_asset or ""
            self.balances[account, asset] += told.value.mantissa
            price = Number(instrument.floor + (contract.settled_at or 0), instrument.price_decimals)
            terms = (instrument.symbol, account, price, told.quantity, asset, told.value, told.profit)
            self._records.tell(PositionEvent, EventKind.POSITION_SETTLED, *terms)

    # Commands.

    def add_asset(self, command: AddAsset) -> None:
        if command.asset in self.assets:
            refuse_unless(self._records.feature_level >= 4, Reason.ASSET_EXISTS)
            refuse_unless(command.decimals != self.assets[command.asset], Reason.ASSET_EXISTS)
            refuse_unless(command.asset not in self._assets_in_use(), Reason.ASSET_EXISTS)
        self.assets[command.asset] = command.decimals
        self._records.tell(AssetEvent, EventKind.ASSET_ADDED, AssetRecord(command.asset, command.decimals))

    def _assets_in_use(self) -> list[str | None]:
        instruments = [book.instrument for book in self._records.books.values()]
        return [
            *(asset for instrument in instruments for asset in (instrument.base_asset, instrument.quote_asset)),
            *(balance.asset for balance in self.told_balances()),
            *(command.asset for command, _, reason in self.transfers if reason is None),
            *self.paid_assets,
        ]

    def units(self, asset: str, number: Number) -> int:
        refuse_unless(asset in self.assets, Reason.UNKNOWN_ASSET)
        amount = in_units(number, self.assets[asset], Reason.QUANTITY_TOO_PRECISE)
        refuse_unless(amount <= LARGEST, Reason.OUT_OF_RANGE)
        return amount

    def _refuse_too_much(self, asset: str, more: int) -> None:
        """Refuses to add `more` if the asset's balances, credit limits and debts together would overflow 64 bits."""
        credit = sum(limit for (_, other), limit in self._credit_limits.items() if other == asset)
        owed = sum(debt for (_, other), debt in self.debts().items() if other == asset)
        refuse_unless(self.net_deposits[asset] + credit + owed + more <= LARGEST, Reason.OUT_OF_RANGE)

    def refuse_too_much_debt(self, asset: str, more: int) -> None:
        self._refuse_too_much(asset, more)
        self._refuse_too_much(asset, more - self.net_deposits[asset])

    def is_repeated(self, command: Deposit | Withdraw | Transfer) -> bool:
        """Returns whether the command repeats an accepted transfer. A repeat of a refused one is refused again."""
        for known, _, reason in self._known_transfers(command.account):
            if known.reference == command.reference:
                refuse_unless(content_of(known) == content_of(command), Reason.DUPLICATE_REFERENCE)
                if reason is not None:
                    raise RefusedError(reason, duplicate=True)
                self._tell_transfer(command, duplicate=True)
                return True
        return False

    def _known_transfers(self, account: str) -> list[_Answered]:
        found = [known for known in self.transfers if known[0].account == account]
        if self._records.feature_level >= 4:
            return found
        kept = self._records.closed_orders_kept
        return [known for known in found[:-kept] if not self._is_old(known)] + found[-kept:]

    def _is_old(self, known: _Answered) -> bool:
        return self._records.time > known[1] + NS_PER_30_DAYS

    def leave_level_3(self) -> None:
        accounts = sorted({known[0].account for known in self.transfers})
        self.transfers = [known for account in accounts for known in self._known_transfers(account)]
        self.transfers.sort(key=lambda known: known[1])

    def transfer(self, command: Deposit | Withdraw | Transfer) -> None:
        most = 50 * self._records.closed_orders_kept
        if self._records.feature_level >= 4 and len(self.transfers) >= most:
            refuse_unless(self._is_old(self.transfers[0]), Reason.TOO_MANY_TRANSFERS)
            del self.transfers[0]
            if len(self.transfers) >= most and self._is_old(self.transfers[0]):
                del self.transfers[0]
        reason = None
        try:
            self.move(leg_of(command))
        except RefusedError as refused:
            reason = refused.reason
            raise
        finally:
            self.transfers.append((command, self._records.time, reason))
        self._tell_transfer(command, duplicate=False)

    def move(self, leg: Move, *, is_held: bool = False) -> None:
        op, account, asset, number, to_account = leg
        amount = self.units(asset, number)
        if op is TransferType.DEPOSIT:
            self._refuse_too_much(asset, amount)
            self.net_deposits[asset] += amount
            self.balances[account, asset] += amount
            return
        if not is_held:
            self.refuse_unless_free(account, asset, amount)
        if to_account is None and self._records.feature_level >= 7:
            refuse_unless(amount - self.net_deposits[asset] <= LARGEST, Reason.OUT_OF_RANGE)
        self.balances[account, asset] -= amount
        if to_account is None:
            self.net_deposits[asset] -= amount
        else:
            self.balances[to_account, asset] += amount

    def refuse_unless_free(self, account: str, asset: str, amount: int) -> None:
        refuse_unless(all(debtor != account for debtor, _ in self.debts()), Reason.INSUFFICIENT_FUNDS)
        refuse_unless(amount <= self.free(account, asset), Reason.INSUFFICIENT_FUNDS)

    def _tell_transfer(self, command: Deposit | Withdraw | Transfer, *, duplicate: bool) -> None:
        """Emits the event of a transfer. Its amount has the asset's decimals, however the command wrote it."""
        amount = Number(self.units(command.asset, command.amount), self.assets[command.asset])
        to_account = command.to_account if isinstance(command, Transfer) else None
        terms = (
            _TYPES[type(command)],
            command.account,
            command.asset,
            amount,
            command.reference,
            to_account,
            duplicate,
        )
        self._records.tell(TransferEvent, EventKind.TRANSFERRED, *terms)

    def set_credit(self, command: SetCredit) -> None:
        account, asset = command.account, command.asset
        limit = self.units(asset, command.credit_limit)
        raised = limit - self._credit_limits[account, asset]
        self._refuse_too_much(asset, raised)
        refuse_unless(raised >= 0 or self.free(account, asset) + raised >= 0, Reason.CREDIT_IN_USE)
        self._credit_limits[account, asset] = limit
        told = (self._records.account(account), asset, Number(limit, self.assets[asset]))
        self._records.tell(AccountEvent, EventKind.ACCOUNT_CHANGED, *told)

    def set_fees(self, book: NaiveBook, command: SetFees) -> None:
        instrument, account = book.instrument, command.account
        refuse_unless(instrument.quote_asset is not None, Reason.INVALID_INSTRUMENT)
        fees = judge_fees(instrument.fee_asset, command.maker_fee, command.taker_fee)
        if account is None:
            book.instrument = instrument._replace(maker_fee=fees[0], taker_fee=fees[1])
        elif command.maker_fee is None and command.taker_fee is None:
            self._own_fees.pop((instrument.symbol, account), None)
        else:
            self._own_fees[instrument.symbol, account] = fees
        told = self.fees_of(book, account or "") or fees
        self._records.tell_of(instrument.symbol, FeesEvent, EventKind.FEES_CHANGED, *told, account)


def still_held(hold: HoldRecord) -> int:
    return hold.amount.mantissa - (hold.captured_amount.mantissa if hold.captured_amount else 0)


def leg_of(command: Deposit | Withdraw | Transfer) -> Move:
    to_account = command.to_account if isinstance(command, Transfer) else None
    return Move(_TYPES[type(command)], command.account, command.asset, command.amount, to_account)


def _fees(maker: NaiveOrder, of_maker: int, taker: NaiveOrder, of_taker: int) -> tuple[int, int]:
    """Returns (maker fee, taker fee) on these amounts. A maker's rebate is negative, and at most the taker's fee."""
    assert maker.fees is not None
    assert taker.fees is not None
    taker_fee = of_taker * taker.fees[1] // WHOLE_FEE
    maker_fee = of_maker * abs(maker.fees[0]) // WHOLE_FEE
    return -min(maker_fee, taker_fee) if maker.fees[0] < 0 else maker_fee, taker_fee


def judge_fees(fee_asset: FeeAsset | None, *fees: Number | None) -> tuple[int, int]:
    """Validates the fee rates, and returns (maker, taker) in ten-thousandths of a percent."""
    maker, taker = (in_units(fee or Number(0, 0), 4, Reason.INVALID_INSTRUMENT) for fee in fees)
    refuse_unless(-WHOLE_FEE <= maker <= WHOLE_FEE and 0 <= taker <= WHOLE_FEE, Reason.INVALID_INSTRUMENT)
    refuse_unless(maker >= 0 or fee_asset is not FeeAsset.RECEIVED, Reason.INVALID_INSTRUMENT)
    return maker, taker
