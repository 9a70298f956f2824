"""`raftbook submit --file --dry-run`: estimates the result of each line.

Corrections and dividends depend on all accounts and on past trades. A file that contains such a command, or that edits
or settles a prediction-market question, is therefore sent to a node, which runs it on a copy of its state.
Any other file runs here, except for payments whose references are used: a node says what those would get.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Mapping, Sequence
from itertools import batched
from typing import Any, Final

import msgspec
import typer

from cli.common.access import Access, talk
from cli.common.decimals import NodeDecimals
from cli.common.dry_run import CAVEAT, OF_THE_LOG, DryRun, dry_run_of, in_words
from cli.common.obstacles import check_cluster
from cli.display.errors import ExitCode, WrongUsageError, tell
from cli.display.output import OutputFormat, print_json, wants_table
from cli.extras.files.bulk_submission import LostAnswers, commands_of, default_path, is_repeat, refusal
from cli.extras.files.order_file import FileCommand, FileOptions, UnreadableLinesError
from raftbook.basics.line_numbers import lines_named
from raftbook.client import RaftbookClient
from raftbook.client.connection import connection_of
from raftbook.client.values.tables import documents_of
from raftbook.engine.corrections.adjustments import Adjustment
from raftbook.errors import InvalidCommandError, ProblemError
from raftbook.formats.json import (
    Conditions,
    Json,
    KeptConditions,
    command_from_json,
)
from raftbook.vocabulary.commands import OF_MONEY, OF_TRADERS, Command, EditQuestion, SettleQuestion

_REPEATED: Final = "had been entered before and would not be entered again"
_PAID: Final = "had been done before and would not count again"
_PER_LOOKUP: Final = 1_000
_Entry = FileCommand | Mapping[str, Any]


def dry_run_file(file: str, options: FileOptions, *, access: Access, output: OutputFormat | None) -> None:
    """Reads all of `file`, and prints the estimated result of each line. Later commands see earlier ones' effects."""
    decimals = NodeDecimals(access)
    try:
        with commands_of(file, options, access, decimals, LostAnswers(default_path()), is_dry=True) as (
            arriving,
            count,
        ):
            entries = asyncio.run(_all_of(arriving))
    except UnreadableLinesError as error:
        for line, fault in error.faults:
            _print_line({"dry_run": True, **refusal(line, fault)}, output)
        raise WrongUsageError(f"the whole file would be refused: {error}") from error
    lines = [entry for entry in entries if isinstance(entry, FileCommand)]
    read = [_command_of(line, decimals) for line in lines]
    if any(isinstance(command, Adjustment | EditQuestion | SettleQuestion) for command, _ in read):
        tried = iter(talk(access, lambda client: _tried_by_node(lines, client)))
        caveat = "a node has tried the file on a copy of its state"
    else:
        dry_run = talk(access, lambda client: dry_run_of([command for command, _ in read], client, access))
        payments = {at: lines[at].document for at, (one, _) in enumerate(read) if isinstance(one, OF_MONEY)}
        repeats = talk(access, lambda client: _repeats(payments, client)) if payments else {}
        tried = (repeats.get(at) or _tried_here(dry_run, lines[at].line, *one) for at, one in enumerate(read))
        has_orders = any(isinstance(command, OF_TRADERS) for command, _ in read)
        missed = CAVEAT if has_orders else "without commands that arrive first"
        caveat = f"this is an estimate at log index {dry_run.log_index}, {missed}"
    counts: Counter[str] = Counter()
    warned: dict[str, list[int]] = {}
    outcome: Mapping[str, Any]
    for entry in entries:
        if isinstance(entry, FileCommand):
            outcome = {**next(tried), "line": entry.line}
            counts[_kind_of(entry, outcome)] += 1
        else:
            outcome = entry
            counts["would be rejected"] += 1
        _print_line({"dry_run": True, **outcome}, output)
        for warning in outcome.get("warning", "").splitlines():
            warned.setdefault(warning, []).append(outcome["line"])
    for warning, numbers in warned.items():
        tell(f"warning: {lines_named(numbers)}: {warning}")
    outcomes = ", ".join(f"{count:,} {words}" for words, count in sorted(counts.items())) or "no commands"
    tell(f"{outcomes}; nothing was submitted; {caveat}")
    if counts["would be rejected"] or (counts[_REPEATED] and count is not None and not options.resume):
        raise typer.Exit(ExitCode.FAILED)


def _kind_of(entry: FileCommand, outcome: Mapping[str, Any]) -> str:
    if is_repeat(entry, outcome):
        return _REPEATED
    is_paid = outcome["status"] == "accepted" and "reference" in entry.document
    return _PAID if is_paid and outcome["events"][0].get("duplicate") else f"would be {outcome['status']}"


def _tried_here(dry_run: DryRun, line: int, command: Command, conditions: Conditions) -> Mapping[str, Any]:
    try:
        return dry_run.try_out(dry_run.admit(command, conditions))
    except InvalidCommandError as error:
        return refusal(line, error)


async def _tried_by_node(lines: Sequence[FileCommand], client: RaftbookClient) -> list[Mapping[str, Any]]:
    await check_cluster(client)
    return [_certain(one, client.log_index) for one in await client.dry_run_many(line.document for line in lines)]


async def _repeats(payments: Mapping[int, Json], client: RaftbookClient) -> dict[int, Mapping[str, Any]]:
    """Returns the reports of the payments whose references are used, under the same keys."""
    found = {}
    try:
        for places in batched(payments, _PER_LOOKUP, strict=False):
            body = msgspec.json.encode([payments[place] for place in places])
            for one in documents_of(await connection_of(client).rehearse("/v1/repeats", body)):
                found[places[one["position"]]] = _certain(one["report"], client.log_index)
    except ProblemError as problem:
        if problem.code != "forbidden":  # Such a key may send no payment, and each line says so.
            tell(f"warning: a payment that ran before may show as new, since no node has looked it up: {problem}")
    return found


def _certain(report: Mapping[str, Any], log_index: int) -> Mapping[str, Any]:
    events = [{name: value for name, value in event.items() if name not in OF_THE_LOG} for event in report["events"]]
    return {**report, "log_index": log_index, "events": events}


async def _all_of(entries: AsyncIterator[_Entry]) -> list[_Entry]:
    return [entry async for entry in entries]


def _command_of(entry: FileCommand, decimals: NodeDecimals) -> tuple[Command, Conditions]:
    kept = KeptConditions()
    return command_from_json(msgspec.json.encode(entry.document), admit=kept, decimals=decimals), kept.conditions


def _print_line(outcome: Mapping[str, Any], output: OutputFormat | None) -> None:
    if wants_table(output):
        print(f"line {outcome['line']} {in_words(outcome)}")
    else:
        print_json(outcome)
