# Compiled with mypyc.
"""The MoneyRow of a snapshot: assets, balances, fees, accounts, references and holds.

A venue may have millions of balances. So each is written as a plain list at once, and freed as soon as it is restored.
"""

from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.listing import Fees
from raftbook.vocabulary.records import AccountRecord, AssetRecord, HoldRecord
from raftbook.vocabulary.snapshot_rows import (
    AssetRow,
    BalanceRow,
    IdempotencyRecord,
    LedgerRow,
    MoneyRow,
    OwnFeesRow,
    plain,
    read_hold,
    read_row,
    write_row,
)
from raftbook.vocabulary.types import LEDGER_LEVEL
from raftbook.vocabulary.yielding import let_others_run

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raftbook.engine.state.state import State
    from raftbook.vocabulary.snapshot_rows import PlainValue

_NOT_CANONICAL: Final = "snapshot: what accounts have is not sorted, occurs twice, or belongs to nothing"


def money_row(state: State, *, is_needed: bool) -> list[PlainValue] | None:
    """Returns the MoneyRow. If it would be empty, it returns None, unless `is_needed` says that a field follows."""
    level = state.feature_level
    assets, own_fees, accounts = _short_lists(state)
    balances: list[PlainValue] = [
        [name, asset, balance.amount, balance.credit_limit]
        for name in sorted(state.registry.accounts)
        for asset, balance in sorted(state.registry.accounts[name].balances.items())
        if balance.amount or balance.credit_limit
    ]
    ledger = _ledger(
        state, plain([*state.references.refusals.rows.values()], level), plain(state.open_holds.records(), level)
    )
    values: list[PlainValue] = [assets, balances, own_fees, accounts, plain(state.references.rows(), level), ledger]
    return write_row(MoneyRow, values, level) if is_needed or any(values) else None


def _short_lists(state: State) -> list[PlainValue]:
    """Returns the assets, the fees of single accounts, and the records of accounts."""
    funds = state.funds
    books = {book.symbol: book for book in state.catalog.unarchived()}
    settlements = [(symbol, book.listing.settlement) for symbol, book in sorted(books.items())]
    lists: list[object] = [
        [AssetRow(**record._asdict(), came_in=funds.net_deposits[asset]) for asset, record in funds.assets.items()],
        [
            OwnFeesRow(symbol, account, fees.maker, fees.taker)
            for symbol, settlement in settlements
            if settlement is not None
            for account, fees in sorted(settlement.own_fees.items())
        ],
        [record for _, record in sorted(state.accounts.items())],
    ]
    written: list[PlainValue] = plain(lists, state.feature_level)
    return written


def _ledger(state: State, refusals: list[PlainValue], holds: list[PlainValue]) -> list[PlainValue] | None:
    funds = state.funds
    used: list[PlainValue] = [asset for asset in funds.assets if state.references.asset_uses.get(asset)]
    if state.feature_level < LEDGER_LEVEL or not (
        used or state.references.refusals.rows or state.references.raised_index or state.references.waived_index
    ):
        return None
    return [
        state.references.raised_index,
        [*state.references.forgotten],
        state.references.waived_index,
        used,
        refusals,
        holds,
    ]


def each_row(rows: object, use_up: bool) -> Iterator[object]:
    """Yields the rows of a long list. With `use_up`, each is freed at once: a million orders then take 180 MB less."""
    if not isinstance(rows, list | tuple):
        raise ValueError(f"snapshot: rows must be a list, not {rows!r}")  # noqa: TRY004 (wrong data, not a wrong call)
    if not use_up or isinstance(rows, tuple):
        yield from rows
        return
    rows.reverse()
    while rows:
        yield rows.pop()


