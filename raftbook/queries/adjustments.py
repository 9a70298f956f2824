"""Queries about corrections, dividends and questions, and dry runs of their commands."""

from bisect import bisect_left
from collections import Counter
from collections.abc import Sequence
from typing import Final, Literal, NamedTuple

from raftbook.engine.corrections.adjustments import (
    Adjustment,
    Plan,
    first_payouts,
    plan_of,
    refusal_of_plan,
    shortfalls_of,
    with_trade,
)
from raftbook.engine.instrument.amounts import Refusal, decimal_text
from raftbook.engine.markets.contracts import answers_of
from raftbook.engine.markets.questions import NO, answer_of, settlement_prices, undecided_as, wording_of
from raftbook.queries import State
from raftbook.vocabulary.commands import (
    Command,
    CorrectPayment,
    CorrectQuestion,
    CorrectTrade,
    RefundQuestion,
    SettleQuestion,
)
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.events import OrderState, Trade
from raftbook.vocabulary.records import AdjustmentRecord, Wording
from raftbook.vocabulary.types import BROKEN_TRADES_LEVEL, MAX_INTEGER, Number, Reason

_DIVIDENDS_NAMED: Final = 10


def adjustments_of(state: State) -> Sequence[AdjustmentRecord]:
    """All corrections and dividends by id. This is not a copy."""
    return state.exchange.adjustments.records


def lacks_terms(state: State, command: CorrectTrade) -> bool:
    """Whether the command still lacks its trade's details, such as the price.

    A trade that is busted already needs none.
    """
    return command.trade_log_index is None and state.exchange.adjustments.of_trade(command.trade_id) is None


def with_terms(state: State, command: CorrectTrade, trade: Trade) -> CorrectTrade:
    if state.exchange.feature_level >= BROKEN_TRADES_LEVEL:
        command = command._replace(trade_time=trade.timestamp)
    return with_trade(command, trade, state.exchange.instruments[trade.symbol])


def symbol_of_trade(state: State, command: CorrectTrade) -> str | None:
    """Returns the symbol of the corrected trade. Call it only once `lacks_terms` is False."""
    return (state.exchange.adjustments.of_trade(command.trade_id) or command).symbol


def warning_of_dividends(state: State, subject: Command | AdjustmentRecord) -> str | None:
    """Warns of dividends that were paid on a trade's assets between the trade and its bust. O(log dividends)."""
    if not isinstance(subject, (CorrectTrade, AdjustmentRecord)):
        return None
    exchange = state.exchange
    correction = exchange.adjustments.of_trade(subject.trade_id or 0)
    terms = correction or subject
    if terms.trade_time is None:
        return None
    instrument, since = exchange.instruments[terms.symbol or ""], (terms.trade_time, terms.trade_log_index)
    until = correction.adjustment_id if correction else MAX_INTEGER
    named, count = [], 0
    for asset in (instrument.base_asset, instrument.quote_asset):
        paid = exchange.adjustments.dividends.get(asset or "", [])
        first = bisect_left(paid, since, key=lambda one: (one.made_at, one.made_index or 0))
        end = bisect_left(paid, until, first, key=lambda one: one.adjustment_id)
        count += end - first
        for one in paid[first : min(end, first + _DIVIDENDS_NAMED)]:
            assert one.amount is not None
            named.append(f"{one.reference} ({decimal_text(*one.amount)} {one.paid_asset} for each {asset})")
    if not named:
        return None
    more = f", and {count - len(named):,} more" if count > len(named) else ""
    return (
        f"dividends were paid since trade {terms.trade_id}, and stay with those who got them: "
        f"{', '.join(named)}{more}; `raftbook correct payment` can move them"
    )


def kept_trade(state: State, trade_id: int, *, is_ended: bool = False) -> Trade | None:
    """Returns the trade if it is among the recent trades of a live book, or else None. O(books searched).

    With `is_ended`, it searches other books instead: those that have ended, but are not archived yet.
    """
    catalog = state.exchange.catalog
    for book in (catalog.book(symbol) for _, _, symbol in catalog.waiting) if is_ended else catalog.live.values():
        if not book.trades or decode_trade(book.trades[-1]).trade_id < trade_id:
            continue
        place = bisect_left(book.trades, trade_id, key=lambda item: decode_trade(item).trade_id)
        if place < len(book.trades) and (trade := decode_trade(book.trades[place])).trade_id == trade_id:
            return trade
    return None


