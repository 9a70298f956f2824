"""Warns of commands that are valid but may be mistakes, such as a mistyped account or too many decimals.

Accounts need no registration, and an operator may intend to block or fund an account before it trades. So such a
command is executed, and its report gets a `warning`. Warnings are computed from this node's state, and are not part of
the log. Those about orders are in order_warnings.py, and those about assets and holds in money_warnings.py.
"""

from collections.abc import Collection, Iterable, Sequence
from functools import cached_property
from itertools import chain, islice
from string import ascii_letters, digits
from typing import Final, cast

from raftbook.basics.near_names import MOST_COMPARED, nearest, slips
from raftbook.formats.json.admission import FUNDING, funded_by
from raftbook.formats.json.asset_units import warning_of_asset, warning_of_fees
from raftbook.queries import State
from raftbook.queries.adjustments import warning_of_dividends
from raftbook.queries.listings import live_symbols, other_spellings
from raftbook.queries.markets import schedule_of
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.money_warnings import (
    EXPLAINED,
    warning_of_block,
    warning_of_refusal,
    warning_of_shortfalls,
)
from raftbook.serving.service.order_warnings import warning_of_cancel, warning_of_orders, warning_of_replace
from raftbook.serving.service.reads import Reads
from raftbook.time_zones import has_other_offsets, warning_of_days
from raftbook.vocabulary.codes import ADJUSTMENT_MADE, NONE
from raftbook.vocabulary.commands import (
    AddAsset,
    AddInstrument,
    CancelAfter,
    CancelAll,
    CancelOrder,
    Command,
    CorrectPayment,
    CorrectTrade,
    ReplaceOrder,
    SetAccountLimits,
    SetAccountStatus,
    SetFees,
    SetSchedule,
)
from raftbook.vocabulary.event_bytes import kind_at
from raftbook.vocabulary.events import AdjustmentEvent, Rejection
from raftbook.vocabulary.execution import Execution, Report
from raftbook.vocabulary.readers.encoded_orders import EncodedOrder, Submission
from raftbook.vocabulary.types import ALL_ACCOUNTS, AccountStatus, Reason

MOST_SUGGESTIONS: Final = 3
"""The maximum number of warnings per request that suggest similar account names. A search takes some milliseconds."""

_CHARACTERS: Final = f"{ascii_letters}{digits}._:-"
_ABOUT_AN_ACCOUNT: Final = (SetAccountStatus, SetAccountLimits, CancelAfter, CancelAll, SetFees)
CHECKED_AFTERWARDS: Final = frozenset(
    (*_ABOUT_AN_ACCOUNT, AddAsset, AddInstrument, SetSchedule, CorrectTrade, CorrectPayment)
)
"""The commands that may get a warning once they are accepted."""
CHECKED_BEFORE: Final = (*FUNDING, AddInstrument, SetSchedule)
"""The commands whose warnings depend on the state before they run."""
_WITH_WARNINGS: Final = CHECKED_AFTERWARDS | {*FUNDING}
_OF_EMPTY_ACCOUNTS: Final = (Reason.INSUFFICIENT_FUNDS, Reason.UNKNOWN_ORDER)
REASONS_WITH_WARNINGS: Final = frozenset(
    reason.encode() for reason in (*_OF_EMPTY_ACCOUNTS, *EXPLAINED, Reason.INVALID_ORDER)
)
"""The only refusal reasons that can get a warning.

They are stored as bytes, so that an interface can compare them without decoding the refusal.
"""


def later_warning(reads: Reads, execution: Execution | None) -> str | None:
    """Returns the warning for a report that is fetched later, when its command is no longer available."""
    if execution is None or execution.event_count == 0:
        return None
    if execution.is_about_list:
        return warning_of_orders(reads.state.exchange, execution)
    result = execution.result
    if execution.order_at != NONE or result is None or kind_at(result.events, execution.first) != ADJUSTMENT_MADE:
        return None
    event = next(execution.each_event())
    assert isinstance(event, AdjustmentEvent)
    return warning_of_dividends(reads.state, event.adjustment)


