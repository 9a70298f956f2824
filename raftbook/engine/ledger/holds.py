# Compiled with mypyc.
"""Holds: money that stays its owner's, but is set aside until it is captured, released or expires (rules 84, 87)."""

from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.amounts import Balance, Refusal
from raftbook.engine.ledger.funds import amount_text, units_of
from raftbook.engine.ledger.references import (
    DUPLICATE,
    NEW,
    NOT_SEARCHED,
    covers_forgotten,
    forget_covered,
    look_up,
    refuse_new,
    refuse_used,
)
from raftbook.engine.ledger.transfers import move, refusal_of_outflow, refusal_of_payer
from raftbook.vocabulary.codes import HOLD_CHANGED
from raftbook.vocabulary.command_bytes import encode_command
from raftbook.vocabulary.commands import Capture, Hold, Release
from raftbook.vocabulary.records import HoldRecord
from raftbook.vocabulary.references import terms_of_hold
from raftbook.vocabulary.types import ESCROW_LEVEL, PLAIN_TEXTS_LEVEL, HoldStatus, Number, Reason, TransferType

if TYPE_CHECKING:
    from raftbook.engine.state.state import State

_OPEN: Final = HoldStatus.OPEN
_CAPTURED: Final = HoldStatus.CAPTURED
_UNKNOWN: Final = Refusal(
    Reason.UNKNOWN_HOLD, "the account has no hold with this reference; if it is still on its way, send this again later"
)
_NO_HOLD: Final = Refusal(Reason.UNKNOWN_HOLD, "this reference is that of a refused hold, or of another payment")
_IN_PARTS: Final = Refusal(
    Reason.CAPTURED_IN_PARTS,
    "a part of this hold was captured, so a repeat of a plain capture could not be told from a new one; capture the "
    "rest in a list with a reference of its own, or release it",
)


def hold(state: State, command: Hold) -> None:
    """Sets money aside, once for each reference. O(assets of the account + log holds)."""
    asked = state.reference_row(
        command.account, command.reference, terms_of_hold(_record(state, command, command.amount))
    )
    finding = look_up(state, command, asked)
    if finding is NEW:
        if (refusal := _open(state, command)) is None:
            forget_covered(state, command)
        else:
            refuse_new(state, asked, refusal)
        return
    known = state.references.known(command.account, command.reference)
    record = command.hold if known is None else known.hold
    if finding is DUPLICATE and record is not None:
        state.writer.changed(HOLD_CHANGED, record, True)
    else:
        refuse_used(state, finding, asked)


def _record(state: State, command: Hold, amount: Number) -> HoldRecord:
    terms = command.account, command.reference, command.asset, amount
    return HoldRecord(*terms, _OPEN, state.writer.time, command.to_account, command.expire_time)


def _open(state: State, command: Hold) -> Refusal | None:
    funds, name, asset = state.funds, command.account, command.asset
    units = units_of(state, asset, command.amount)
    if isinstance(units, Refusal):
        return units
    if command.expire_time is not None and command.expire_time <= state.writer.time:
        return expiry_has_passed(state, command.expire_time)
    refusal = refusal_of_payer(state, name, asset, units)
    if refusal is not None:
        return refusal
    most: int = state.registry.limits.most_orders(name)
    if 0 < most <= len(state.open_holds.by_account.get(name, ())):
        detail = f"the account may have {most} open holds, as its max_open_orders says; capture or release one first"
        return Refusal(Reason.TOO_MANY_HOLDS, detail)
    record = _record(state, command, Number(units, funds.assets[asset].decimals))
    if state.feature_level >= ESCROW_LEVEL:
        record = record.with_present_terms()
    state.add_hold(record)
    state.writer.changed(HOLD_CHANGED, record, False)
    return None


def expiry_has_passed(state: State, expire_time: int) -> Refusal:
    if state.feature_level < PLAIN_TEXTS_LEVEL:
        return Refusal(Reason.EXPIRED, "its expire_time has passed")
    return Refusal(Reason.EXPIRED, f"expire_time {expire_time} is not in the future; it counts nanoseconds since 1970")


def end_hold(state: State, command: Capture | Release) -> None:
    """Captures or releases a hold. It needs no room and no free money. O(log holds)."""
    record = state.open_holds.get(command.account, command.reference)
    if record is None:
        _answer_without_open_hold(state, command)
    elif state.is_late(command.not_after):
        _refuse(state, command, Refusal(Reason.SUBMISSION_EXPIRED, None), record)
    elif isinstance(command, Release):
        change_hold(state, record, freed(state, record, HoldStatus.RELEASED))
    elif record.captured_in_parts:
        _refuse(state, command, _IN_PARTS, record)
    elif isinstance(units := units_to_capture(state, record, command.amount), Refusal):
        _refuse(state, command, units, record)
    else:
        changed = captured(state, record, units, keeps_rest=False)
        terms = payment_of(record), record.account, record.asset, (units, record.amount.decimals)
        state.writer.transferred(*terms, record.reference, record.to_account, captured=True)
        change_hold(state, record, changed)


