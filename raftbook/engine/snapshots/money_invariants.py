# Compiled with mypyc.
"""The invariants of money: balances, what orders hold, and the positions and the collateral of contracts."""

from typing import TYPE_CHECKING

from raftbook.engine.instrument.contract import NO_EXPOSURE
from raftbook.vocabulary.codes import BUY, ENDED, NONE, OPEN, SELL
from raftbook.vocabulary.types import CLEARING_LEVEL, DEBTS_LEVEL, MAX_INTEGER, WINNING_PRICE
from raftbook.vocabulary.yielding import let_others_run

if TYPE_CHECKING:
    from raftbook.engine.book.account import Account
    from raftbook.engine.book.order import Order, OrderList
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.instrument.contract import Contract, Exposure
    from raftbook.engine.instrument.listing import Settlement
    from raftbook.engine.state.state import State


def require(condition: bool, invariant: str) -> None:
    if not condition:
        raise broken(invariant)


def broken(invariant: str) -> AssertionError:
    return AssertionError(f"broken invariant: {invariant}")


def broken_by(order: Order, invariant: str) -> AssertionError:
    return broken(f"order {order.order_id}: {invariant}")


def check_money(state: State) -> None:
    """Checks the promises that SEMANTICS.md makes about money. O(live orders)."""
    funds = state.funds
    if not funds.assets and not state.timetable.unpaid:
        return
    totals, credit = dict.fromkeys(funds.assets, 0), dict.fromkeys(funds.assets, 0)
    held_by_positions: dict[str, dict[str, int]] = {}
    unpaid: list[str] = []
    for book in state.catalog.unarchived():
        settlement, contract = book.listing.settlement, book.listing.contract
        if settlement is not None and contract is not None:
            _check_contract(state, book, settlement, contract)
            asset = settlement.quote_asset
            totals[asset] += contract.collateral
            for name, position in contract.positions.items():
                let_others_run()
                held = held_by_positions.setdefault(name, {})
                held[asset] = held.get(asset, 0) + position.held
            if contract.settlement_price is not None and contract.holders:
                unpaid.append(book.symbol)
        elif settlement is not None and settlement.exposures is not None:
            counted = {name: exposure.sums() for name, exposure in settlement.exposures.items()}
            found = {name: exposure.sums() for name, exposure in _exposures(book, settlement, False).items()}
            require(counted == found, f"{book.symbol}: the live orders of each account are added up")
    waiting = [book.symbol for book in state.timetable.unpaid]
    require(sorted(waiting) == sorted(unpaid), "each settled contract with holders waits to be paid")
    may_owe = state.feature_level >= DEBTS_LEVEL and len(state.adjustments.records) > 0
    debts = {asset: funds.debts(asset) if may_owe else {} for asset in funds.assets}
    for name, account in state.registry.accounts.items():
        let_others_run()
        held = _held_by_orders(account, held_by_positions.get(name, {}))
        for hold in state.open_holds.by_account.get(name, {}).values():
            held[hold.asset] = held.get(hold.asset, 0) + hold.held_units
        for asset, balance in account.balances.items():
            # Declared as int: in compiled code, adding i64 values would limit the sums to 64 bits.
            amount: int = balance.amount
            credit_limit: int = balance.credit_limit
            of_balance: int = balance.held
            of_orders = held.pop(asset, 0)
            require(credit_limit >= 0, f"account {name}: no credit limit is negative")
            require(of_balance == of_orders, f"account {name}: it holds what its orders need of {asset}")
            debt = debts[asset].get(name, 0)
            require(
                amount + credit_limit + debt >= of_orders, f"account {name}: no less than nothing is free of {asset}"
            )
            totals[asset] += amount
            credit[asset] += credit_limit
        require(not held, f"account {name}: it has a balance of every asset that its orders hold")
    require(
        totals == funds.net_deposits,
        "the balances of an asset and its collateral add up to its deposits minus its withdrawals",
    )
    require(credit == funds.credit, "the credit limits of an asset are added up")
    for asset in funds.assets:
        require(funds.has_room_for(asset, 0), f"{asset}: no balance can leave 64 bits")


