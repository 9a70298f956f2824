"""The reference ("naive") engine: a slow, simple exchange, written from the rules in engine/SEMANTICS.md alone.

It takes the same commands as `raftbook.engine.Exchange` and returns the same events, but shares no logic with it. It
keeps everything in lists, which it searches linearly. It leaves out the text of a refusal (`Rejection.detail`).

    naive_exchange.py    applies log entries, and executes each command
    naive_adjustments.py questions, corrections and dividends
    naive_schedules.py   scheduled changes of an instrument's status
    naive_calendar.py    local time and trading phases
    naive_terms.py       validates new and replaced orders, lists and instruments
    naive_matching.py    matching, triggered stops and exit orders, auctions
    naive_records.py     orders, books, events and the public market data records
    naive_money.py       assets, balances, fees and transfers
    naive_ledger.py      references, lists of transfers and holds, from level 9 on
    naive_contracts.py   positions and collateral in contracts
    naive_limits.py      account limits and their usage
    naive_members.py     API keys and nodes of the cluster
    naive_sessions.py    FIX sessions: sequence numbers, ClOrdIDs and reports

Each command costs O(orders known) or more, so this is for logs of a few thousand commands.
"""

from collections import Counter
from typing import Any

from raftbook.extras.simulator.oracle.naive_adjustments import NaiveAdjustments
from raftbook.extras.simulator.oracle.naive_contracts import NaiveContract, width_of
from raftbook.extras.simulator.oracle.naive_ledger import NaiveLedger, fault_below_level_10
from raftbook.extras.simulator.oracle.naive_matching import (
    auction_of,
    change_status,
    run_queue,
    set_status,
    start,
    uncross,
)
from raftbook.extras.simulator.oracle.naive_members import NaiveKeys, NaiveNodes
from raftbook.extras.simulator.oracle.naive_money import FundedRecords, NaiveMoney
from raftbook.extras.simulator.oracle.naive_records import (
    LARGEST,
    NaiveBook,
    NaiveOrder,
    RefusedError,
    content_of,
    refuse_unless,
    value_of,
)
from raftbook.extras.simulator.oracle.naive_schedules import (
    StepKind,
    next_step,
    note_work,
    set_schedule,
    take_step,
    times_of_steps,
)
from raftbook.extras.simulator.oracle.naive_sessions import NaiveSessions
from raftbook.extras.simulator.oracle.naive_terms import (
    SIZES,
    from_floor,
    judge_followers,
    judge_instrument,
    judge_limits,
    judge_list,
    judge_new_order,
    judge_replaced_order,
    refuse_beyond_limits,
    refuse_more_peaks,
    refuse_without_funds,
)
from raftbook.vocabulary import commands, decode_command
from raftbook.vocabulary.command_bytes import encode_logged, without_stamp
from raftbook.vocabulary.commands import Command, Entry, LoggedCommand, NewList, NewOrder, ReplaceOrder
from raftbook.vocabulary.events import (
    AccountEvent,
    AccountLimitsEvent,
    AuctionEvent,
    BookCleared,
    Event,
    LevelEvent,
    MassCanceled,
    OrderState,
    Rejection,
    SessionRejection,
    SettlementEvent,
    Ticked,
    WaiverEvent,
)
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.records import AccountRecord, Instrument, UsageRecord
from raftbook.vocabulary.stamp_bytes import AdmissionRefusal
from raftbook.vocabulary.stamps import Stamp, Stamped
from raftbook.vocabulary.types import (
    CLOSED_ORDERS_KEPT,
    MOST_KEYS,
    NO_ORIGIN,
    SYMBOL_PATTERN,
    AccountStatus,
    EventKind,
    Number,
    OrderStatus,
    Reason,
    Role,
    TradingStatus,
)

type _Refusable = NewOrder | NewList | ReplaceOrder


