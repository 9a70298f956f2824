"""The reference engine's payments from level 9 on: references, lists of transfers, and holds (rules 80 to 88)."""

from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from raftbook.extras.simulator.oracle.naive_money import NS_PER_30_DAYS, Move, NaiveMoney, leg_of, still_held
from raftbook.extras.simulator.oracle.naive_records import NaiveRecords, RefusedError, refuse_unless
from raftbook.vocabulary.commands import Capture, Command, Deposit, Hold, Release, Transfer, TransferList, Withdraw
from raftbook.vocabulary.events import HoldEvent, TransferEvent, TransferListEvent
from raftbook.vocabulary.records import HoldRecord, Leg
from raftbook.vocabulary.references import terms_of_hold, terms_of_list, terms_of_transfer
from raftbook.vocabulary.types import AccountStatus, EventKind, HoldStatus, LegType, Number, Reason, TransferType

_Payment = Deposit | Withdraw | Transfer | TransferList
_New = _Payment | Hold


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

    def begin_level_10(self) -> None:
        self._money.holds = [_at_level_10(hold) for hold in self._money.holds]

    def _new(self, command: _New) -> _Known:
        if isinstance(command, Hold):
            terms = terms_of_hold(self._hold_of(command, command.amount))
        elif isinstance(command, TransferList):
            terms = terms_of_list(command.legs)
        else:
            leg = leg_of(command)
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
            self._repeat(command, known.hold)
            return
        self._refuse_late(command)
        lost = self._forgotten + self.accepted[: len(self.accepted) >= most]
        refuse_unless(all(self._is_covered(one, command) for one in lost), Reason.TOO_MANY_TRANSFERS)
        try:
            if isinstance(command, Hold):
                self._open(command)
            else:
                self._run(command)
                self.accepted.append(new)
        except RefusedError as refused:
            self._remember_refusal(new._replace(reason=refused.reason), most)
            raise
        for _ in range(2):
            if len(self.accepted) > most and self._is_covered(self.accepted[0], command):
                self._forgotten.append(self.accepted.pop(0))

    def _remember_refusal(self, refusal: _Known, most: int) -> None:
        if self._records.feature_level >= 10:
            for _ in range(100):
                if len(self.refused) >= most and self._is_old(self.refused[0]):
                    del self.refused[0]
            own = sum(one.name[0] == refusal.name[0] for one in self.refused)
            has_room = len(self.refused) < most or (own < 100 and len(self.refused) < 2 * most)
            refuse_unless(has_room, Reason.TOO_MANY_TRANSFERS)
        elif len(self.refused) >= most:
            counts = Counter(one.name[0] for one in self.refused)
            largest = min(self.refused, key=lambda one: (-counts[one.name[0]], one.name[0]))
            self.refused.remove(self.refused[0] if self._is_old(self.refused[0]) else largest)
        self.refused.append(refusal)

    def _open(self, command: Hold) -> None:
        money, amount = self._money, self._amount(command.asset, command.amount)
        refuse_unless(command.expire_time is None or command.expire_time > self._records.time, Reason.EXPIRED)
        self._refuse_blocked(command.account)
        money.refuse_unless_free(command.account, command.asset, amount.mantissa)
        count = sum(hold.account == command.account for hold in money.holds)
        most = self._records.account_limits.max_open_orders(command.account)
        refuse_unless(not 0 < most <= count, Reason.TOO_MANY_HOLDS)
        hold = self._hold_of(command, amount)
        money.holds.append(_at_level_10(hold) if self._records.feature_level >= 10 else hold)
        money.paid_assets.add(command.asset)
        self._tell_hold(money.holds[-1])

    def _run(self, command: _Payment) -> None:
        """Runs the legs on the real state, and puts a copy back if one is refused."""
        money, events = self._money, list[Callable[[], None]]()
        before = (
            money.balances.copy(),
            money.net_deposits.copy(),
            money.paid_assets.copy(),
            [*money.holds],
            [*self.accepted],
        )
        try:
            for number, leg in enumerate(_legs_of(command), 1):
                changed = None
                if leg.hold is None:
                    move = self._move_of(leg)
                    if move is not None:
                        if leg.op is not LegType.DEPOSIT:
                            self._refuse_blocked(leg.account)
                        money.move(move)
                        money.paid_assets.add(move.asset)
                else:
                    move, changed = self._act_on_hold(leg)
                if move is not None:
                    events.append(partial(self._tell_leg, command, number, move, duplicate=False))
                if changed is not None:
                    events.append(partial(self._tell_hold, changed))
        except RefusedError:
            money.balances, money.net_deposits, money.paid_assets, money.holds, self.accepted = before
            raise
        for tell in events:
            tell()
        self._tell_list(command, duplicate=False)

    def _move_of(self, leg: Leg) -> Move | None:
        assert leg.asset is not None
        assert leg.amount is not None
        amount = self._amount(leg.asset, leg.amount)
        return Move(TransferType(leg.op), leg.account, leg.asset, amount, leg.to_account) if amount.mantissa else None

    def _act_on_hold(self, leg: Leg) -> tuple[Move | None, HoldRecord]:
        hold = next((one for one in self._money.holds if (one.account, one.reference) == (leg.account, leg.hold)), None)
        if hold is None:
            raise RefusedError(Reason.HOLD_NOT_OPEN)
        if leg.op is LegType.CAPTURE:
            return self._capture(hold, leg.amount, keeps_rest=bool(leg.keep_rest))
        if leg.op is LegType.RELEASE:
            return None, self._end(hold, HoldStatus.RELEASED)
        refuse_unless(hold.expire_time is not None, Reason.HOLD_NEVER_EXPIRES)
        refuse_unless((leg.expire_time or 0) > self._records.time, Reason.EXPIRED)
        return None, self._change(hold, expires_at=leg.expire_time)

    def _repeat(self, command: _New, hold: HoldRecord | None) -> None:
        if isinstance(command, Hold):
            self._tell_hold(hold, duplicate=True)
            return
        if all(leg.hold is None for leg in _legs_of(command)):
            for number, leg in enumerate(_legs_of(command), 1):
                if (move := self._move_of(leg)) is not None:
                    self._tell_leg(command, number, move, duplicate=True)
        self._tell_list(command, duplicate=True)

    def _refuse_blocked(self, account: str) -> None:
        refuse_unless(self._records.account(account).status is not AccountStatus.BLOCKED, Reason.ACCOUNT_BLOCKED)

    def _amount(self, asset: str, number: Number) -> Number:
        return Number(self._money.units(asset, number), self._money.assets[asset])

    def _tell_leg(self, command: _Payment, number: int, move: Move, *, duplicate: bool) -> None:
        more: tuple[Any, ...] = ()
        if isinstance(command, TransferList):
            hold = command.legs[number - 1].hold
            more = command.account, number, len(command.legs), True if hold else None, hold
        self._tell_move(move, command.reference, duplicate, *more)

    def _tell_move(self, move: Move, reference: str, *more: Any, **named: Any) -> None:
        self._records.tell(TransferEvent, EventKind.TRANSFERRED, *move[:4], reference, move.to_account, *more, **named)

    def _tell_list(self, command: _Payment, *, duplicate: bool) -> None:
        if isinstance(command, TransferList) and any(leg.hold or not (leg.amount or [0])[0] for leg in command.legs):
            fields = command.account, command.reference, terms_of_list(command.legs), duplicate
            self._records.tell(TransferListEvent, EventKind.TRANSFER_LIST_DONE, *fields)

    def _tell_hold(self, hold: HoldRecord | None, *, duplicate: bool = False) -> None:
        self._records.tell(HoldEvent, EventKind.HOLD_CHANGED, hold, duplicate)

    def hold_named_by(self, command: Capture | Release) -> HoldRecord | None:
        known = self._known(command)
        return command.hold if known is None else known.hold

    def end(self, command: Capture | Release) -> None:
        hold = self.hold_named_by(command)
        if hold is None:
            is_certain = self._known(command) or all(self._is_covered(one, command) for one in self._forgotten)
            raise RefusedError(Reason.UNKNOWN_HOLD if is_certain else Reason.TOO_MANY_TRANSFERS)
        if hold not in self._money.holds:
            if isinstance(command, Release):
                is_same = hold.status is not HoldStatus.CAPTURED
            else:
                paid = hold.captured_amount and hold.captured_amount.in_lowest_terms()
                is_same = paid == (command.amount or hold.amount).in_lowest_terms() and not hold.captured_in_parts
            refuse_unless(is_same, Reason.HOLD_ENDED)
            self._tell_hold(hold, duplicate=True)
            return
        self._refuse_late(command)
        if isinstance(command, Release):
            self._tell_hold(self._end(hold, HoldStatus.RELEASED))
            return
        refuse_unless(not hold.captured_in_parts, Reason.CAPTURED_IN_PARTS)
        move, ended = self._capture(hold, command.amount, keeps_rest=False)
        self._tell_move(move, hold.reference, captured=True)
        self._tell_hold(ended)

    def _capture(self, hold: HoldRecord, wanted: Number | None, *, keeps_rest: bool) -> tuple[Move, HoldRecord]:
        held, decimals = still_held(hold), hold.amount.decimals
        amount = Number(held, decimals) if wanted is None else self._amount(hold.asset, wanted)
        refuse_unless(amount.mantissa <= held, Reason.QUANTITY_TOO_LARGE)
        op = TransferType.TRANSFER if hold.to_account else TransferType.WITHDRAW
        move = Move(op, hold.account, hold.asset, amount, hold.to_account)
        self._money.move(move, is_held=True)
        hold = self._change(hold, captured_amount=Number(hold.amount.mantissa - held + amount.mantissa, decimals))
        if keeps_rest:
            hold = self._change(hold, captured_in_parts=True, held_amount=Number(still_held(hold), decimals))
        return move, hold if keeps_rest and still_held(hold) else self._end(hold, HoldStatus.CAPTURED)

    def expire(self) -> None:
        due = [(one.expires_at or one.expire_time, one) for one in self._money.holds if one.expire_time is not None]
        for time, hold in sorted(due):
            if time <= self._records.time:
                self._tell_hold(self._end(hold, HoldStatus.EXPIRED))

    def _change(self, hold: HoldRecord, **fields: Any) -> HoldRecord:
        changed = self._money.holds[self._money.holds.index(hold)] = hold._replace(**fields)
        return changed

    def _end(self, hold: HoldRecord, status: HoldStatus) -> HoldRecord:
        time, name = self._records.time, (hold.account, hold.reference)
        ended = hold._replace(status=status, ended_at=time)
        if self._records.feature_level >= 10:
            ended = ended._replace(held_amount=Number(0, hold.amount.decimals))
        self._money.holds.remove(hold)
        self.accepted.append(_Known(name, terms_of_hold(hold), time, self._records.log_index, None, ended))
        return ended


def _at_level_10(hold: HoldRecord) -> HoldRecord:
    return hold._replace(held_amount=hold.amount, expires_at=hold.expire_time)


def _legs_of(command: _Payment) -> tuple[Leg, ...]:
    if isinstance(command, TransferList):
        return command.legs
    move = leg_of(command)
    return (Leg(LegType(move.op), *move[1:]),)


def fault_below_level_10(command: Command) -> str | None:
    """Returns why level 9 cannot read a leg of this command, or None."""
    for leg in command.legs if isinstance(command, TransferList) else ():
        if leg.hold is not None:
            return "wrong number of fields in legs"
        if leg.amount is not None and leg.amount.mantissa == 0:
            return "amount must be [mantissa from 1 to 2**63 - 1, decimals from 0 to 18]"
    return None