def restore_money(state: State, money: MoneyRow, use_up: bool) -> dict[str, dict[str, Fees]]:
    """Restores all but the fees of single accounts, and returns these by symbol and account."""
    funds = state.funds
    for of_asset in money.assets:
        funds.add_asset(AssetRecord._make([getattr(of_asset, field) for field in AssetRecord._fields]))
        funds.net_deposits[of_asset.asset] = of_asset.came_in
    _restore_balances(state, each_row(money.balances, use_up))
    for account in money.accounts:
        state.keep_account(AccountRecord(*account))
    last_account = ""
    for fields in each_row(money.transfers, use_up):
        answered = _read_reference(state, fields)
        if state.references.queue is None and answered.account < last_account:
            raise ValueError(_NOT_CANONICAL)
        last_account = answered.account
        state.references.remember(answered)
    if money.ledger is not None:
        _restore_ledger(state, money.ledger, use_up)
    own_fees: dict[str, dict[str, Fees]] = {}
    for fees in money.own_fees:
        own_fees.setdefault(fees.symbol, {})[fees.account] = Fees(fees.maker_fee, fees.taker_fee)
    return own_fees


def _restore_balances(state: State, rows: Iterator[object]) -> None:
    funds, last = state.funds, ("", "")
    for fields in rows:
        let_others_run()
        row = read_row(BalanceRow, fields, state.feature_level)
        if row.asset not in funds.assets:
            raise ValueError(f"snapshot: account {row.account} has an unknown asset, {row.asset!r}")
        if (row.account, row.asset) <= last or not (row.balance or row.credit_limit):
            raise ValueError(_NOT_CANONICAL)
        last = row.account, row.asset
        balance = funds.balance(state.registry.account(row.account), row.asset)
        balance.amount, balance.credit_limit = row.balance, row.credit_limit
        funds.credit[row.asset] += row.credit_limit


def _read_reference(state: State, fields: object) -> IdempotencyRecord:
    let_others_run()
    row = read_row(IdempotencyRecord, fields, state.feature_level)
    if [row.op, row.asset, row.amount].count(None) != (0 if row.terms is None else 3):
        raise ValueError(f"snapshot: reference {row.reference} must have either its terms or their digest")
    if state.references.known(row.account, row.reference) is not None:
        raise ValueError(_NOT_CANONICAL)
    if row.hold is not None:
        read_hold(plain(row.hold, state.feature_level), state.feature_level)
    return row


def _restore_ledger(state: State, ledger: LedgerRow, use_up: bool) -> None:
    funds, last_account = state.funds, ""
    state.references.raised_index, state.references.forgotten, state.references.waived_index = (
        ledger.raised_index,
        ledger.forgotten,
        ledger.waived_index,
    )
    for asset in ledger.used_assets:
        state.references.note_use(asset)
    for fields in each_row(ledger.refusals, use_up):
        state.references.refusals.add(_read_reference(state, fields))
    for fields in each_row(ledger.holds, use_up):
        let_others_run()
        hold: HoldRecord = read_hold(fields, state.feature_level)
        asset_record = funds.assets.get(hold.asset)
        if asset_record is None or asset_record.decimals != hold.amount.decimals:
            raise ValueError(f"snapshot: hold {hold.reference} has an unknown asset, or other decimals than it")
        if hold.account < last_account or state.references.known(hold.account, hold.reference) is not None:
            raise ValueError(_NOT_CANONICAL)
        last_account = hold.account
        state.add_hold(hold)


def finish_money(state: State, money: MoneyRow | None, *, is_needed: bool) -> None:
    """Finds the debts once the orders hold their funds. Raises ValueError if the state would give another row."""
    funds = state.funds
    for name, account in state.registry.accounts.items():
        let_others_run()
        for asset, balance in account.balances.items():
            funds.note_debt(name, asset, balance)
    short, ledger = _short_lists(state), _ledger(state, [], [])
    found = None
    if money is not None:
        stored = None if money.ledger is None else money.ledger._replace(refusals=[], holds=[])
        found = plain([money.assets, money.own_fees, money.accounts, stored], state.feature_level)
    if found != ([*short, ledger] if is_needed or any(short) or state.references.by_account or ledger else None):
        raise ValueError(_NOT_CANONICAL)