class NaiveExchange(FundedRecords):
    def __init__(
        self, closed_orders_kept: int = CLOSED_ORDERS_KEPT, most_keys: int = MOST_KEYS, feature_level: int = 1
    ) -> None:
        super().__init__(closed_orders_kept, feature_level)
        self.money = NaiveMoney(self)
        self.ledger = NaiveLedger(self, self.money)
        self.adjustments = NaiveAdjustments(self)
        self.keys = NaiveKeys(self, most_keys)
        self.nodes = NaiveNodes(self)
        self.sessions = NaiveSessions(self)
        self._stamps: dict[int, list[Stamp]] = {}  # Each sender's accepted deduplication stamps.
        self.steps_taken: Counter[StepKind] = Counter()
        self._executed: set[tuple[str, int]] = set()  # The (origin, sequence) of every executed command.
        self._refusals: list[tuple[_Refusable, Reason, int]] = []
        """Recently refused orders, oldest first, as (command, reason, time until which it is remembered)."""

    # The log.

    def apply(self, log_index: int, entry: Entry) -> list[Execution]:
        """Applies a log entry. A command is skipped unless it has the next sequence number of its origin (sender).

        Schedule steps and expiries run before the commands. Payouts and indicative auction prices follow them.
        """
        self.log_index, self.event_count, self.looks = log_index, 0, 0
        self.tape, self.touched = [], set()
        self._go_to(max(self.time, entry.timestamp))
        executions, executed_before = self._of_the_entry(), len(self._executed)
        for run in entry.runs:
            self.is_first_run = not self._executed
            for sequence, command in enumerate(run.commands, run.first_sequence):
                is_next = sequence == 1 or (run.origin, sequence - 1) in self._executed
                is_full = self.event_count >= self.limits.entry_events or self.looks >= self.limits.entry_looks
                must_go_on = self.feature_level >= 6 and len(self._executed) == executed_before
                if isinstance(entry, commands.DivisibleEntry) and is_full and not must_go_on:
                    break
                if is_next and (run.origin, sequence) not in self._executed:
                    self._executed.add((run.origin, sequence))
                    executions.append(self._execute(run.origin, sequence, command))
        self.money.pay_holders()
        self._indicate()
        return executions + self._of_the_entry()

    def add_event(self, event: Event) -> None:
        super().add_event(event)
        self.sessions.hear(event)

    def _of_the_entry(self) -> list[Execution]:
        """Wraps the pending events that no command caused, such as expiries, in an Execution. Returns [] if none."""
        events, self.events = tuple(self.events), []
        return [Execution(NO_ORIGIN, 0, self.log_index, self.time, True, None, events)] if events else []

    @property
    def next_expiry(self) -> int | None:
        """The next log time at which the exchange has work to do without a command, or None."""
        times = [order.expire_time for order in self.live()]
        times += [account.cancel_at for account in self.accounts.values()]
        times += [hold.expires_at or hold.expire_time for hold in self.money.holds]
        times += self.sessions.forget_times().values()
        times += times_of_steps(self)
        has_work = self.money.unpaid() or any(book.is_behind for book in self.books.values())
        times += [self.time] if has_work or any(order.ends_with for order in self.live()) else []
        return min((max(time, self.time) for time in times if time is not None), default=None)

    def _go_to(self, time: int) -> None:
        self.entry_time = time
        over = sorted([refusal for refusal in self._refusals if refusal[2] < time], key=lambda refusal: refusal[2])
        for refusal in over[: self.work_limits.command_events if self.feature_level >= 5 else None]:
            self._refusals.remove(refusal)
        old = [order for order, since in self.table.items() if time - since > 24 * 60 * 60 * 10**9]
        for order in old[: self.work_limits.command_events]:
            self.forget(order)
        for book in self.books.values():
            note_work(book)
        while (due := next_step(self)) is not None and due[0] <= time:
            self.time, step, book = due
            # A phase change during a halt is not a step (SEMANTICS.md, rule 44).
            if step is not StepKind.PHASE or book.status is not TradingStatus.HALTED:
                self._expire(self.time - 1)
            take_step(self, book, step)
            self.steps_taken[step] += 1
        self.time = time
        for book in self.books.values():
            book.stepped_until, book.had_work = time, False
        self._expire(time)
        for book in self.books.values() if self.feature_level >= 9 else ():
            run_queue(self, book)
        self._catch_up()
        self._end_left_over()
        self.ledger.expire()
        self.sessions.forget_idle()

    def _catch_up(self) -> None:
        """Runs triggered stops that were postponed because a command hit its work limit (SEMANTICS.md, A3)."""
        for book in self.books.values():
            if book.is_behind and self.budget > 0:
                book.is_behind = False
                run_queue(self, book)

    def _end_left_over(self) -> None:
        """Continues mass cancels that were interrupted by the work limit (SEMANTICS.md, A2)."""
        for order in self.live():
            if order.ends_with is not None and self.budget > 0:
                self.cancel(order, order.ends_with)

    def _expire(self, until: int) -> None:
        self.expired_until = until
        for order in sorted(self.live(), key=lambda order: (order.expire_time or 0, order.order_id)):
            if order.expire_time is not None and order.expire_time <= until and self.budget > 0:
                self.cancel(order, Reason.EXPIRED, status=OrderStatus.EXPIRED)
        for account in sorted(self.accounts.values(), key=lambda account: (account.cancel_at or 0, account.account)):
            if account.cancel_at is not None and account.cancel_at <= until:
                self._cancel_account(account.account, Reason.CANCEL_AFTER)
                self._change_account(account.account, cancel_at=None)

    def _indicate(self) -> None:
        for symbol, book in self.books.items():
            if book.status is TradingStatus.AUCTION and (auction := auction_of(book, self.feature_level)) != book.told:
                book.told = auction
                self.tell_of(symbol, AuctionEvent, EventKind.INDICATIVE_CHANGED, *auction)

    def _uses_number(self, stamp: Stamp) -> bool:
        used = self._stamps.setdefault(stamp.sender, [])
        if all(earlier.until < self.time for earlier in used):
            used.clear()
        last = used[-1].number if used else 0
        if self.time > stamp.until or not stamp.after <= last < stamp.number:
            return False
        used.append(stamp)
        return True

    def _execute(self, origin: str, sequence: int, logged: LoggedCommand) -> Execution:
        if isinstance(logged, Stamped) and self.feature_level < 8:
            logged = decode_command(encode_logged(logged), self.feature_level)
        command = without_stamp(logged)
        if (isinstance(logged, Stamped) and not self._uses_number(logged.stamp)) or isinstance(
            command, AdmissionRefusal
        ):
            return Execution(origin, sequence, self.log_index, self.time, False, None, ())
        if not isinstance(command, commands.SessionCommand):
            order = self._answer(self._of_this_level(command))
        elif self.feature_level < 4:
            order = self._answer(commands.UNKNOWN_TYPE)
        else:
            order = self._answer_session(command)
        events, self.events = tuple(self.events), []
        accepted = not isinstance(events[0], Rejection | SessionRejection)
        return Execution(origin, sequence, self.log_index, self.time, accepted, _states(order), events)

    def _answer(self, command: Command) -> NaiveOrder | list[NaiveOrder] | None:
        try:
            order = self._carry_out(command if self.sessions.asked is None else self._as_meant_by_session(command))
            for book in self.books.values():
                run_queue(self, book)
        except RefusedError as refused:
            return self._reject(command, refused)
        return order

    def _answer_session(self, command: commands.SessionCommand) -> NaiveOrder | list[NaiveOrder] | None:
        try:
            self.sessions.carry_out(command)
        except RefusedError as refused:
            self.tell(SessionRejection, EventKind.SESSION_REJECTED, refused.reason)
            return None
        if not isinstance(command, commands.SessionRequest):
            return None
        inner = self._of_this_level(decode_command(command.command))
        is_allowed = isinstance(inner, commands.Malformed) or self.sessions.allows(inner)
        order = self._answer(inner if is_allowed else commands.NOT_OF_SESSION)
        self.sessions.asked = None
        return order

    def _as_meant_by_session(self, command: Command) -> Command:
        """Checks a FIX request's ClOrdIDs, and returns its command. A cancel or replace gets the target's order id."""
        if isinstance(command, NewOrder | NewList):
            self.sessions.refuse_names_in_use(_orders_of(command))
        elif isinstance(command, commands.CancelOrder | commands.ReplaceOrder):
            order = self.sessions.named_order(command)
            self.sessions.check_change(order)
            assert order is not None
            return command._replace(order_id=order.order_id, client_order_id=None)
        return command

    def _of_this_level(self, command: Command) -> Command:
        """Returns the command, or a malformed-command placeholder if the current feature level cannot decode it."""
        if self.feature_level < commands.FIRST_LEVELS.get(type(command), 1):
            return commands.UNKNOWN_TYPE
        fields_known = commands.field_counts(type(command), self.feature_level)[-1]
        if any(field is not None for field in command[fields_known:]):
            return commands.Malformed("wrong number of fields for this command type")
        if self.feature_level < 9 and getattr(command, "role", None) is Role.MONEY:
            return commands.Malformed("role is none of the numbers that version 1 knows")
        if self.feature_level < 10 and (fault := fault_below_level_10(command)) is not None:
            return commands.Malformed(fault)
        if self.feature_level < 7:
            if isinstance(command, commands.AddQuestion) and not all(
                map(SYMBOL_PATTERN.fullmatch, command.answers or [""])
            ):
                return commands.Malformed("answers must be an array of 1 to 64 names")
            if (winner := getattr(command, "winner", None)) and not SYMBOL_PATTERN.fullmatch(winner):
                return commands.Malformed("winner must be 1 to 24 of A-Z a-z 0-9 . _ -")
        if self.feature_level < 4 and isinstance(command, commands.SetStatus | commands.Uncross):
            if command.status is TradingStatus.ENDED:
                return commands.Malformed("status is none of the numbers that version 1 knows")
            if command.status is TradingStatus.AUCTION and isinstance(command, commands.Uncross):
                return commands.Malformed("status behind an uncross must be trading or closed")
        return command

    def _carry_out(self, command: Command) -> NaiveOrder | list[NaiveOrder] | None:
        """Executes a command. Returns the order or the list of orders that it places or refers to, if any."""
        # Orders and transfers check `not_after` after their duplicate check, so a late resend gets the first answer.
        if not isinstance(
            command,
            NewOrder | NewList | ReplaceOrder | commands.MoneyCommand | commands.Malformed,
        ):
            self._refuse_late(command)
        match command:
            case NewOrder():
                return self._enter(command)[0]
            case NewList():
                return self._enter(command)
            case commands.CancelOrder():
                return self._cancel_order(command)
            case commands.ReplaceOrder():
                return self._replace_order(command)
            case commands.CancelAll():
                self._cancel_all(command)
            case commands.Tick():
                self.tell(Ticked, EventKind.TICKED)
            case commands.CreateKey():
                self.keys.create(command)
            case commands.RevokeKey():
                self.keys.revoke(command)
            case commands.RaiseLevel():
                self._raise_level(command)
            case commands.AddNode():
                self.nodes.add(command)
            case commands.PromoteNode():
                self.nodes.promote(command)
            case commands.RemoveNode():
                self.nodes.remove(command)
            case commands.AddAsset():
                self.money.add_asset(command)
            case commands.Capture() | commands.Release():
                self.ledger.end(command)
            case commands.WaiveReferences():
                self.tell(WaiverEvent, EventKind.REFERENCES_WAIVED)
            case commands.Deposit() | commands.Withdraw() | commands.Transfer() if self.feature_level < 9:
                self._transfer_before_ledger(command)
            case (
                commands.Deposit()
                | commands.Withdraw()
                | commands.Transfer()
                | commands.Hold()
                | commands.TransferList()
            ):
                self.ledger.pay(command)
            case commands.SetFees():
                self.money.set_fees(self._running(command.symbol), command)
            case commands.SetCredit():
                self.money.set_credit(command)
            case commands.SetAccountStatus():
                if command.status is AccountStatus.BLOCKED:
                    self._cancel_account(command.account, Reason.ACCOUNT_BLOCKED)
                self._change_account(command.account, status=command.status)
            case commands.CancelAfter():
                cancel_at = min(self.time + command.timeout_s * 10**9, LARGEST)
                self._change_account(command.account, cancel_at=cancel_at if command.timeout_s else None)
            case commands.SetAccountLimits():
                self._set_account_limits(command)
            case _:
                self._change_instrument(command)
        return None

    def _transfer_before_ledger(self, command: commands.Deposit | commands.Withdraw | commands.Transfer) -> None:
        if not self.money.is_repeated(command):
            self._refuse_late(command)
            self.money.transfer(command)

    def _change_instrument(self, command: Command) -> None:
        match command:
            case commands.Malformed():
                raise RefusedError(Reason.MALFORMED)
            case commands.AddInstrument():
                self._add_instrument(command)
            case commands.SetStatus():
                set_status(self, self._running(command.symbol), command.status)
            case commands.Uncross():
                self._uncross(self._running(command.symbol), command.status)
            case commands.SetSchedule():
                set_schedule(self, self._running(command.symbol), command)
            case commands.Settle():
                self._settle(self._book(command.symbol), command.price)
            case commands.SetLimits():
                book = self._running(command.symbol)
                book.instrument = judge_limits(book.instrument, command)
                self.tell_instrument(EventKind.LIMITS_CHANGED, book)
            case commands.ClearBook():
                count = self.cancel_orders_of(self._running(command.symbol), Reason.BOOK_CLEARED)
                self.tell_of(command.symbol, BookCleared, EventKind.BOOK_CLEARED, count)
            case commands.AddQuestion():
                for instrument in self.adjustments.instruments_of(command):
                    self.tell_instrument(EventKind.INSTRUMENT_ADDED, self._open(instrument))
                    if command.end_time is not None:
                        deadline = commands.SetSchedule(instrument.symbol, end_time=command.end_time)
                        set_schedule(self, self.books[instrument.symbol], deadline)
                self.adjustments.questions[command.question] = command
            case commands.EditQuestion():
                self.adjustments.edit_question(command)
            case commands.SettleQuestion():
                self.adjustments.settle_question(command)
            case commands.RefundQuestion():
                self.adjustments.refund_question(command)
            case commands.CorrectTrade():
                self.adjustments.correct_trade(command)
            case commands.CorrectSettlement():
                self.adjustments.correct_settlement(self._book(command.symbol), command)
            case commands.CorrectQuestion():
                self.adjustments.correct_question(command)
            case commands.CorrectPayment():
                self.adjustments.correct_payment(command)
            case commands.PayDividend():
                self.adjustments.pay_dividend(command)

    def _reject(self, command: Command, refused: RefusedError) -> NaiveOrder | list[NaiveOrder] | None:
        """Emits the command's Rejection event. Returns the order that the command refers to, if any."""
        order, symbol = refused.order, getattr(command, "symbol", None)
        if isinstance(command, commands.CancelOrder | commands.ReplaceOrder):
            order = self.known(command.account, command.order_id, command.client_order_id)
            if self.sessions.asked is not None:
                order = self.sessions.named_order(command)
            symbol = None if order is None else order.command.symbol
        if isinstance(command, commands.Capture | commands.Release):
            command = command._replace(hold=self.ledger.hold_named_by(command))
        self.tell_of(
            symbol if symbol in self.books else None,
            Rejection,
            commands.REFUSALS.get(type(command), EventKind.COMMAND_REJECTED),
            command,
            refused.reason,
            order=None if order is None else order.state(),
            duplicate=refused.duplicate,
        )
        return [] if isinstance(command, NewList) else order

    # New orders and lists.

    def _enter(self, command: NewOrder | NewList) -> list[NaiveOrder]:
        """Places a new order or list, and returns its orders. For a duplicate, it returns the existing orders."""
        entered = _orders_of(command)
        latest = [self.known(command.account, None, order.client_order_id) for order in entered]
        used = {
            place: known
            for place, known in enumerate(latest)
            if known is not None and _generation(known.command) >= _generation(entered[place])
        }
        if used:
            return self._repeat(command, used)
        self._refuse_again(command)
        self._refuse_late(command)
        looks_before = self.looks
        try:
            _refuse_live(latest)
            self._refuse_blocked(command.account)
            book = self._book(command.symbol)
            orders = (
                judge_list(self, book, command)
                if isinstance(command, NewList)
                else [judge_new_order(self, book, command)]
            )
            refuse_without_funds(self, orders)
            self.money.refuse_beyond_position(orders)
            refuse_beyond_limits(self, orders)
        except RefusedError as refused:
            self._remember_refusal(command, refused.reason)
            raise
        finally:
            self.account_limits.use(command.account, self.looks - looks_before, self.time)
        for order in orders:
            self._forget_refusals(order.command)
            self.order_count += 1
            self.orders.append(order)
            self.tell_order(EventKind.ORDER_ACCEPTED, order)
        start(self, orders)
        return orders

    def _repeat(self, command: NewOrder | NewList, used: dict[int, NaiveOrder]) -> list[NaiveOrder]:
        """Handles reused client order ids: a duplicate, or a refusal. `used` is {index in command: known order}."""
        entered, first = _orders_of(command), used[min(used)]
        is_copy = all(self._is_same(entered[place], known) for place, known in used.items())
        if isinstance(command, NewList):
            of_list = {
                order.order_id - first.list_id: order
                for order in self.orders
                if first.list_id and order.list_id == first.list_id
            }
            is_named_so = (first.list_type, first.client_list_id) == (command.list_type, command.client_list_id)
            is_copy = is_copy and is_named_so and used == of_list and len(entered) == SIZES[command.list_type]
        elif first.list_id is not None:
            is_copy = False
        if not is_copy:
            raise RefusedError(Reason.DUPLICATE_CLIENT_ORDER_ID, first)
        for known in used.values():
            self.tell_order(EventKind.ORDER_ACCEPTED, known, duplicate=True)
        return list(used.values())

    def _is_same(self, command: NewOrder, known: NaiveOrder) -> bool:
        # Compare the effective self-trade prevention: one command may name the mode, and the other use the default.
        mode = command.self_trade_prevention or self.book_of(known).instrument.self_trade_prevention
        first, again = (content_of(order._replace(self_trade_prevention=None)) for order in (known.command, command))
        return again == first and mode is known.self_trade_prevention

    def _refuse_again(self, command: _Refusable) -> None:
        """Refuses a resent order again if it was refused before, until the `not_after` of all copies has passed."""
        for place, (refused, reason, last_moment) in enumerate(self._refusals):
            if _id_of(refused) == _id_of(command) and content_of(refused) == content_of(command):
                if last_moment < self.time:
                    del self._refusals[place]
                    return
                self._refusals[place] = (refused, reason, max(last_moment, command.not_after or 0))
                raise RefusedError(reason, duplicate=True)

    def _remember_refusal(self, command: _Refusable, reason: Reason) -> None:
        if command.not_after is None:
            return
        self._refusals.append((command, reason, command.not_after))
        of_account = [refusal for refusal in self._refusals if refusal[0].account == command.account]
        if len(of_account) > self.closed_orders_kept:
            self._refusals.remove(of_account[0])
        elif self.feature_level > 1 and len(self._refusals) > 50 * self.closed_orders_kept:
            self._refusals.remove(min(self._refusals, key=lambda refusal: refusal[2]))

    def _forget_refusals(self, accepted: NewOrder) -> None:
        kept = [
            refusal
            for refusal in self._refusals
            if _id_of(refusal[0]) != _id_of(accepted) or _generation(refusal[0]) > _generation(accepted)
        ]
        self.looks += 100 * (len(self._refusals) - len(kept))
        self._refusals = kept

    # Changes and cancels.

    def _cancel_order(self, command: commands.CancelOrder) -> NaiveOrder:
        order = self._live_order(command)
        refuse_unless(self.book_of(order).takes_cancels, Reason.INSTRUMENT_CLOSED)
        self.cancel(order, Reason.REQUESTED)
        return order

    def _replace_order(self, command: ReplaceOrder) -> NaiveOrder:
        known, name = self.known(command.account, command.order_id, command.client_order_id), command.replace_id
        terms = content_of(command._replace(order_id=None, client_order_id=None))
        if name is not None and known is not None and name in dict(known.replaces):
            refuse_unless(dict(known.replaces)[name] == terms, Reason.DUPLICATE_CLIENT_ORDER_ID)
            self.tell_order(EventKind.ORDER_REPLACED, known, duplicate=True)
            return known
        self._refuse_again(command)
        self._refuse_late(command)
        try:
            order, changes = self._judge_replace(command)
        except RefusedError as refused:
            if name is not None:
                self._remember_refusal(command, refused.reason)
            raise
        if name is not None:
            order.replaces = (*order.replaces, (name, terms))[-16:]
        if not changes:
            self.cancel(order, Reason.REPLACED_TO_ZERO)
        start(self, [one for one, to_be in changes.items() if self._change(one, to_be)])
        return order

    def _judge_replace(self, command: ReplaceOrder) -> tuple[NaiveOrder, dict[NaiveOrder, NaiveOrder]]:
        """Returns the named order, and a changed copy of each order that changes. Without any, the order ends."""
        self._refuse_blocked(command.account)
        order = self._live_order(command)
        refuse_unless(self.why_ending(order) is None, Reason.UNKNOWN_ORDER)
        wanted = judge_replaced_order(self, order, command)
        if wanted.quantity <= order.filled_quantity:
            return order, {}
        changes = {order: wanted, **judge_followers(self, order, wanted)}
        self.money.refuse_without_funds(list(changes.values()))
        self.money.refuse_beyond_position(list(changes.values()))
        refuse_more_peaks(self, changes)
        return order, changes

    def _change(self, order: NaiveOrder, wanted: NaiveOrder) -> bool:
        """Gives the order the terms of `wanted`. Returns whether it has lost its priority."""
        order.fees, order.is_lowered = wanted.fees, wanted.is_lowered
        order.given_quantity = order.given_quantity if wanted.quantity == order.quantity else wanted.quantity
        terms = (wanted.price, wanted.stop_price, wanted.display_quantity, wanted.expire_time)
        is_lower = terms == (order.price, order.stop_price, order.display_quantity, order.expire_time) and (
            wanted.quantity <= order.quantity
        )
        if is_lower:
            order.lower_to(wanted.quantity)
            self.show(order)
        else:
            self.book_of(order).remove(order)
            self.show(order)
            order.price, order.stop_price, order.display_quantity, order.expire_time = terms
            order.quantity, order.peak = wanted.quantity, None
            if order.status is OrderStatus.UNTRIGGERED:
                order.trailing_since = None
        self.tell_order(EventKind.ORDER_REPLACED, order)
        return not is_lower

    def _cancel_all(self, command: commands.CancelAll) -> None:
        account, symbol, side, _ = command
        if symbol is not None:
            refuse_unless(self._running(symbol).takes_cancels, Reason.INSTRUMENT_CLOSED)
        named = [
            order
            for order in self.live(account)
            if symbol in (None, order.command.symbol) and side in (None, order.command.side)
        ]
        canceled_count = self.cancel_many([one for one in named if self.book_of(one).takes_cancels], Reason.MASS_CANCEL)
        self.tell(MassCanceled, EventKind.MASS_CANCELED, account, symbol, side, canceled_count)

    def _add_instrument(self, command: commands.AddInstrument) -> None:
        book = self.books.get(command.symbol)
        if book is not None:
            gives_assets = command.base_asset is not None or command.quote_asset is not None
            has_none = book.instrument.quote_asset is None
            is_still = book.status is TradingStatus.CLOSED and book not in map(self.book_of, self.live())
            refuse_unless(gives_assets and has_none and is_still, Reason.INSTRUMENT_EXISTS)
        instrument = judge_instrument(command, self.money.assets)
        end = command.end_time
        if book is None:
            refuse_unless(end is None or end > self.time or self.is_first_run, Reason.INVALID_SCHEDULE)
            book = self._open(instrument)
        else:
            refuse_unless(end is None and command.status is None, Reason.INSTRUMENT_EXISTS)
            without_money = instrument._replace(
                base_asset=None, quote_asset=None, maker_fee=None, taker_fee=None, fee_account=None, fee_asset=None
            )
            refuse_unless(without_money._replace(max_position=None) == book.instrument, Reason.INSTRUMENT_EXISTS)
            book.instrument = instrument
        self.tell_instrument(EventKind.INSTRUMENT_ADDED, book)
        if command.status is not None and command.status is not TradingStatus.TRADING:
            change_status(self, book, command.status)
        if end is not None:
            set_schedule(self, book, commands.SetSchedule(command.symbol, end_time=end))

    def _open(self, instrument: Instrument) -> NaiveBook:
        book = self.books[instrument.symbol] = NaiveBook(instrument, stepped_until=self.time)
        if instrument.is_contract:
            decimals = self.money.assets[instrument.quote_asset or ""]
            self.money.contracts[instrument.symbol] = NaiveContract(instrument, decimals)
        return book

    def _uncross(self, book: NaiveBook, status: TradingStatus) -> None:
        refuse_unless(book.status is TradingStatus.AUCTION, Reason.NOT_IN_AUCTION)
        uncross(self, book)
        change_status(self, book, status)

    def _settle(self, book: NaiveBook, result: Number) -> None:
        instrument, symbol = book.instrument, book.instrument.symbol
        refuse_unless(instrument.is_contract, Reason.INVALID_INSTRUMENT)
        contract = self.money.contracts[symbol]
        if contract.settled_at is not None:
            self.adjustments.refuse_refunded(symbol)
            first = Number(instrument.floor + contract.settled_at, instrument.price_decimals)
            refuse_unless(value_of(result) == value_of(first), Reason.ALREADY_SETTLED)
            self.tell_of(symbol, SettlementEvent, EventKind.INSTRUMENT_SETTLED, contract.settled_at, duplicate=True)
            return
        refuse_unless(book.status not in (TradingStatus.TRADING, TradingStatus.AUCTION), Reason.INSTRUMENT_OPEN)
        price = from_floor(instrument, result)
        refuse_unless(0 <= price <= width_of(instrument), Reason.PRICE_OUTSIDE_RANGE)
        if instrument.question is not None:
            left = [one for one in self.adjustments.answers(instrument.question).values() if one.settled_at is None]
            refuse_unless(price == 0 and len(left) > 1, Reason.INVALID_QUESTION)
            self.adjustments.ruled_out[symbol] = self.feature_level
        self.adjustments.settle_at(symbol, price)

    def _raise_level(self, command: commands.RaiseLevel) -> None:
        if self.feature_level == 1 < command.level:
            self.closed.sort(key=lambda order: order.order_id)
        if self.feature_level == 3 < command.level:
            self.money.leave_level_3()
        if self.feature_level < 9 <= command.level:
            self.ledger.begin()
        if self.feature_level < 10 <= command.level:
            self.ledger.begin_level_10()
        leaves_level_5 = self.feature_level == 5 < command.level
        self.feature_level = max(self.feature_level, command.level)
        if leaves_level_5:
            self._expire(self.time)
            self._end_left_over()
            self._catch_up()
        self.tell(LevelEvent, EventKind.LEVEL_RAISED, self.feature_level)

    # Accounts.

    def _cancel_account(self, account: str, reason: Reason) -> None:
        self.cancel_many(self.live(account), reason)

    def _change_account(self, name: str, **changes: Any) -> None:
        record = self.accounts[name] = self.account(name)._replace(**changes)
        if record == AccountRecord(name):
            del self.accounts[name]
        self.tell(AccountEvent, EventKind.ACCOUNT_CHANGED, record)

    def _set_account_limits(self, command: commands.SetAccountLimits) -> None:
        limits, account = self.account_limits, command.account
        limits.change(command)
        told = (account, limits.max_open_orders(account), limits.allowance(account))
        self.tell(AccountLimitsEvent, EventKind.ACCOUNT_LIMITS_CHANGED, *told)

    def usage(self, account: str) -> UsageRecord:
        limits, live = self.account_limits, self.live(account)
        return UsageRecord(
            account,
            open_orders=len(live),
            max_open_orders=limits.max_open_orders(account),
            allowance_held=sum(order.allowance_held for order in live),
            allowance_used=limits.used(account, self.time),
            allowance=limits.allowance(account),
            has_own_limits=account in limits.named,
        )

    # Checks and lookups that the commands share.

    def _refuse_blocked(self, account: str) -> None:
        refuse_unless(self.account(account).status is not AccountStatus.BLOCKED, Reason.ACCOUNT_BLOCKED)

    def _refuse_late(self, command: Command) -> None:
        refuse_unless(command.not_after is None or self.time <= command.not_after, Reason.SUBMISSION_EXPIRED)

    def _book(self, symbol: str) -> NaiveBook:
        refuse_unless(symbol in self.books, Reason.UNKNOWN_SYMBOL)
        return self.books[symbol]

    def _running(self, symbol: str) -> NaiveBook:
        refuse_unless(self._book(symbol).status is not TradingStatus.ENDED, Reason.INSTRUMENT_ENDED)
        return self.books[symbol]

    def _live_order(self, command: commands.CancelOrder | commands.ReplaceOrder) -> NaiveOrder:
        order = self.known(command.account, command.order_id, command.client_order_id)
        if order is None or not order.is_live:
            raise RefusedError(Reason.UNKNOWN_ORDER)
        return order

    def all_orders(self, *, open_only: bool) -> list[OrderState]:
        """Returns the orders of all accounts, by order id. `open_only` also keeps waiting stops and exit orders."""
        return [order.state() for order in (self.live() if open_only else self.orders)]


def _refuse_live(earlier_generations: list[NaiveOrder | None]) -> None:
    for known in earlier_generations:
        if known is not None and known.is_live:
            raise RefusedError(Reason.DUPLICATE_CLIENT_ORDER_ID, known)


def _orders_of(command: NewOrder | NewList) -> tuple[NewOrder, ...]:
    return command.orders if isinstance(command, NewList) else (command,)


def _id_of(command: _Refusable) -> tuple[str, str | None]:
    return command.account, None if isinstance(command, ReplaceOrder) else _orders_of(command)[0].client_order_id


def _generation(command: _Refusable) -> int:
    return 0 if isinstance(command, ReplaceOrder) else _orders_of(command)[0].generation or 0


def _states(named: NaiveOrder | list[NaiveOrder] | None) -> OrderState | tuple[OrderState, ...] | None:
    if isinstance(named, list):
        return tuple(order.state() for order in named)
    return None if named is None else named.state()
