"""Submits one command and prints its report, for all commands that change the book."""

import secrets
import shlex
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import Annotated, Any, Final
lazy import asyncio

import typer

from cli.common import options
from cli.common.access import Access, talk
from cli.common.confirmation import Yes, ask_first
from cli.common.diagnosis import remedy_of, why_no_quorum
from cli.display.errors import ExitCode, WrongUsageError, option_of, tell, tell_warning
from cli.display.order_summary import order_summary
from cli.display.output import OutputFormat, print_result, wants_table
from cli.display.render import report_view
from cli.display.spreadsheet import print_report
from cli.display.tables import Json
from raftbook.errors import OutcomeUnknownError
from raftbook.formats.json import KeptConditions, command_from_fields
from raftbook.formats.json.commands import given_fields
from raftbook.vocabulary.commands import (
    COMMANDS,
    CancelAfter,
    CancelAll,
    CancelOrder,
    Command,
    NewList,
    NewOrder,
    ReplaceOrder,
    Trait,
    ops_with,
)
from raftbook.vocabulary.types import Reason
lazy from cli.common.decimals import NodeDecimals
lazy from raftbook.client import RaftbookClient
lazy from raftbook.client.policy.failures import GIVE_UP, is_cancellation
lazy from raftbook.client.sending.repeats import may_be_repeated

WAIT_S: Final = 10.0
"""How long to wait for a definite answer: twice as long as a command is valid by default."""
ANSWER_S: Final = 1.0
"""The extra time allowed for the node's answer to arrive."""
_ANSWER_LOST: Final = "the first answer was lost, so this report shows the result without any trades; it counts once"


def submits(
    app: typer.Typer,
    usage: str,
    kind: type[Command],
    explanation: str,
    given: Json | None = None,
    consequence_of: Callable[[Json, RaftbookClient], Awaitable[str | None]] | None = None,
    /,
    **help_of: str,
) -> None:
    """Adds a CLI command that submits an exchange command of type `kind`.

    Each field gets an option, except the fields whose values `given` fixes. `usage` is the CLI command's name, followed
    by its positional fields. With `consequence_of`, the CLI command asks for confirmation first.
    """
    name, *arguments = usage.split()
    group = options.fields_of_command(kind, *arguments, without=given or (), **help_of)

    def submit(*, fields: Json, access: Access, output: options.OutputOrCsv = None) -> None:
        submit_and_report(kind, {**fields, **(given or {})}, access=access, output=output)

    def ask_and_submit(*, fields: Json, yes: Yes = False, access: Access, output: options.OutputOrCsv = None) -> None:
        assert consequence_of is not None
        ask_first(partial(consequence_of, fields), access, yes=yes)
        submit(fields=fields, access=access, output=output)

    command = submit if consequence_of is None else ask_and_submit
    command.__doc__ = explanation
    command.__annotations__["fields"] = Annotated[Any, group]
    app.command(name)(options.grouped(command))


def submit_and_report(
    kind: type[Command],
    fields: Json,
    *,
    access: Access,
    output: OutputFormat | None,
    wait_s: float = WAIT_S,
    has_new_id: bool = False,
) -> None:
    """Submits a command with these `fields`, prints its report, and exits with the code for its outcome.

    If `wait_s` is 0, a pending report counts as success. `has_new_id` says that the command's id was generated, not
    chosen by the user. If the fields are invalid, it raises InvalidCommandError and submits nothing.
    """
    decimals, op = NodeDecimals(access), op_of(kind)
    if kind in (CancelAll, CancelAfter) and fields["account"] is None and decimals.own_account is None:
        raise WrongUsageError(f"missing option '--account' (see 'raftbook {op.replace('_', '-')} --help')")
    fields = {**fields, **decimals.decided(fields)}
    if "reference" in fields:
        has_new_id = not fields["reference"]
        fields = {**fields, "reference": fields["reference"] or new_client_order_id()}
    conditions = KeptConditions()
    command = command_from_fields(
        op, given_fields(fields), generate_client_order_id=new_client_order_id, admit=conditions, decimals=decimals
    )
    document = {**conditions.document(command), **decimals.missing_account(op, fields)}
    is_summary = output is None and wants_table(output) and kind in (NewOrder, NewList, CancelOrder, ReplaceOrder)
    view = order_summary if is_summary else report_view

    async def submit(client: RaftbookClient) -> tuple[Json, str | None]:
        report = await _report(client, document, wait_s)
        if has_new_id:
            report = _as_first_try(report)
        print_result(report, output, view, print_report)  # Print first: the next request may fail or hang.
        return report, await _remedy(client, document, report, wait_s)

    report, remedy = talk(access, submit)
    # For an invalid order, show our advice instead of the node's warning, since the advice names the command-line
    # options.
    if remedy is None or report.get("reason") != Reason.INVALID_ORDER.value:
        tell_warning(report)
    if report["status"] == "rejected":
        if remedy is not None:
            tell(remedy)
        raise typer.Exit(ExitCode.FAILED)
    if report["status"] == "pending" and wait_s > 0:
        submission = f"submission {report['origin']} / {report['origin_sequence']}"
        then = f"{remedy or 'check `raftbook cluster status`'}; then {_submit_again(document)}"
        tell(f"the outcome of {submission} is unknown after {wait_s:g} s; {then}")
        raise typer.Exit(ExitCode.OUTCOME_UNKNOWN)
    if report["status"] == "pending" and is_summary:
        tell(f"to learn the outcome, {_submit_again(document)}")


