"""The reference engine's payments from level 9 on: references, lists of transfers, and holds (rules 80 to 84)."""

from __future__ import annotations

from collections import Counter
from typing import Any, NamedTuple

from raftbook.extras.simulator.oracle.naive_money import NS_PER_30_DAYS, NaiveMoney, leg_of
from raftbook.extras.simulator.oracle.naive_records import NaiveRecords, RefusedError, refuse_unless
from raftbook.vocabulary.commands import Capture, Deposit, Hold, Release, Transfer, TransferList, Withdraw
from raftbook.vocabulary.events import HoldEvent, TransferEvent
from raftbook.vocabulary.records import HoldRecord, Leg
from raftbook.vocabulary.references import terms_of_hold, terms_of_list, terms_of_transfer
from raftbook.vocabulary.types import AccountStatus, EventKind, HoldStatus, Number, Reason, TransferType

_New = Deposit | Withdraw | Transfer | TransferList | Hold


class _Known(NamedTuple):
    name: tuple[str, str]
    terms: int
    time: int
    log_index: int
    reason: Reason | None = None
    hold: HoldRecord | None = None


class NaiveLedger:
    """`accepted` and `refused` are the two tables of references, oldest first. The open holds are in `money.holds`."""

    def __init__(self, records: NaiveRecords, money: NaiveMoney) -> None:
        self._records, self._money = records, money
        self.accepted: list[_Known] = []
        self.refused: list[_Known] = []
        self._forgotten: list[_Known] = []

    def begin(self) -> None:
        """Takes over the references of the earlier levels."""
        for command, time, reason in self._money.transfers:
            known = self._new(command)._replace(time=time, reason=reason)
            (self.refused if reason else self.accepted).append(known)

    def _new(self, command: _New) -> _Known:
        if isinstance(command, Hold):
            terms = terms_of_hold(self._hold_of(command, command.amount))
        elif isinstance(command, TransferList):
            terms = terms_of_list(command.legs)
        else:
            (leg,) = _legs_of(command)
            terms = terms_of_transfer(leg.op, leg.asset, leg.amount, leg.to_account)
        return _Known((command.account, command.reference), terms, self._records.time, self._records.log_index)

    def _hold_of(self, command: Hold, amount: Number) -> HoldRecord:
        names, later = (command.account, command.reference, command.asset), (command.to_account, command.expire_time)
        return HoldRecord(*names, amount, HoldStatus.OPEN, self._records.time, *later)

    def _known(self, command: _New | Capture | Release) -> _Known | None:
        held = [_Known((one.account, one.reference), terms_of_hold(one), 0, 0, None, one) for one in self._money.holds]
        name = command.account, command.reference
        return next((known for known in (*self.accepted, *held, *self.refused) if known.name == name), None)

    def _is_covered(self, known: _Known, command: _New | Capture | Release) -> bool:
        return self._is_old(known) or known.log_index <= (command.searched_index or 0)

    def _is_old(self, known: _Known) -> bool:
        return self._records.time > known.time + NS_PER_30_DAYS

    def _refuse_late(self, command: _New | Capture | Release) -> None:
        refuse_unless(command.not_after is None or self._records.time <= command.not_after, Reason.SUBMISSION_EXPIRED)

    def pay(self, command: _New) -> None:
        new, known, most = self._new(command), self._known(command), 50 * self._records.closed_orders_kept
        if known is None and command.found_terms is not None:
            known = new._replace(terms=command.found_terms, hold=getattr(command, "hold", None))
        if known is not None:
            refuse_unless(known.terms == new.terms, Reason.DUPLICATE_REFERENCE)
            if known.reason is not None:
                raise RefusedError(known.reason, duplicate=True)
            self._tell(command, known.hold, duplicate=True)
            return
        self._refuse_late(command)
        lost = self._forgotten + self.accepted[: len(self.accepted) >= most]
        refuse_unless(all(self._is_covered(one, command) for one in lost), Reason.TOO_MANY_TRANSFERS)
        try:
            hold = self._run(command)
        except RefusedError as refused:
            if len(self.refused) >= most:
                counts = Counter(one.name[0] for one in self.refused)
                largest = min(self.refused, key=lambda one: (-counts[one.name[0]], one.name[0]))
                self.refused.remove(self.refused[0] if self._is_old(self.refused[0]) else largest)
            self.refused.append(new._replace(reason=refused.reason))
            raise
        self.accepted += [new] if hold is None else []
        for _ in range(2):
            if len(self.accepted) > most and self._is_covered(self.accepted[0], command):
                self._forgotten.append(self.accepted.pop(0))
        self._tell(command, hold, duplicate=False)

    def _run(self, command: _New) -> HoldRecord | None:
        money, now = self._money, self._records.time
        if isinstance(command, Hold):
            amount = self._amount(command.asset, command.amount)
            refuse_unless(command.expire_time is None or command.expire_time > now, Reason.EXPIRED)
            self._refuse_blocked(command.account)
            money.refuse_unless_free(command.account, command.asset, amount.mantissa)
            count = sum(hold.account == command.account for hold in money.holds)
            refuse_unless(
                not 0 < self._records.account_limits.max_open_orders(command.account) <= count, Reason.TOO_MANY_HOLDS
            )
            money.holds.append(self._hold_of(command, amount))
            money.paid_assets.add(command.asset)
            return money.holds[-1]
        before = money.balances.copy(), money.came_in.copy()
        try:
            for leg in _legs_of(command):
                self._amount(leg.asset, leg.amount)
                if leg.op is not TransferType.DEPOSIT:
                    self._refuse_blocked(leg.account)
                money.move(leg)
        except RefusedError:
            money.balances, money.came_in = before
            raise
        money.paid_assets.update(leg.asset for leg in _legs_of(command))
        return None

    def _refuse_blocked(self, account: str) -> None:
        refuse_unless(self._records.account(account).status is not AccountStatus.BLOCKED, Reason.ACCOUNT_BLOCKED)

    def _amount(self, asset: str, number: Number) -> Number:
        return Number(self._money.units(asset, number), self._money.assets[asset])

    def _tell(self, command: _New, hold: HoldRecord | None, *, duplicate: bool) -> None:
        if isinstance(command, Hold):
            self._records.tell(HoldEvent, EventKind.HOLD_CHANGED, hold, duplicate)
            return
        legs = _legs_of(command)
        for number, leg in enumerate(legs, 1):
            place = (command.account, number, len(legs)) if isinstance(command, TransferList) else ()
            self._tell_leg(leg, command.reference, duplicate, *place)

    def _tell_leg(self, leg: Leg, reference: str, *more: Any, **named: Any) -> None:
        terms = leg.op, leg.account, leg.asset, self._amount(leg.asset, leg.amount), reference, leg.to_account
        self._records.tell(TransferEvent, EventKind.TRANSFERRED, *terms, *more, **named)

    def hold_named_by(self, command: Capture | Release) -> HoldRecord | None:
        known = self._known(command)
        return command.hold if known is None else known.hold

    def end(self, command: Capture | Release) -> None:
        hold = self.hold_named_by(command)
        if hold is None:
            is_certain = self._known(command) or all(self._is_covered(one, command) for one in self._forgotten)
            raise RefusedError(Reason.UNKNOWN_HOLD if is_certain else Reason.TOO_MANY_TRANSFERS)
        wanted = None if isinstance(command, Release) else (command.amount or hold.amount).in_lowest_terms()
        if hold not in self._money.holds:
            paid = hold.captured_amount and hold.captured_amount.in_lowest_terms()
            refuse_unless(wanted == paid, Reason.HOLD_ENDED)
            self._records.tell(HoldEvent, EventKind.HOLD_CHANGED, hold, True)
            return
        self._refuse_late(command)
        if wanted is None:
            self._end(hold, HoldStatus.RELEASED)
            return
        amount = self._amount(hold.asset, wanted)
        refuse_unless(amount <= hold.amount, Reason.QUANTITY_TOO_LARGE)
        op = TransferType.TRANSFER if hold.to_account else TransferType.WITHDRAW
        leg = Leg(op, hold.account, hold.asset, amount, hold.to_account)
        self._money.move(leg, is_held=True)
        self._tell_leg(leg, hold.reference, captured=True)
        self._end(hold, HoldStatus.CAPTURED, amount)

    def expire(self) -> None:
        for hold in sorted(self._money.holds, key=lambda one: (one.expire_time or 0, one.account, one.reference)):
            if hold.expire_time is not None and hold.expire_time <= self._records.time:
                self._end(hold, HoldStatus.EXPIRED)

    def _end(self, hold: HoldRecord, status: HoldStatus, amount: Number | None = None) -> None:
        time, name = self._records.time, (hold.account, hold.reference)
        ended = hold._replace(status=status, captured_amount=amount, ended_at=time)
        self._money.holds.remove(hold)
        self.accepted.append(_Known(name, terms_of_hold(hold), time, self._records.log_index, None, ended))
        self._records.tell(HoldEvent, EventKind.HOLD_CHANGED, ended)


def _legs_of(command: Deposit | Withdraw | Transfer | TransferList) -> tuple[Leg, ...]:
    return command.legs if isinstance(command, TransferList) else (leg_of(command),)
