"""Queries about accounts and their money. An account needs no registration, so any name is valid."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator
from typing import NamedTuple

from raftbook.engine.instrument.amounts import decimal_text
from raftbook.queries import State
from raftbook.queries.attention import need
from raftbook.vocabulary.records import AccountRecord, BalanceRecord, UsageRecord
from raftbook.vocabulary.types import ALL_ACCOUNTS

FeeRates = tuple[int, int]
"""The maker and taker fee rates, in ten-thousandths of a percent."""


def account_of(state: State, account: str) -> AccountRecord:
    """Returns the status of an account, and the deadline of its `cancel_after` timer, if it has one."""
    return state.exchange.account_record(account)


def balances_of(state: State, account: str, asset: str | None = None) -> list[BalanceRecord]:
    """The balances that are not zero or have a credit limit, sorted by asset."""
    return state.exchange.balances(account, asset)


def amounts_of(state: State, account: str) -> list[tuple[str, int]]:
    """How many units the account has of each asset. This is faster than `balances_of`."""
    known = state.exchange.registry.accounts.get(account)
    return [] if known is None else [(asset, balance.amount) for asset, balance in known.balances.items()]


def fees_of(state: State, account: str, symbol: str) -> FeeRates | None:
    """Returns the fee rates that a new order of the account would get, or None if the instrument has no assets."""
    settlement = state.exchange.books[symbol].listing.settlement
    if settlement is None:
        return None
    fees = settlement.fees_of(account)
    return fees.maker, fees.taker


def has_own_fees(state: State, account: str, symbol: str) -> bool:
    settlement = state.exchange.books[symbol].listing.settlement
    return settlement is not None and account in settlement.own_fees


def active_accounts(state: State) -> Collection[str]:
    """All accounts with money or live orders, and some idle ones. This is not a copy."""
    return state.exchange.registry.accounts.keys()


def mentioned_accounts(state: State) -> list[str]:
    """Returns all accounts with money, a remembered order or transfer, or a status. Names may repeat."""
    exchange = state.exchange
    registry = exchange.registry
    return [*registry.accounts, *registry.closed.by_account, *exchange.references.by_account, *exchange.accounts]


def usage_of(state: State, account: str, now: int) -> UsageRecord:
    """The limits that apply to an account, and how much of them it uses at log time `now`."""
    return state.exchange.usage(account, now)


def own_limits_of(state: State, account: str) -> list[str]:
    """The names of the limits that were set for this account."""
    own = state.exchange.registry.limits.own.get(account)
    return [name for name in ("max_open_orders", "allowance") if own is not None and getattr(own, name) is not None]


def using_accounts(state: State) -> list[str]:
    """Returns all accounts that use part of a limit or have their own limits, and some idle ones. Names may repeat."""
    registry = state.exchange.registry
    return [*registry.accounts, *registry.limits.own, *registry.limits.used_until]


def key_ids_by_account(state: State) -> dict[str, list[str]]:
    """For each account that a key names, the ids of its keys that are not revoked."""
    found: dict[str, list[str]] = defaultdict(list)
    for key in state.exchange.api_keys.records.values():
        for account in key.accounts:
            found[account] += [key.key_id] if key.revoked_at is None else []
    found.pop(ALL_ACCOUNTS, None)
    return found


def debts_by_asset(state: State) -> dict[str, Counter[str]]:
    """Returns each debtor's debt in units, sorted by name, for the assets that have any."""
    funds = state.exchange.funds
    return {asset: Counter(dict(sorted(debts.items()))) for asset in funds.assets if (debts := funds.debts(asset))}


def debt_needs(state: State) -> Iterator[dict[str, str]]:
    """Yields an operator alert (a need) for each asset in which accounts have debts. It names the largest debtors."""
    for asset, debts in debts_by_asset(state).items():
        decimals = state.exchange.assets[asset].decimals
        named = [f"{name} owes {decimal_text(units, decimals)}" for name, units in debts.most_common(10)]
        more = f", and {len(debts) - len(named):,} more" if len(debts) > len(named) else ""
        detail = (
            f"debts of {decimal_text(debts.total(), decimals)} {asset}: {', '.join(named)}{more}; collect them, "
            "cancel the debtors' orders, or pay them yourself with `raftbook correct payment`"
        )
        yield need("debts", detail)


class MoneyTotals(NamedTuple):
    """Sums in units, by asset."""

    net_deposits: Counter[str]
    balances: Counter[str]
    collateral: Counter[str]
    credit_limits: Counter[str]
    fee_balances: Counter[str]


def money_totals(state: State) -> MoneyTotals:
    """Returns the totals of each asset. O(assets + live contracts).

    `balances` is left empty, since summing it visits every account. The caller adds `amounts_of` for each account.
    """
    exchange = state.exchange
    totals = MoneyTotals(
        Counter(exchange.funds.net_deposits), Counter(), Counter(), Counter(exchange.funds.credit), Counter()
    )
    for book in exchange.catalog.contracts.values():
        if (settlement := book.listing.settlement) is not None and settlement.contract is not None:
            totals.collateral[settlement.quote_asset] += settlement.contract.collateral
    for account in exchange.catalog.fee_accounts:
        totals.fee_balances.update(dict(amounts_of(state, account)))
    return totals