def _answer_without_open_hold(state: State, command: Capture | Release) -> None:
    known = state.references.known(command.account, command.reference)
    ended = command.hold if known is None else known.hold
    if ended is None:
        is_covered = covers_forgotten(state, command.searched_index or 0, state.writer.time)
        is_used = known is not None or (is_covered and command.found_terms is not None)
        _refuse(state, command, _NO_HOLD if is_used else _UNKNOWN if is_covered else NOT_SEARCHED, None)
    elif _repeats_end(command, ended):
        state.writer.changed(HOLD_CHANGED, ended, True)
    else:
        _refuse(state, command, Refusal(Reason.HOLD_ENDED, f"the hold has ended as {ended.status.label}"), ended)


def _repeats_end(command: Capture | Release, ended: HoldRecord) -> bool:
    if isinstance(command, Release):
        return ended.status is not _CAPTURED
    if ended.captured_amount is None or ended.captured_in_parts:
        return False
    return (command.amount or ended.amount).in_lowest_terms() == ended.captured_amount.in_lowest_terms()


def units_to_capture(state: State, record: HoldRecord, wanted: Number | None) -> int | Refusal:
    """Returns the units that a capture of `wanted` pays, or why it cannot. None stands for all that is held."""
    asset = record.asset
    units = record.held_units if wanted is None else units_of(state, asset, wanted)
    if isinstance(units, Refusal):
        return units
    if units > record.held_units:
        held = amount_text(state, asset, record.held_units)
        return Refusal(Reason.QUANTITY_TOO_LARGE, f"only {held} is held; the hold stays open")
    refusal = refusal_of_outflow(state, asset, units) if record.to_account is None else None
    return units if refusal is None else refusal


def payment_of(record: HoldRecord) -> TransferType:
    return TransferType.WITHDRAW if record.to_account is None else TransferType.TRANSFER


# `captured` and `freed` change only balances, which a list can take back. `change_hold` then makes the change final.


def captured(state: State, record: HoldRecord, units: int, *, keeps_rest: bool) -> HoldRecord:
    """Pays `units` of the hold, and returns the hold as it then is."""
    move(state, payment_of(record), record.account, record.asset, units, record.to_account)
    rest, decimals = record.held_units - units, record.amount.decimals
    in_parts = keeps_rest or record.captured_in_parts
    paid = record._replace(captured_amount=Number(record.amount.mantissa - rest, decimals), captured_in_parts=in_parts)
    if not keeps_rest or rest == 0:
        return freed(state, paid, _CAPTURED)
    balance_of(state, record).held -= units
    return paid._replace(held_amount=Number(rest, decimals))


def freed(state: State, record: HoldRecord, status: HoldStatus) -> HoldRecord:
    """Frees all that the hold still holds, and returns the ended hold."""
    balance_of(state, record).held -= record.held_units
    nothing = None if record.held_amount is None else Number(0, record.amount.decimals)
    return record._replace(status=status, ended_at=state.writer.time, held_amount=nothing)


def balance_of(state: State, record: HoldRecord) -> Balance:
    return state.funds.balance(state.registry.account(record.account), record.asset)


def change_hold(state: State, record: HoldRecord, changed: HoldRecord) -> None:
    """Puts `changed` in the place of an open hold, and writes its event. An ended hold joins the references."""
    if changed.status is _OPEN:
        state.open_holds.change(record, changed)
    else:
        state.open_holds.remove(record)
        state.references.remember(state.reference_row(record.account, record.reference, terms_of_hold(record), changed))
    state.writer.changed(HOLD_CHANGED, changed, False)


def expire_holds(state: State, time: int) -> None:
    while (record := state.open_holds.due(time)) is not None:
        change_hold(state, record, freed(state, record, HoldStatus.EXPIRED))
        state.writer.note_long_work()


def _refuse(state: State, command: Capture | Release, refusal: Refusal, record: HoldRecord | None) -> None:
    """Writes a refusal. Its event repeats the command, so the hold as it stands goes into that command."""
    shown = encode_command(command._replace(hold=record))
    state.writer.refused_as(state.refusal, state.request, shown, refusal.reason, refusal.detail)
