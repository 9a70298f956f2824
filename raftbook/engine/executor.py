# Compiled with mypyc.
"""Executes the entries of the log. A node changes its exchange only in this way.

`Exchange.execute` takes the next entry of the ordered log, and returns the result of each of its submissions. It is a
pure function of the log: two exchanges that have applied the same entries are equal. It raises an exception only if an
entry sets a feature level that this release does not know. An AssertionError is a bug, and halts the node.

Each submission is executed once, however often the log holds it. Its id is an origin and a sequence, and `watermarks`
has the last executed sequence of each origin. `execute` skips the submissions up to that sequence.

Schedules take their steps and orders expire before the first command is executed. Settled contracts are paid after the
last command. The indications of auctions come at the end: all commands of an entry have the same log time, so an
auction publishes at most one indication per entry.
"""

from collections.abc import Callable
from operator import attrgetter, index
from typing import Final, SupportsIndex
from warnings import warn

from mypy_extensions import i64, mypyc_attr

from raftbook.engine.admin.api_keys import create_key, revoke_key
from raftbook.engine.admin.controls import cancel_after, set_account_limits, set_account_status
from raftbook.engine.admin.nodes import add_node, promote_node, remove_node
from raftbook.engine.book.order import Order
from raftbook.engine.corrections.adjustments import adjust
from raftbook.engine.fix_sessions.session_commands import execute_for_session
from raftbook.engine.ledger.funds import add_asset, set_credit
from raftbook.engine.ledger.holds import end_hold, hold
from raftbook.engine.ledger.lists import transfer_list
from raftbook.engine.ledger.references import waive_references
from raftbook.engine.ledger.transfers import transfer
from raftbook.engine.markets.archive import review_books
from raftbook.engine.markets.contracts import pay_holders, settle
from raftbook.engine.markets.instruments import add_instrument
from raftbook.engine.markets.questions import add_question, edit_question, settle_question
from raftbook.engine.markets.schedules import plan_touched, set_schedule
from raftbook.engine.markets.trading_status import (
    clear_book,
    set_fees,
    set_limits,
    set_status,
    uncross_auction,
)
from raftbook.engine.orders.list_commands import new_list
from raftbook.engine.orders.order_commands import cancel_all, cancel_order, new_order
from raftbook.engine.orders.replace_commands import replace_order
from raftbook.engine.state.state import State
from raftbook.engine.state_reads import StateReads
from raftbook.engine.timers import run_timers
from raftbook.engine.trading.auction import indication
from raftbook.engine.trading.level5 import Level5, level5_of
from raftbook.errors import LevelUnknownError
from raftbook.vocabulary.cbor import HEAD_SIZES
from raftbook.vocabulary.codes import (
    AUCTION,
    CANCEL_ORDER,
    COMMAND_REJECTED,
    INDICATIVE_CHANGED,
    LEVEL_RAISED,
    NEW_ORDER,
    REPLACE_ORDER,
)
from raftbook.vocabulary.command_bytes import (
    CONTROL_TYPE,
    WITH_ANSWERS,
    WITH_RECORDS,
    decode_command,
    encode_command,
    encode_logged,
    fault_of_form,
    field_count,
    is_of_session,
    no_word,
)
from raftbook.vocabulary.commands import (
    REFUSALS,
    TABLE,
    UNKNOWN_TYPE,
    AddAsset,
    AddInstrument,
    AddNode,
    AddQuestion,
    CancelAfter,
    CancelAll,
    Capture,
    ClearBook,
    Command,
    CorrectPayment,
    CorrectQuestion,
    CorrectSettlement,
    CorrectTrade,
    CreateKey,
    Deposit,
    DivisibleEntry,
    EditQuestion,
    Entry,
    Hold,
    LoggedCommand,
    Malformed,
    NewList,
    PayDividend,
    PromoteNode,
    RaiseLevel,
    RefundQuestion,
    Release,
    RemoveNode,
    RevokeKey,
    SessionCommand,
    SetAccountLimits,
    SetAccountStatus,
    SetCredit,
    SetFees,
    SetLimits,
    SetSchedule,
    SetStatus,
    Settle,
    SettleQuestion,
    Tick,
    Trait,
    Transfer,
    TransferList,
    Uncross,
    WaiveReferences,
    Withdraw,
)
from raftbook.vocabulary.conversion import converted, converted_entry
from raftbook.vocabulary.entry_bytes import RunPlaces, read_entry
from raftbook.vocabulary.execution import EntryResult, Execution, KeyRun
from raftbook.vocabulary.key_bytes import NO_KEY, UNKNOWN_KEY, after_mark, is_for_all_accounts
from raftbook.vocabulary.stamp_bytes import STAMP_BYTES, is_stamped
from raftbook.vocabulary.stamps import Stamped
from raftbook.vocabulary.types import (
    CONFIGURATION_ORIGIN,
    KEYS_LEVEL,
    LEDGER_LEVEL,
    MAX_INTEGER,
    NEWEST_LEVEL,
    NO_ORIGIN,
    SESSIONS_LEVEL,
    STAMPS_LEVEL,
    VENUE_LEVEL,
    WORK_LEVEL,
    Reason,
    Role,
    TradingStatus,
)