def op_of(kind: type[Command]) -> str:
    return next(op for op, known in COMMANDS.items() if known is kind)


def _as_first_try(report: Json) -> Json:
    """Removes the `duplicate` marks from the report of a command whose id was just generated.

    Nobody else knows that id, so the duplicate can only be the client's own retry after a lost answer.
    """
    if not any(event.get("duplicate") for event in report["events"]):
        return report

    def unmarked(document: Json) -> dict[str, Any]:
        return {name: value for name, value in document.items() if name != "duplicate"}

    warning = "\n".join(filter(None, (report.get("warning"), _ANSWER_LOST)))
    return {**unmarked(report), "events": [*map(unmarked, report["events"])], "warning": warning}


def submit_each(commands: Sequence[Json], access: Access, output: OutputFormat | None) -> None:
    """Submits commands about instruments, and prints each report. Exits with 1 if one was refused."""

    def show(reports: Iterable[Json]) -> None:
        for report in reports:
            print_result(report, output, report_view)
            tell_warning(report)

    async def submit(client: RaftbookClient) -> Sequence[Json]:
        try:
            reports = await client.submit_many(commands, wait_s=WAIT_S)
        except OutcomeUnknownError as error:
            show(filter(None, error.reports))
            raise
        show(reports)
        for command, report in zip(commands, reports, strict=True):
            if (remedy := await _remedy(client, command, report, WAIT_S)) is not None:
                tell(remedy)
        return reports

    if any(report["status"] == "rejected" for report in talk(access, submit)):
        raise typer.Exit(ExitCode.FAILED)


def with_plain_numbers(fields: Json, access: Access) -> dict[str, Any]:
    """Returns `fields` with ambiguous numbers such as `1,500` resolved, and with currency signs checked and removed.

    A node is asked only if a field has such a value.
    """
    return {**fields, **NodeDecimals(access).decided(fields)}


def new_client_order_id() -> str:
    return f"cli-{secrets.token_hex(12)}"


async def _remedy(client: RaftbookClient, command: Json, report: Json, wait_s: float) -> str | None:
    """Returns advice if the command was refused, or the cluster's problem if it is still pending."""
    with suppress(Exception):  # A failure here must not change the exit code.
        if report["status"] == "rejected":
            return await remedy_of(client, command, report)
        if report["status"] == "pending" and wait_s > 0:
            return await why_no_quorum(client)
    return None


async def _report(client: RaftbookClient, command: Json, wait_s: float) -> Json:
    """The report of `command`. It is pending if `wait_s` was too short."""
    try:
        if wait_s == 0:
            (report,) = await client.submit_once([command])
            return report
        submitting = asyncio.create_task(client.submit(command, wait_s=wait_s))
        asyncio.get_running_loop().call_later(wait_s + ANSWER_S, submitting.cancel, GIVE_UP)
        return await submitting
    except asyncio.CancelledError as error:
        if is_cancellation(error):
            raise
        is_late = True
    except OutcomeUnknownError as error:
        if error.reports and error.reports[0] is not None:
            return error.reports[0]
        is_late = isinstance(error.__cause__, asyncio.CancelledError)
    late, broke = f"did not answer within {wait_s:g} s", "broke before the answer"
    cause = f"{client.url} {late}" if is_late else f"the connection to {client.url} {broke}"
    raise OutcomeUnknownError(f"{cause}, so the outcome is unknown; {_submit_again(command)}")


def _submit_again(command: Json) -> str:
    """Returns advice for an unknown outcome. It names the command's id, since that may have been generated."""
    if command["op"] in ops_with(Trait.RUNS_ONCE):
        return "run the same command again; it is executed only once"
    if not may_be_repeated(command):
        return "check what it has changed before you submit it again"
    for name in ("client_order_id", "client_list_id", "reference"):
        if command.get(name) is not None:
            option = option_of(name.replace("list", "order"))
            return f"submit it again with {option} {shlex.quote(str(command[name]))}; it is executed only once"
    return "submit it again; it is executed only once"