class AdjustmentPreview(NamedTuple):
    """The result of a dry run. `amounts` and `shortfalls` are sorted rows of account, asset and amount.

    `shortfalls` are the amounts that accounts could not pay. If the outcome is `possible`, they would become debts.
    `prices` are the new results of contracts by symbol, each relative to the contract's floor price.
    """

    outcome: Literal["possible", "duplicate", "refused"]
    refusal: Refusal | None = None
    prices: Sequence[tuple[str, int]] = ()
    amounts: Sequence[tuple[str, str, Number]] = ()
    shortfalls: Sequence[tuple[str, str, Number]] = ()


def size_of_dry_run(state: State, command: Adjustment | SettleQuestion) -> int:
    """How many balances, positions or orders `dry_run` and `orders_of_debtors` may look at."""
    registry = state.exchange.registry
    orders = len(registry.orders) if _allows_debt(command) else 0
    if isinstance(command, CorrectTrade | CorrectPayment):
        return orders + 1
    if isinstance(command, CorrectQuestion | RefundQuestion | SettleQuestion):
        return orders + len(registry.accounts) * len(answers_of(state.exchange, command.question))
    return orders + len(registry.accounts)


def _allows_debt(command: Adjustment | SettleQuestion) -> bool:
    return not isinstance(command, SettleQuestion) and bool(command.allow_debt)


def dry_run(state: State, command: Adjustment | SettleQuestion) -> AdjustmentPreview:
    """Returns the outcome that the command would have as the next entry of the log. It changes nothing."""
    writer = state.exchange.writer
    # Disable the heartbeat hook: this may run in a forked child, which must not send heartbeats for its node.
    on_long_work, writer.on_long_work = writer.on_long_work, None
    try:
        return _outcome_of(state, command)
    finally:
        writer.on_long_work = on_long_work


def _outcome_of(state: State, command: Adjustment | SettleQuestion) -> AdjustmentPreview:
    exchange = state.exchange
    plan = settlement_prices(exchange, command) if isinstance(command, SettleQuestion) else plan_of(exchange, command)
    if isinstance(plan, Refusal):
        return AdjustmentPreview("refused", plan)
    if plan.is_duplicate if isinstance(plan, Plan) else not plan:
        return AdjustmentPreview("duplicate")
    refusal = refusal_of_plan(exchange, plan, _allows_debt(command)) if isinstance(plan, Plan) else None
    if refusal is not None and refusal.reason is not Reason.INSUFFICIENT_FUNDS:
        return AdjustmentPreview("refused", refusal)
    prices, totals = (plan.prices, Counter(plan.totals)) if isinstance(plan, Plan) else (plan, Counter())
    totals.update(first_payouts(exchange, plan.paid_prices if isinstance(plan, Plan) else plan))
    amounts = [
        (account, asset, Number(units, exchange.assets[asset].decimals))
        for (account, asset), units in sorted(totals.items())
        if units
    ]
    shortfalls = shortfalls_of(exchange, plan) if isinstance(plan, Plan) else []
    return AdjustmentPreview(
        "possible" if refusal is None else "refused", refusal, [*prices.items()], amounts, shortfalls
    )


def orders_of_debtors(state: State, outcome: AdjustmentPreview) -> list[OrderState]:
    """The live orders that the accounts with a shortfall would keep, by account."""
    ending, names = dict(outcome.prices), dict.fromkeys(account for account, _, _ in outcome.shortfalls)
    return [order for name in names for order in state.exchange.orders(name) if order.symbol not in ending]


class QuestionFacts(NamedTuple):
    """The facts of a question. `names` are the names of its answers.

    `end_time` is the latest end time of the answers that are not ruled out, or None if any of them has none.
    """

    wording: Wording
    names: list[str]
    winners: list[str]
    undecided: str | None
    end_time: int | None


def facts_of_question(state: State, question: str) -> QuestionFacts:
    books, wording = answers_of(state.exchange, question), wording_of(state.exchange, question)
    winners = [answer_of(question, book.symbol) for book in books if book.settlement_price]
    if wording.is_yes_no and books[0].settlement_price == 0:
        winners = [NO]
    running = [book for book in books if book.listing.contract and not book.listing.contract.is_ruled_out]
    ends = [book.calendar.schedule.end_time or 0 if book.calendar else 0 for book in running]
    names = [answer_of(question, book.symbol) for book in books]
    return QuestionFacts(
        wording, names, winners, undecided_as(state.exchange, question), max(ends, default=None) if all(ends) else None
    )