class KnownAccounts:
    """The set of accounts that have an order, money, an accepted transfer or a key. Do not keep it across an await."""

    def __init__(self, state: State, caller: Caller, suggestions: int = MOST_SUGGESTIONS) -> None:
        self._exchange = state.exchange
        self._caller = caller
        self._suggestions_left = suggestions

    def __contains__(self, name: str) -> bool:
        registry = self._exchange.registry
        account = registry.accounts.get(name)
        if account is not None and (
            account.open_orders or any(balance.amount or balance.credit_limit for balance in account.balances.values())
        ):
            return True
        latest = islice(reversed(self._exchange.references.by_account.get(name, {}).values()), MOST_COMPARED)
        return (
            bool(registry.closed.by_account.get(name))
            or any(transfer.reason is None for transfer in latest)
            or name in self._of_keys
        )

    @cached_property
    def _of_keys(self) -> dict[str, None]:
        keys = self._exchange.api_keys.records.values()
        return dict.fromkeys(account for key in keys for account in key.accounts if account != ALL_ACCOUNTS)

    def is_unseen(self, name: str) -> bool:
        """Whether the account is unknown.

        It is always False if the caller's key is limited to some accounts, so that the caller cannot probe for others.
        """
        return self._caller.sees_all and name not in self

    def warning(self, name: str) -> str | None:
        if not self.is_unseen(name):
            return None
        self._suggestions_left -= 1
        near = self._nearest(name) if self._suggestions_left >= 0 else []
        hint = f"did you mean {' or '.join(near)}?" if near else "check the name, unless the account is new"
        return f"the exchange has not seen the account {name}; {hint}"

    def of_funding(self, command: Command) -> str | None:
        """Returns the warning about the unknown accounts that a command would fund. Call it before the command runs."""
        return "\n".join(filter(None, map(self.warning, funded_by(command)))) or None

    def _nearest(self, name: str) -> list[str]:
        """Returns the known accounts with the most similar names.

        It compares at most MOST_COMPARED names, starting with those one typo away. So it is O(1) in the number of
        accounts.
        """
        registry = self._exchange.registry
        pools: tuple[Collection[str], ...] = (registry.accounts, registry.closed.by_account, self._of_keys)
        typos = dict.fromkeys(slips(name, _CHARACTERS)) if sum(map(len, pools)) > MOST_COMPARED else {}
        candidates = chain((slip for pool in pools for slip in typos if slip in pool), *pools)
        return nearest(name, [other for other in dict.fromkeys(islice(candidates, MOST_COMPARED)) if other in self])


class _Spellings:
    """Finds names that differ only in case. Building the index is O(names), so it is built once per request."""

    def __init__(self, kind: str, names: Iterable[str]) -> None:
        self._kind = kind
        self._names: dict[str, list[str]] = {}
        for name in names:
            self._names.setdefault(name.lower(), []).append(name)

    def warning(self, name: str, more: Iterable[str] = ()) -> str | None:
        """Warns if the name also exists in another case. `more` are further existing spellings to consider."""
        other = next((other for other in chain(self._names.get(name.lower(), ()), more) if other != name), None)
        if other is None:
            return None
        return f"the {self._kind} {other} exists too; case matters in names, so {name} is a separate {self._kind}"


def warnings_of_ends(state: State, commands: Sequence[object]) -> dict[int, str]:
    """Returns a warning for each `set_schedule` that will remove an end, by position. Call it before they run."""
    has_end: dict[str, bool] = {}
    found = {}
    for place, one in enumerate(commands):
        if type(one) is SetSchedule or (type(one) is AddInstrument and one.symbol not in state.exchange.instruments):
            old = schedule_of(state, one.symbol) if one.symbol in state.exchange.instruments else None
            if one.end_time is None and has_end.get(one.symbol, old is not None and old.end_time is not None):
                found[place] = f"this removes the end_time of {one.symbol}; to keep an end, repeat it in the schedule"
            has_end[one.symbol] = one.end_time is not None
    return found


