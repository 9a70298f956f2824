"""Refuses a symbol or an asset in the place of an account, as in `cancel_all("RAIN")` and `account_value("USD")`."""

from raftbook.errors import InvalidCommandError
from raftbook.queries import State
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.report_warnings import KnownAccounts
from raftbook.serving.service.stamping import admission_refusal
from raftbook.vocabulary.commands import CancelAll
from raftbook.vocabulary.execution import Report
from raftbook.vocabulary.stamp_bytes import REFUSED_AT_ADMISSION


def meant_by(state: State, account: str) -> tuple[str, str] | None:
    """Returns what else has this name, also in capitals, as in ("asset", "USD"). Returns None if nothing has."""
    exchange = state.exchange
    kinds = (("symbol", exchange.instruments), ("asset", exchange.assets), ("question", exchange.catalog.questions))
    return next(((kind, name) for name in (account, account.upper()) for kind, names in kinds if name in names), None)


def checked_cancel(state: State, caller: Caller, command: object, report: Report) -> Report:
    """Returns the report, or a refusal if `cancel_all` has named something else in place of an account.

    The check follows the execution, which has changed nothing in that case. Before it, the account's first orders could
    still be on their way, and a refusal would leave them open.
    """
    if type(command) is not CancelAll or command.symbol is not None:
        return report
    meant = meant_by(state, command.account)
    is_done = report.execution is not None and report.skipped is None and report.execution.accepted
    if meant is None or not is_done or not KnownAccounts(state, caller).is_unseen(command.account):
        return report
    kind, name = meant
    how = f'pass symbol="{name}", or --symbol {name}' if kind == "symbol" else "pass each of its instruments as symbol"
    detail = f"account: there is no account {command.account}, so nothing was canceled; for the {kind} {name}, {how}"
    refused = Report(report.origin, report.sequence, report.execution)
    refused.skipped, refused.refusal = (
        REFUSED_AT_ADMISSION,
        admission_refusal(caller, InvalidCommandError(detail, "account")),
    )
    return refused