def check_adjustments(state: State) -> None:
    """Checks the records of corrections and dividends. O(adjustments)."""
    adjustments = state.adjustments
    last_trade_id: int = state.writer.last_trade_id
    for number, record in enumerate(adjustments.records, 1):
        let_others_run()
        require(record.adjustment_id == number, "the ids of adjustments count from 1")
        if record.trade_id is not None:
            is_once = adjustments.of_trade(record.trade_id) is record and record.trade_id <= last_trade_id
            require(is_once and record.symbol in state.books, "only a trade that happened is taken back, and once")
    for trade_id, (previous_id, _) in adjustments.previous_trades.items():
        let_others_run()
        is_broken = adjustments.of_trade(trade_id) is not None
        require(is_broken and previous_id < trade_id, "only a trade that was taken back is linked to an earlier one")


def check_results(state: State, trusts_archive: bool) -> None:
    """Checks the answers of questions, and the results of archived contracts. O(instruments)."""
    catalog = state.catalog
    results: dict[str, list[int | None]] = {}
    for symbol in [book.symbol for book in catalog.unarchived()] if trusts_archive else list(catalog.stored):
        let_others_run()
        book = catalog.book(symbol)
        instrument, settlement, contract = book.instrument, book.listing.settlement, book.listing.contract
        if book.archived is not None and settlement is not None and contract is not None:
            _check_contract(state, book, settlement, contract)
        if catalog.question_of(instrument) in state.adjustments.refunds:
            is_closed = contract is not None and contract.settlement_price is not None and not contract.holders
            require(is_closed, f"{book.symbol}: a refunded contract is settled, and has no positions")
        has_positions = instrument.max_position is None or instrument.quote_asset is not None
        require(has_positions, f"{book.symbol}: only an instrument with assets limits positions")
        if instrument.question is not None:
            is_answer = instrument.width == WINNING_PRICE and book.symbol.startswith(f"{instrument.question}-")
            require(is_answer, f"{book.symbol}: an answer is a contract that is named after its question")
            if instrument.question not in results:
                answers = catalog.questions[instrument.question]
                results[instrument.question] = [catalog.book(answer).settlement_price for answer in answers]
    for wording in catalog.wordings.values():
        symbols = catalog.questions.get(wording.question, [])
        fits = len(wording.answer_texts or symbols) == len(symbols) > 0 and wording.is_yes_no == (len(symbols) == 1)
        require(fits, f"{wording.question}: the texts of a question fit its contracts")
    for question, prices in results.items():
        total = sum([price or 0 for price in prices])
        require(total == (0 if None in prices else WINNING_PRICE), f"{question}: the results add up to 1, or are all 0")


def _held_by_orders(account: Account, held: dict[str, int]) -> dict[str, int]:
    """Adds the holds of the account's orders to `held`, which starts with the holds of its positions."""
    for order in account.open_orders.values():
        let_others_run()
        settlement, fees = order.listing.settlement, order.fees
        if settlement is None or fees is None:
            if settlement is not None or fees is not None or order.held != 0:
                raise broken_by(order, "it has fees, and holds something, if its instrument has assets")
            continue
        if settlement.contract is not None:
            continue
        if order.order_list is not None:
            if order.held != 0:
                raise broken_by(order, "its list holds for it")
            if order is order.order_list.orders[0]:
                _add_held_by_list(held, order.order_list, settlement)
            continue
        needed: int = settlement.needed(order.side, order.price, order.leaves_quantity, fees)
        if needed == NONE or order.held != needed:
            raise broken_by(order, "it holds what it needs")
        asset = settlement.asset_of(order.side)
        held[asset] = held.get(asset, 0) + needed
    return held