_CHECK_THEIR_TIME: Final = [row.kind for row in TABLE if Trait.LATE_REPEATS in row.traits]
_IS_KEPT: Final = {row.kind: row.kind is Hold or (row.role is Role.ADMIN and row.kind is not Tick) for row in TABLE}
_place: Final = attrgetter("place")


def _tick(state: State, _command: Tick) -> None:
    state.writer.ticked()


def _raise_level(state: StateReads, command: RaiseLevel) -> None:
    if command.level > NEWEST_LEVEL:
        raise LevelUnknownError(
            f"entry {state.writer.log_index} of the log raises the feature level to {command.level}, but this release "
            f"of raftbook knows only the levels up to {NEWEST_LEVEL}; install the release that the other nodes run"
        )
    level5 = level5_of(state)
    state.feature_level = max(state.feature_level, command.level)
    state.sessions.measure_pools(state)
    if level5 is not None and state.feature_level > WORK_LEVEL:
        level5.finish(state)
    state.writer.changed(LEVEL_RAISED, state.feature_level)
    state.rechecks_auctions = len(state.writer.auctions) > 0


_OTHER_COMMANDS: Final[dict[type[Command], Callable[..., None]]] = {
    CancelAll: cancel_all,
    AddInstrument: add_instrument,
    SetStatus: set_status,
    Uncross: uncross_auction,
    Tick: _tick,
    CreateKey: create_key,
    RevokeKey: revoke_key,
    RaiseLevel: _raise_level,
    AddNode: add_node,
    PromoteNode: promote_node,
    RemoveNode: remove_node,
    AddAsset: add_asset,
    Deposit: transfer,
    Withdraw: transfer,
    Transfer: transfer,
    TransferList: transfer_list,
    Hold: hold,
    Capture: end_hold,
    Release: end_hold,
    WaiveReferences: waive_references,
    SetCredit: set_credit,
    SetFees: set_fees,
    SetAccountStatus: set_account_status,
    CancelAfter: cancel_after,
    SetSchedule: set_schedule,
    Settle: settle,
    SetLimits: set_limits,
    ClearBook: clear_book,
    SetAccountLimits: set_account_limits,
    AddQuestion: add_question,
    EditQuestion: edit_question,
    SettleQuestion: settle_question,
    CorrectTrade: adjust,
    CorrectSettlement: adjust,
    CorrectQuestion: adjust,
    PayDividend: adjust,
    CorrectPayment: adjust,
    RefundQuestion: adjust,
}
"""The handler for each command that is not about one order or a list."""