class ReportWarnings:
    """The warnings for the commands of one request."""

    def __init__(self, reads: Reads, caller: Caller, commands: Sequence[Submission]) -> None:
        self._reads = reads
        self._caller = caller
        self._commands = commands
        self._of_receivers: dict[str, str | None] = {}
        self._of_ends: dict[int, str] = {}

    def look_at_receivers(self) -> None:
        """Records which receivers of money are unknown accounts, and which schedules will lose their ends.

        Call it before submitting the commands, since receiving money makes an account known.
        """
        accounts = KnownAccounts(self._reads.state, self._caller)
        receivers = dict.fromkeys(name for one in self._commands for name in funded_by(one))
        self._of_receivers = {name: accounts.warning(name) for name in receivers}
        self._of_ends = warnings_of_ends(self._reads.state, self._commands)

    def of_funding(self, command: Command) -> str | None:
        """Returns the warning about unknown accounts to which an accepted command gave money, credit or a debt."""
        return "\n".join(filter(None, map(self._of_receivers.get, funded_by(command)))) or None

    def of(self, reports: Sequence[Report]) -> dict[int, str]:
        """Returns the warnings, keyed by position in `reports`. A pending report has none."""
        state = self._reads.state
        accounts = KnownAccounts(state, self._caller)
        found = {}
        for place, (command, report) in enumerate(zip(self._commands, reports, strict=True)):
            execution, warning = report.execution, None
            if execution is None or report.skipped is not None:
                continue
            if execution.accepted:
                warning = (
                    self._of_accepted(cast("Command", command), accounts) if type(command) in _WITH_WARNINGS else None
                )
                if place in self._of_ends:
                    warning = "\n".join(filter(None, (warning, self._of_ends[place])))
            elif (name := getattr(command, "account", None)) is not None and accounts.is_unseen(name):
                refusal = execution.events[-1]
                if isinstance(refusal, Rejection) and refusal.reason in _OF_EMPTY_ACCOUNTS:
                    warning = accounts.warning(name)
            if not _is_cancel(command):
                if not execution.accepted and isinstance(last := execution.last_event(), Rejection):
                    lines = (warning, warning_of_refusal(state.exchange, last, self._caller.is_for))
                    warning = "\n".join(filter(None, (*lines, warning_of_orders(state.exchange, execution)))) or None
                elif execution.is_about_list:
                    warning = warning or warning_of_orders(state.exchange, execution)
            elif execution.accepted and execution.is_about_list:
                warning = warning_of_cancel(state.exchange, execution)
            if execution.accepted and (type(command) is ReplaceOrder or execution.is_about_list):
                decoded = command.decoded() if isinstance(command, EncodedOrder) else command
                if isinstance(decoded, ReplaceOrder):
                    lines = (warning_of_replace(state.exchange, decoded, execution), warning)
                    warning = "\n".join(filter(None, lines)) or None
            if warning is not None:
                found[place] = warning
        return found

    def _of_accepted(self, command: Command, accounts: KnownAccounts) -> str | None:
        exchange = self._reads.state.exchange
        warnings = [self.of_funding(command), warning_of_dividends(self._reads.state, command)]
        if isinstance(command, CorrectPayment) and command.allow_debt:
            balances = exchange.balances(command.from_account, command.asset)
            in_debt = [(one.account, one.asset) for one in balances if one.free.mantissa < 0]
            warnings.append(warning_of_shortfalls(exchange, in_debt))
        if isinstance(command, SetAccountStatus) and command.status is AccountStatus.BLOCKED:
            warnings.append(warning_of_block(exchange, command.account))
        if isinstance(command, AddAsset):
            warnings.append(self._assets.warning(command.asset))
            warnings.append(warning_of_asset(command.asset, command.decimals))
        if isinstance(command, AddInstrument):
            warnings.append(
                self._instruments.warning(command.symbol, other_spellings(self._reads.state, command.symbol))
            )
        if isinstance(command, SetSchedule):
            warnings.append(warning_of_days(command))
            if has_other_offsets(command, self._reads.log_time_now):
                warnings.append(f"the offsets are not those of {command.time_zone}; enter the schedule without them")
        if isinstance(command, _ABOUT_AN_ACCOUNT) and command.account is not None:
            warnings.append(accounts.warning(command.account))
        if isinstance(command, (AddInstrument, SetFees)):
            warnings.append(self._of_fees(command.symbol, getattr(command, "account", None)))
        return "\n".join(filter(None, warnings)) or None

    @cached_property
    def _assets(self) -> _Spellings:
        return _Spellings("asset", self._reads.state.exchange.assets)

    @cached_property
    def _instruments(self) -> _Spellings:
        return _Spellings("instrument", live_symbols(self._reads.state))

    def _of_fees(self, symbol: str, account: str | None) -> str | None:
        exchange = self._reads.state.exchange
        listing = exchange.books[symbol].listing
        if listing.settlement is None:
            return None
        settlement = listing.settlement
        base, quote = exchange.assets[settlement.base_asset], exchange.assets[settlement.quote_asset]
        fees = settlement.fees_of(account or "")
        return warning_of_fees(listing.instrument, base, quote, fees.maker, fees.taker)


def _is_cancel(command: Submission) -> bool:
    return command.is_cancel if isinstance(command, EncodedOrder) else type(command) is CancelOrder