def _add_held_by_list(held: dict[str, int], order_list: OrderList, settlement: Settlement) -> None:
    amounts: dict[int, int] = {SELL: order_list.held_base, BUY: order_list.held_quote}
    for side, amount in amounts.items():
        require(amount == order_list.needed(side, {}), f"list {order_list.list_id}: it holds what it needs")
        if amount:
            held[settlement.asset_of(side)] = held.get(settlement.asset_of(side), 0) + amount


def _check_contract(state: State, book: OrderBook, settlement: Settlement, contract: Contract) -> None:
    symbol, price, holders = book.symbol, contract.settlement_price, contract.holders
    takes_bounds = state.feature_level >= CLEARING_LEVEL
    exposures = _exposures(book, settlement, takes_bounds)
    net = open_interest = traders = 0
    for name, position in contract.positions.items():
        let_others_run()
        exposure, quantity = exposures.pop(name, NO_EXPOSURE), position.quantity
        account = state.registry.accounts.get(name)
        if account is None or account.balances.get(settlement.quote_asset) is not position.balance:
            raise broken(f"{symbol} {name}: a position knows the balance of its account")
        if position.exposure.sums() != exposure.sums() or position.held != contract.needed(quantity, exposure):
            raise broken(f"{symbol} {name}: a position holds what its orders need")
        if not position.has_traded and (exposure.is_empty or quantity != 0 or position.paid != 0):
            raise broken(f"{symbol} {name}: a position comes from trades or live orders")
        if max(exposure.buy_leaves + quantity, exposure.sell_leaves - quantity) > MAX_INTEGER:
            raise broken(f"{symbol} {name}: a position fits 64 bits, whatever its orders trade")
        if quantity % book.instrument.lot_size != 0:
            raise broken(f"{symbol} {name}: a position is a multiple of the lot")
        net += quantity
        open_interest += max(0, quantity)
        traders += int(position.has_traded)
    require(not exposures, f"{symbol}: an account with live orders has a position")
    require(traders == len(holders), f"{symbol}: each account that has traded waits for its turn")
    require(not holders or book.has_traded, f"{symbol}: positions come from trades")
    require(price is not None or net == 0, f"{symbol}: the positions add up to zero")
    require(open_interest == contract.open_interest, f"{symbol}: the open interest is the sum of the long positions")
    require(contract.collateral == contract.owed(), f"{symbol}: the collateral is what the positions are owed")
    last_trade: int = book.last_trade
    require(_is_in_range(last_trade, contract, takes_bounds), f"{symbol}: the last price is between floor and cap")
    if contract.is_correctable(state.writer.time):
        net = sum([quantity for _, quantity in contract.settled_positions])
        require(price is not None and net == 0, f"{symbol}: the positions of a settlement add up to zero")
    if price is not None:
        is_valid = price <= contract.width and price % book.instrument.tick_size == 0
        require(is_valid and book.phase == ENDED, f"{symbol}: a settled contract has ended, at one of its prices")


def _is_in_range(price: int, contract: Contract | None, takes_bounds: bool) -> bool:
    return price == NONE or contract is None or contract.allows(price, takes_bounds)


def _exposures(book: OrderBook, settlement: Settlement, takes_bounds: bool) -> dict[str, Exposure]:
    """Returns the total exposure of each account's live orders. Also checks each order's prices and stored exposure."""
    contract = settlement.contract
    found: dict[str, Exposure] = {}
    for order in book.live_orders():
        let_others_run()
        has_valid_price = _is_in_range(order.price, contract, takes_bounds and order.status == OPEN)
        if not (has_valid_price and _is_in_range(order.stop_price, contract, False)):
            raise broken_by(order, "its prices are between floor and cap")
        order_list = order.order_list
        if order_list is not None and order is not order_list.orders[0]:
            continue
        entry, others = (None, [order.leg()]) if order_list is None else order_list.legs({})
        exposure, kept = (
            settlement.exposure(entry, others),
            order.exposure if order_list is None else order_list.exposure,
        )
        if kept is None or kept.sums() != exposure.sums():
            raise broken_by(order, "its position knows what it can cost")
        found[order.account.name] = found.get(order.account.name, NO_EXPOSURE).plus(exposure, 1)
    return found