@mypyc_attr(allow_interpreted_subclasses=True)
class Executor(StateReads):
    """The methods of `Exchange` that execute log entries."""

    __slots__ = ("_is_cut", "_is_divisible", "_key", "_keys", "_owes_command")

    def __init__(self, closed_orders_kept: int, most_keys: int, feature_level: int) -> None:
        super().__init__(closed_orders_kept, most_keys, feature_level)
        self._is_divisible = False
        self._is_cut = False
        self._owes_command = False
        """Whether the next command is the entry's first, which runs even if the timers have used up the work limit."""
        self._key = UNKNOWN_KEY
        """The key of the commands since the last of the entry's `_keys`."""
        self._keys: list[KeyRun] = []

    def _choose_rules(self) -> None:
        registry = self.registry
        if self.feature_level == WORK_LEVEL:
            registry.level5 = level5 = level5_of(self) or Level5(self.live_books, registry, self.writer)
            level5.set_limits(self.work_limits)
        else:
            registry.level5, registry.most_looks = None, MAX_INTEGER

    def execute(self, log_index: int, raw_entry: bytes) -> EntryResult:
        """Execute the submissions of an entry in the log's binary form, in order. An invalid entry executes nothing.

        `log_index` must be higher than that of every earlier entry. Log time never runs backwards: it becomes the
        entry's timestamp (nanoseconds), unless the current log time is later.

        Each origin numbers its submissions from 1. A submission is executed only if it has its origin's next number, so
        a repeated submission is skipped. A run (consecutive submissions of one origin) that starts beyond the next
        number is skipped too. In a cluster, the log repeats that run after the missing submission.

        A divisible entry is *cut* once it has used up its work limit: its remaining commands are skipped, the result
        `is_cut`, and the leader logs them again (sequencer.py).

        Raises LevelUnknownError at a command that raises the feature level beyond what this release knows. The exchange
        can then execute nothing more: a newer release has to repeat this entry from the state before it.
        """
        entry = read_entry(raw_entry)
        if entry is None:
            return EntryResult(log_index, self.time)
        self._begin(log_index, entry.timestamp, entry.is_divisible)
        for run in entry.runs:
            executed: i64 = self.watermarks.get(run.origin, 0)
            first_new = executed + 1 - run.first_sequence
            if 0 <= first_new < len(run.ends):
                self._end_run(run.origin, executed, self._execute_commands(raw_entry, run, first_new))
        return self._conclude()

    def apply(self, log_index: SupportsIndex, entry: Entry) -> list[Execution]:
        """Execute an Entry object by the rules of `execute`, and return the result of each submission.

        A run that is skipped for a gap causes a RuntimeWarning: outside a cluster, a gap is a numbering mistake.
        """
        return list(self.execute_entry(log_index, entry))

    def execute_entry(self, log_index: SupportsIndex, entry: Entry) -> EntryResult:
        """As `apply`, but the Execution objects are built only when the caller reads them from the result."""
        entry = converted_entry(entry)
        is_divisible = isinstance(entry, DivisibleEntry)
        if not is_divisible:
            self._warn_of_gaps(entry)
        self._begin(index(log_index), entry.timestamp, is_divisible)
        for run in entry.runs:
            executed = self.watermarks.get(run.origin, 0)
            first_new = executed + 1 - run.first_sequence
            if 0 <= first_new < len(run.commands):
                count = 0
                for command in run.commands[first_new:]:
                    if self._cut_if_spent():
                        break
                    self.writer.end_command(self._execute_logged(command, count))
                    count += 1
                self._end_run(run.origin, executed, count)
        return self._conclude()

    def _warn_of_gaps(self, entry: Entry) -> None:
        """Warn about each run of commands that would leave a gap in its origin's sequence numbers.

        Call this before changing the state, because a warnings filter can turn the warning into an exception.
        """
        following: dict[str, int] = {}
        for run in entry.runs:
            expected = following.get(run.origin, self.watermarks.get(run.origin, 0) + 1)
            if run.first_sequence <= expected:
                following[run.origin] = max(expected, run.first_sequence + len(run.commands))
            elif run.commands:
                message = (
                    f"the run of {run.origin!r} begins with command {run.first_sequence}, but the next one of this "
                    f"origin is {expected}, so the run is not executed; number the commands of an origin without gaps"
                )
                warn(message, RuntimeWarning, stacklevel=1)

    def _begin(self, log_index: i64, timestamp: i64, is_divisible: bool) -> None:
        self.writer.begin(log_index, timestamp)
        self.catalog.begin_entry()
        self.registry.looks = 0
        self._is_divisible, self._is_cut = is_divisible, False
        self._owes_command = self.registry.level5 is None
        if self._expire():
            self._end_without_command()

    def _cut_if_spent(self) -> bool:
        """Call before each command. Cuts the entry if its work limit is used up, and returns whether it is cut."""
        if self._owes_command:
            self._owes_command = False
        elif self._is_divisible and (
            self.writer.event_count >= self.most_entry_events or self.registry.looks >= self.most_entry_looks
        ):
            self._is_cut = True
        return self._is_cut

    def _expire(self) -> bool:
        """Run the timers that are due. Returns whether there was an event.

        O(log live orders) for each order that ends.
        """
        writer = self.writer
        self.senders.advance_to(writer.time)
        most: int = MAX_INTEGER if writer.is_call else self.most_forgotten
        self.registry.closed.advance_to(writer.time, most)
        if self.refused_orders.accounts:
            self.refused_orders.forget_expired(writer.time, most)
        next_expiry = self.next_expiry
        if next_expiry is None or next_expiry > writer.time:
            return False
        run_timers(self, self.sessions)
        return writer.event_count > 0

    def _end_run(self, origin: str, executed_before: i64, count: i64) -> None:
        if count > 0:
            self.senders.end_run(self.writer.end_run(origin, executed_before + 1, count))
            self.watermarks[origin] = executed_before + count

    def _end_without_command(self) -> None:
        self.writer.end_command(None)
        self.writer.end_run(NO_ORIGIN, 0, 1)

    def _end_key_run(self, count: int, command: bytes = b"") -> None:
        if count > (self._keys[-1][0] if self._keys else 0):
            self._keys.append((count, self._key, command))

    def _use_key(self, key: bytes) -> None:
        if key != self._key:
            self._end_key_run(self.writer.event_count)
            self._key = key

    def _keep_command(self, is_hold: bool = False) -> None:
        """Gives the command that has just run to the history, since no stored event shows what it did."""
        request, writer = self.request, self.writer
        if self._key != UNKNOWN_KEY and (is_hold or self._key != NO_KEY):
            self._end_key_run(writer.event_count - writer.command_event_count)
            self._end_key_run(writer.event_count, request.raw[request.begin : request.end])

    def _conclude(self) -> EntryResult:
        self._use_key(UNKNOWN_KEY)
        if (self.timetable.is_used or self.writer.auctions) and self._after_commands():
            self._end_without_command()
        review_books(self)
        self._drop_idle_accounts()
        result = self.writer.end()
        result.is_cut = self._is_cut
        result.keys, self._keys = self._keys, result.keys
        return result

    def _drop_idle_accounts(self) -> None:
        registry = self.registry
        if len(registry.accounts) > registry.most_accounts:
            registry.drop_idle_accounts()
            self.request.forget_names()

    def _after_commands(self) -> bool:
        """Pay the holders of settled contracts, plan the next schedule steps, and publish changed auction indications.

        Returns whether this wrote an event.
        """
        before = self.writer.event_count
        if self.timetable.is_used:
            pay_holders(self)
            plan_touched(self)
        if self.writer.auctions:
            self._indicate()
        return self.writer.event_count != before

    def _indicate(self) -> None:
        """Publish the indication of each auction that changed.

        O(instruments that the entry has touched), and O(log² levels) for each auction that changed.
        """
        writer = self.writer
        changed = [
            book for book in writer.touched if book.phase == AUCTION and book.indicated_sequence != book.sequence
        ]
        if self.rechecks_auctions:
            changed, self.rechecks_auctions = [*writer.auctions.values()], False
        for book in sorted(changed, key=_place):
            latest = indication(book, self.feature_level)
            if latest != book.indication:
                book.indication = latest
                writer.auction_event(INDICATIVE_CHANGED, book, latest)
            book.indicated_sequence = book.sequence

    def _execute_commands(self, raw: bytes, run: RunPlaces, first: int) -> i64:
        """Execute the commands of a run, starting at index `first`. Returns the number of executed commands."""
        count: i64 = 0
        writer = self.writer
        at: i64 = run.ends[first - 1] if first else run.begin
        unmarked = NO_KEY if run.origin == CONFIGURATION_ORIGIN else UNKNOWN_KEY
        level = self.request.level
        for end in run.ends[first:]:
            if self._cut_if_spent():
                break
            begin = at + HEAD_SIZES[raw[at]]
            at = end
            if level.number >= KEYS_LEVEL:
                after = after_mark(raw, begin, at)
                self._use_key(raw[begin + 1 : after] if after > begin else unmarked)
                begin = after
            writer.end_command(self._execute_bytes(raw, begin, at, count))
            count += 1
        return count

    def _execute_bytes(self, raw: bytes, begin: i64, end: i64, position: i64) -> Order | bytes | None:
        if is_stamped(raw, begin, end) and self.request.level.number >= STAMPS_LEVEL:
            if not self.senders.admits(raw, begin, end, position):
                return None
            begin += STAMP_BYTES
        try:
            number = self.request.read(raw, begin, end, None)
        except ValueError, IndexError:
            command = decode_command(raw[begin:end], self.feature_level)
            assert isinstance(command, Malformed), f"a valid command was refused: {command}"
            self._execute_malformed(command)
            return None
        return self._dispatch(number)

    def _execute_logged(self, command: LoggedCommand, position: i64) -> Order | bytes | None:
        if isinstance(command, Stamped):
            raw = encode_logged(command)
            return self._execute_bytes(raw, 0, len(raw), position)
        if not isinstance(command, SessionCommand):
            return self._execute_object(command)
        if self.feature_level < SESSIONS_LEVEL:
            return self._execute_object(UNKNOWN_TYPE)
        raw = encode_logged(command)
        return execute_for_session(self, self.sessions, raw, 0, len(raw))

    def _execute_object(self, command: Command) -> Order | bytes | None:
        command = fault_of_form(type(command), field_count(command), self.feature_level) or converted(command)
        if type(command) in WITH_ANSWERS or type(command) in WITH_RECORDS:
            command = decode_command(encode_command(command), self.feature_level)
        if isinstance(command, Malformed):
            self._execute_malformed(command)
            return None
        raw = encode_command(command)
        return self._dispatch(self.request.read(raw, 0, len(raw), command))

    def _dispatch(self, number: i64) -> Order | bytes | None:
        request = self.request
        if number == NEW_ORDER:
            return new_order(self, request)
        if number == CANCEL_ORDER:
            return cancel_order(self, request)
        if number == REPLACE_ORDER:
            return replace_order(self, request)
        if self.feature_level >= SESSIONS_LEVEL and is_of_session(request.raw, request.begin, request.end):
            is_control = request.raw[request.begin + 3] == CONTROL_TYPE
            named = execute_for_session(self, self.sessions, request.raw, request.begin, request.end)
            if is_control:
                self._keep_command()
            return named
        command = request.command()
        if self.feature_level < VENUE_LEVEL and getattr(command, "status", None) is TradingStatus.ENDED:
            command = Malformed(no_word("status"))  # The command came as an object, so no decoder checked it.
        if self.feature_level < LEDGER_LEVEL and getattr(command, "role", None) is Role.MONEY:
            command = Malformed(no_word("role"))
        if isinstance(command, Malformed):
            self._execute_malformed(command)
            return None
        if isinstance(command, NewList):
            return new_list(self, command)
        self.refusal = REFUSALS[type(command)]
        if self.is_late(command.not_after) and type(command) not in _CHECK_THEIR_TIME:
            book = self.catalog.find(getattr(command, "symbol", None) or "")
            self.refuse(Reason.SUBMISSION_EXPIRED, None, book)
        else:
            _OTHER_COMMANDS[type(command)](self, command)
            if _IS_KEPT[type(command)] or (isinstance(command, CancelAfter) and is_for_all_accounts(self._key)):
                self._keep_command(isinstance(command, Hold))
        return None

    def _execute_malformed(self, command: Malformed) -> None:
        self.request.original = command
        self.writer.refused(COMMAND_REJECTED, self.request, Reason.MALFORMED, command.detail, None, None)
