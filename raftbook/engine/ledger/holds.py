# Compiled with mypyc.
"""Holds: money that stays its owner's, but is set aside until it is captured, released or expires (rule 84)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.amounts import Refusal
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
from raftbook.vocabulary.codes import HOLD_CHANGED, TRANSFERRED
from raftbook.vocabulary.command_bytes import encode_command
from raftbook.vocabulary.commands import Capture, Hold, Release
from raftbook.vocabulary.records import HoldRecord
from raftbook.vocabulary.references import terms_of_hold
from raftbook.vocabulary.types import HoldStatus, Number, Reason, TransferType

if TYPE_CHECKING:
    from raftbook.engine.state.state import State

_OPEN: Final = HoldStatus.OPEN
_CAPTURED: Final = HoldStatus.CAPTURED
_UNKNOWN: Final = Refusal(
    Reason.UNKNOWN_HOLD, "the account has no hold with this reference; if it is still on its way, send this again later"
)
_NO_HOLD: Final = Refusal(Reason.UNKNOWN_HOLD, "this reference is that of a refused hold, or of another payment")


def hold(state: State, command: Hold) -> None:
    """Sets money aside, once for each reference. O(assets of the account + log holds)."""
    asked = state.reference_row(
        command.account, command.reference, terms_of_hold(_record(state, command, command.amount))
    )
    finding = look_up(state, command, asked)
    if finding is NEW:
        if (refusal := _open(state, command)) is None:
            forget_covered(state, command, 2)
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
        return Refusal(Reason.EXPIRED, "its expire_time has passed")
    refusal = refusal_of_payer(state, name, asset, units)
    if refusal is not None:
        return refusal
    most: int = state.registry.limits.most_orders(name)
    if 0 < most <= len(state.open_holds.by_account.get(name, ())):
        detail = f"the account may have {most} open holds, as its max_open_orders says; capture or release one first"
        return Refusal(Reason.TOO_MANY_HOLDS, detail)
    record = _record(state, command, Number(units, funds.assets[asset].decimals))
    state.add_hold(record)
    state.writer.changed(HOLD_CHANGED, record, False)
    return None


def end_hold(state: State, command: Capture | Release) -> None:
    """Captures or releases a hold. It needs no room and no free money. O(log holds)."""
    record = state.open_holds.get(command.account, command.reference)
    if record is None:
        _answer_without_open_hold(state, command)
    elif state.is_late(command.not_after):
        _refuse(state, command, Refusal(Reason.SUBMISSION_EXPIRED, None), record)
    elif isinstance(command, Release):
        _end(state, record, HoldStatus.RELEASED, None)
    elif (refusal := _capture(state, record, command.amount or record.amount)) is not None:
        _refuse(state, command, refusal, record)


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
    if isinstance(command, Release) or ended.captured_amount is None:
        return isinstance(command, Release) and ended.status is not _CAPTURED
    return (command.amount or ended.amount).in_lowest_terms() == ended.captured_amount.in_lowest_terms()


def _capture(state: State, record: HoldRecord, wanted: Number) -> Refusal | None:
    account, asset, to_account = record.account, record.asset, record.to_account
    units = units_of(state, asset, wanted)
    if isinstance(units, Refusal):
        return units
    if units > record.amount.mantissa:
        held = amount_text(state, asset, record.amount.mantissa)
        return Refusal(Reason.QUANTITY_TOO_LARGE, f"only {held} is held; the hold stays open")
    if to_account is None and (refusal := refusal_of_outflow(state, asset, units)) is not None:
        return refusal
    op = TransferType.WITHDRAW if to_account is None else TransferType.TRANSFER
    amount = Number(units, record.amount.decimals)
    move(state, op, account, asset, units, to_account)
    terms = op, account, asset, amount, record.reference, to_account
    state.writer.changed(TRANSFERRED, *terms, False, None, None, None, True)
    _end(state, record, _CAPTURED, amount)
    return None


def _end(state: State, record: HoldRecord, status: HoldStatus, captured: Number | None) -> None:
    funds = state.funds
    state.open_holds.remove(record)
    funds.balance(state.registry.account(record.account), record.asset).held -= record.amount.mantissa
    ended = record._replace(status=status, captured_amount=captured, ended_at=state.writer.time)
    state.references.remember(state.reference_row(record.account, record.reference, terms_of_hold(record), ended))
    state.writer.changed(HOLD_CHANGED, ended, False)


def expire_holds(state: State, time: int) -> None:
    while (record := state.open_holds.due(time)) is not None:
        _end(state, record, HoldStatus.EXPIRED, None)


def _refuse(state: State, command: Capture | Release, refusal: Refusal, record: HoldRecord | None) -> None:
    """Writes a refusal. Its event repeats the command, so the hold as it stands goes into that command."""
    shown = encode_command(command._replace(hold=record))
    state.writer.refused_as(state.refusal, state.request, shown, refusal.reason, refusal.detail)
