"""`raftbook submit --file`: submits many commands in order, and prints their reports in the same order.

A regular file is read and checked before anything is sent (order_file.py), and so is a table from a pipe. Other pipes
are read line by line, so that a program can wait for the answer to one line before it writes the next. A line that is
not a command gets a rejection in its place.
"""

import asyncio
import contextlib
import os
import signal
import sqlite3
import stat
import sys
import time
from collections import Counter, deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from tempfile import SpooledTemporaryFile
from typing import Final

import msgspec
import typer

from cli.common.access import Access, talk
from cli.common.decimals import NodeDecimals
from cli.common.diagnosis import unknown_symbol
from cli.common.submission import new_client_order_id
from cli.display.errors import ExitCode, WrongUsageError, tell, tell_warning
from cli.display.output import OutputFormat, print_json, progress_bar, wants_table
from cli.display.render import report_line
from cli.display.spreadsheet import report_writer
from cli.display.tables import Json
from cli.extras.files.order_file import (
    FileCommand,
    FileOptions,
    OrderFile,
    lines_of_file,
    lines_of_pipe,
    read_command,
    share_id,
)
from cli.extras.files.payees import check_payees
from cli.extras.files.repeats import refuse_repeats, way_to_new_orders
from raftbook.basics.durable_files import make_folder, write_whole
from raftbook.basics.garbage_collector import rare_looks
from raftbook.basics.line_numbers import lines_named
from raftbook.basics.systems import state_folder
from raftbook.client import RaftbookClient
from raftbook.client.sending.outgoing import LIFETIME_S
from raftbook.client.sending.pipelining import MAY_BE_OWN_COPY, retried
from raftbook.client.sending.repeats import may_be_repeated
from raftbook.client.values.arguments import ID_FIELDS, named_order_ids
from raftbook.errors import InvalidCommandError, OutcomeUnknownError, RaftbookError
from raftbook.extras.files.orders.lines import Line
from raftbook.formats.json import value_of_field
from raftbook.vocabulary.commands import Trait, ops_with
from raftbook.vocabulary.types import Reason

STDIN: Final = "-"
SYMBOLS_NAMED: Final = 3
"""The summary of a run explains at most this many unknown symbols."""
MEMORY_BYTES: Final = 1 << 24
"""Up to this size, the commands of a file wait in memory until they are sent; above it, in a temporary file."""
ROW_VALID_FOR_S: Final = 60
"""A file's commands are valid this long by default, to outlast a short outage. Not for pipes: quotes go stale."""
ACCOUNT_RETRY_S: Final = 60.0
"""How long to retry the lookup of the API key's account when reading a pipe. Orders are retried for just as long."""


def submit_file(file: str, options: FileOptions, *, access: Access, output: OutputFormat | None) -> None:
    """Submits the commands in `file` ("-" is standard input). Exits with 1 on a refusal, or an unexpected repeat.

    If the connection breaks, prints the reports that have arrived, then raises OutcomeUnknownError or another error.
    """
    lost_answers = LostAnswers(default_path())
    reading = commands_of(file, options, access, NodeDecimals(access), lost_answers, ACCOUNT_RETRY_S)
    with rare_looks(), reading as (commands, count):
        bulk = BulkSubmission(commands, _writer(output), lost_answers, is_pipe=count is None)
        try:
            with progress_bar("submitting", count, while_printing=True) as advance:
                talk(access, lambda client: _until_sigterm(bulk.run(client, advance)))
        except OutcomeUnknownError as error:
            for command, report in zip(bulk.under_way, error.reports, strict=False):
                if report is not None and report["status"] != "pending":  # The output stops at the first gap.
                    tell(f"line {command.line} has an answer: {report_line(report)}")
            raise bulk.broken_off(len(error.positions)) from error
        except (KeyboardInterrupt, asyncio.CancelledError) as error:
            if sent := len(bulk.under_way):
                tell(str(bulk.broken_off(sent)))
            elif bulk.counts:
                tell(f"all lines before {bulk.next_line} were answered; to continue, {bulk.how_to_go_on}")
            if isinstance(error, asyncio.CancelledError):
                raise typer.Exit(128 + signal.SIGTERM) from error
            raise
        except RaftbookError:
            if bulk.counts:
                tell(f"all lines before {bulk.next_line} were answered; to continue, {bulk.how_to_go_on}")
            raise
        finally:
            if bulk.counts:
                tell(bulk.summary(is_resumed=options.resume))
            _save(lost_answers)
        if not bulk.counts:
            where = f"from line {options.from_line} on" if options.from_line > 1 else f"in {_name_of(file)}"
            tell(f"nothing was submitted, since there are no orders {where}")
    if bulk.counts["accepted"] < bulk.counts.total() or (bulk.repeated and count is not None and not options.resume):
        raise typer.Exit(ExitCode.FAILED)


async def _until_sigterm(work: Awaitable[None]) -> None:
    """Runs `work`, and cancels it on SIGTERM. A second SIGTERM ends the process, even if the loop is blocked."""
    task, usual = asyncio.ensure_future(work), signal.getsignal(signal.SIGTERM)

    def cancel(*_: object) -> None:
        signal.signal(signal.SIGTERM, usual)
        task.get_loop().call_soon_threadsafe(task.cancel)

    with contextlib.ExitStack() as stack:
        with contextlib.suppress(ValueError):  # Only the main thread can handle signals.
            signal.signal(signal.SIGTERM, cancel)
            stack.callback(signal.signal, signal.SIGTERM, usual)
        await task


@contextlib.contextmanager
def commands_of(
    file: str,
    options: FileOptions,
    access: Access,
    decimals: NodeDecimals,
    lost_answers: LostAnswers,
    retry_s: float = 0,
    *,
    is_dry: bool = False,
) -> Iterator[tuple[AsyncIterator[FileCommand | Json], int | None]]:
    """Opens `file` and yields (its commands, ready to send; their count, or None for a pipe). Dry runs use this too.

    Raises WrongUsageError if the file is refused as a whole.
    """
    name = _name_of(file)

    def checked(lines: Iterable[Line], *, is_pipe: bool = False) -> OrderFile:
        batch, first, skips = options.batch or "", options.from_line, is_pipe and not reader.is_whole
        order_file = OrderFile(name, lines, rows, batch=batch, decimals=decimals, from_line=first, skips_faults=skips)
        if order_file.has_orders and not (options.resume or is_pipe):
            refuse_repeats(name, (_with_account(one, decimals) for one in order_file.commands(first)), access, retry_s)
        refuses_typos = reader.is_table_of_payments and not options.allow_doubtful
        check_payees(name, order_file.payees, access, refuses_typos=refuses_typos)
        return order_file

    with opened(file) as descriptor, SpooledTemporaryFile(MEMORY_BYTES) as rows:
        status = os.fstat(descriptor)
        # An empty file on standard input is treated like a pipe that ends at once.
        if stat.S_ISREG(status.st_mode) and (status.st_size or file != STDIN):
            reader = options.reader(decimals, is_live=False)
            order_file = checked(lines_of_file(name, descriptor, decimals, reader))
            yield _from_file(order_file.commands(options.from_line), decimals), order_file.count
        elif options.batch is None and not options.resume:
            reader = options.reader(decimals, is_live=True)
            arriving = lines_of_pipe(name, descriptor, decimals, reader)
            lines = _held_back(arriving, lambda: is_dry or reader.is_whole, partial(checked, is_pipe=True))
            yield _from_pipe(lines, options.from_line, lost_answers, decimals, retry_s), None
        else:
            option = "--resume" if options.resume else "--batch"
            raise WrongUsageError(
                f"{option} works only with a file; orders from a pipe are always new, so leave it out"
            )


def _name_of(file: str) -> str:
    return "standard input" if file == STDIN else file


class BulkSubmission:
    """Submits commands through the client's pipeline, and writes their reports.

    `commands` also yields the rejections of lines that are not commands. These are written in line order too.
    """

    def __init__(
        self,
        commands: AsyncIterator[FileCommand | Json],
        write: Callable[[Json], None],
        lost_answers: LostAnswers,
        *,
        is_pipe: bool,
    ) -> None:
        self.counts: Counter[str] = Counter()
        self.repeated: list[int] = []
        """The lines whose orders were duplicates of orders entered earlier."""
        self._have_made_ids: set[bool] = set()
        """Whether these orders have generated ids, own ids, or both."""
        self._unknown_symbols: dict[str, str | None] = {}
        """Maps each unknown symbol to a hint for the user, or to None."""
        self._refused_again = 0
        """The number of resent orders for which the exchange repeated its earlier rejection."""
        self._paid_before = 0
        """The number of payments that had counted before, and so moved nothing."""
        self._own_copies = 0
        """The number of orders that this run resent and that came back as duplicates, perhaps of its first try."""
        self._is_pipe = is_pipe
        self._commands = commands
        self._write = write
        self._lost_answers = lost_answers
        self._unanswered: deque[FileCommand | Json] = deque()
        """Unanswered commands, and the rejections to print after them, in line order."""
        self._line = 0
        self._started_at = time.monotonic()

    async def run(self, client: RaftbookClient, advance: Callable[[], None]) -> None:
        async for _, report in client.pipeline(self._documents()):
            self._answer_refused()
            command = self._unanswered.popleft()
            assert isinstance(command, FileCommand), "refused lines before it are answered"
            self._note(command, report)
            self._answer(report)
            advance()
        self._answer_refused()
        for symbol in list(self._unknown_symbols)[:SYMBOLS_NAMED]:
            self._unknown_symbols[symbol] = await unknown_symbol(client, symbol)

    @property
    def under_way(self) -> list[FileCommand]:
        return [command for command in self._unanswered if isinstance(command, FileCommand)]

    @property
    def next_line(self) -> int:
        return self.under_way[0].line if self.under_way else self._line + 1

    @property
    def how_to_go_on(self) -> str:
        return f"run the same command with {'--resume ' * (not self._is_pipe)}--from-line {self.next_line}"

    def summary(self, *, is_resumed: bool) -> str:
        total = self.counts.total()
        elapsed_s = time.monotonic() - self._started_at
        counts = self.counts - Counter(accepted=self._paid_before) + Counter(duplicate=self._paid_before)
        outcomes = ", ".join(f"{count:,} {status}" for status, count in sorted(counts.items()))
        noun = "command" if total == 1 else "commands"
        summary = f"{total:,} {noun} in {elapsed_s:.1f} s ({total / elapsed_s:,.0f}/s): {outcomes}"
        if self.repeated:
            summary += f"; {lines_named(self.repeated)}: such an order was entered before, and was NOT entered again"
            if not is_resumed:
                summary += f"; for new orders, put only these into a file, and {way_to_new_orders(self._have_made_ids)}"
        if self._own_copies:
            summary += f"; {self._own_copies:,} had to be sent again, and count once; their reports lack trades"
        if self._refused_again:
            summary += (
                f"; {self._refused_again:,} got the refusal of an earlier try, which holds until the time limit of "
                f"the latest try (by default {ROW_VALID_FOR_S} s for a file); wait that long, or give them new ids"
            )
        return "; ".join([summary, *filter(None, self._unknown_symbols.values())])

    def broken_off(self, sent: int) -> OutcomeUnknownError:
        """Records the first `sent` unanswered commands as lost. Returns an error that tells the user how to resume."""
        lost = self.under_way[:sent]
        for command in lost:
            if command.order_key is not None:
                self._lost_answers.lose(command.order_key, command.client_id)
        sentence = f"{len(lost):,} command{'s were' if len(lost) != 1 else ' was'} sent and not answered"
        sentence += f"; up to line {lost[-1].line}, commands can still run"
        if any(map(_has_time_limit, lost)):
            sentence += " until their own time limits, or else"
        sentence += f" for up to {LIFETIME_S if self._is_pipe else ROW_VALID_FOR_S:g} s"
        doubtful = [command for command in lost if not may_be_repeated(command.document)]
        if doubtful and all(command.document["op"] in ops_with(Trait.RUNS_ONCE) for command in doubtful):
            sentence += "; each of them happens only once, even if it is sent again"
        elif doubtful:
            first = doubtful[0]
            sentence += (
                f"; {len(doubtful):,} of them could be executed twice if sent again, the first on line {first.line} "
                f"({first.document['op']}), so wait that long, and check `raftbook orders` first"
            )
        sentence += f"; when `raftbook cluster status` shows a leader, {self.how_to_go_on}"
        if not doubtful:
            sentence += "; each order is entered only once"
        names = named_order_ids(command.document for command in lost)
        return OutcomeUnknownError(sentence, client_order_ids=names)

    async def _documents(self) -> AsyncIterator[Json]:
        async for command in self._commands:
            self._unanswered.append(command)
            if isinstance(command, FileCommand):
                self._line = command.line
                keeps_limit = self._is_pipe or _has_time_limit(command)
                yield command.document if keeps_limit else {**command.document, "valid_for_s": ROW_VALID_FOR_S}
            else:
                self._line = command["line"]
                if len(self._unanswered) == 1:
                    self._answer_refused()  # No report is outstanding, so write the rejection now.

    def _answer_refused(self) -> None:
        """Writes the rejections of unreadable lines at the front of the queue. All earlier lines have their reports."""
        while self._unanswered and not isinstance(entry := self._unanswered[0], FileCommand):
            self._unanswered.popleft()
            self._answer(entry)

    def _note(self, command: FileCommand, report: Json) -> None:
        if "warning" in report and _may_be_own_copy(report):
            self._own_copies += 1
        elif report["status"] == "rejected" and is_repeat(command, report):
            self._refused_again += 1
        elif is_repeat(command, report):
            self.repeated.append(command.line)
            self._have_made_ids.add(command.has_made_ids and not self._is_pipe)
        elif report["status"] == "accepted" and report.get("duplicate") and "reference" in command.document:
            self._paid_before += 1
        if command.order_key is not None:
            self._lost_answers.answer(command.client_id)
        if command.document["op"] in ("new_list", "replace") and report["status"] == "accepted":
            tell_warning(report, command.line)  # Print it now: the summary and the exit code omit it.
        if report.get("reason") == Reason.UNKNOWN_SYMBOL.value:
            self._unknown_symbols.setdefault(str(value_of_field(command.document.get("symbol"))))

    def _answer(self, report: Json) -> None:
        self.counts[report["status"]] += 1
        self._write(report)


def _may_be_own_copy(report: Json) -> bool:
    return bool(report["warning"] == MAY_BE_OWN_COPY)


def _has_time_limit(command: FileCommand) -> bool:
    get = command.document.get
    return value_of_field(get("valid_for_s")) is not None or value_of_field(get("not_after")) is not None


def is_repeat(command: FileCommand, report: Json) -> bool:
    """Whether the command is an order or a list that had been entered before."""
    return command.document["op"] in ID_FIELDS and any(event.get("duplicate") for event in report["events"])


def _with_account(command: FileCommand, decimals: NodeDecimals) -> FileCommand:
    """Fills in a missing account. Call it after the command has its id, so that the id does not depend on the key."""
    document = command.document
    document.update(decimals.missing_account(document["op"], document, is_empty=command.has_empty_account))
    return command


async def _from_file(commands: Iterator[FileCommand], decimals: NodeDecimals) -> AsyncIterator[FileCommand | Json]:
    for command in commands:
        yield _with_account(command, decimals)


async def _from_pipe(
    lines: AsyncIterator[Line], from_line: int, lost_answers: LostAnswers, decimals: NodeDecimals, retry_s: float = 0
) -> AsyncIterator[FileCommand | Json]:
    """Yields the command of each line from a pipe or terminal as it arrives, or a rejection if it is unreadable."""

    async def with_account(command: FileCommand) -> FileCommand:
        return _with_account(command, decimals)

    ids: dict[int, str] = {}
    async for line in lines:
        if line.number < from_line:
            continue
        try:
            command = read_command(line, decimals)
            if command.order_key is not None:
                command.document[command.id_field] = lost_answers.take(command.order_key) or new_client_order_id()
            share_id(command, line.order_line, ids)
        except InvalidCommandError as error:
            yield refusal(line.number, error)
            continue
        yield await retried(partial(with_account, command), retry_s)


async def _held_back(
    lines: AsyncIterator[Line], may_wait: Callable[[], bool], check: Callable[[list[Line]], object]
) -> AsyncIterator[Line]:
    """Holds the lines of a pipe back until its end, and checks them, unless somebody waits for each."""
    held = []
    async for line in lines:
        if may_wait():
            held.append(line)
        else:
            yield line
    await asyncio.to_thread(check, held)
    for line in held:
        yield line


def refusal(line: int, error: InvalidCommandError) -> Json:
    """Returns a rejection for a line that is not a command, in the format of a node's report."""
    return {
        "status": "rejected",
        "reason": error.code,
        "detail": str(error),
        "field": error.field,
        "line": line,
        **dict.fromkeys(("origin", "origin_sequence", "log_index", "order")),
        "events": [],
    }


@contextlib.contextmanager
def opened(file: str) -> Iterator[int]:
    if file == STDIN:
        yield sys.stdin.fileno()
        return
    try:
        stream = Path(file).open("rb")  # noqa: SIM115 (closed below; errors of its reader are not about the file)
    except OSError as error:
        raise WrongUsageError(
            f"cannot read {file} ({error.strerror}); give a file of orders, or - for standard input"
        ) from error
    with stream:
        yield stream.fileno()


def _save(lost_answers: LostAnswers) -> None:
    try:
        lost_answers.save()
    except OSError as error:
        tell(
            f"cannot save the ids of unanswered orders in {error.filename} ({error.strerror}); check `raftbook orders` "
            "before you send any of these lines through a pipe again"
        )


def _writer(output: OutputFormat | None) -> Callable[[Json], None]:
    if output is OutputFormat.CSV:
        return report_writer()
    if wants_table(output):
        return lambda report: print(report_line(report), flush=True)
    return print_json


KEPT_S: Final = 12 * 3600
"""How long an unanswered order is remembered. By the next trading day, an equal order counts as a new order."""
LOCK_WAIT_S: Final = 30.0


class LostOrder(msgspec.Struct):
    """An unanswered order. `key` is a hash of the order's fields. `lost_at` is in Unix seconds."""

    key: int
    lost_at: float


def default_path() -> Path:
    return state_folder() / "lost-answers.json"


class LostAnswers:
    """Remembers orders whose answers were lost, in the file `path`. `save` writes changes back.

    Lines from a pipe are new orders each time, even if they are equal. There is one exception: an order without a
    `client_order_id` whose answer was lost. If its line comes again within KEPT_S, it gets its first id again, and the
    exchange executes it once.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._known = _read(path)
        self._waiting: dict[int, deque[str]] = {}
        for client_order_id, order in self._known.items():
            self._waiting.setdefault(order.key, deque()).append(client_order_id)
        self._changes: dict[str, LostOrder | None] = {}
        """Unsaved changes: maps a client order id to its lost order, or to None once the order is answered."""

    def take(self, key: int) -> str | None:
        """Returns the client order id of an unanswered order with this key, or None. Returns each id only once."""
        waiting = self._waiting.get(key)
        return waiting.popleft() if waiting else None

    def lose(self, key: int, client_order_id: str) -> None:
        self._changes[client_order_id] = LostOrder(key, time.time())

    def answer(self, client_order_id: str) -> None:
        if client_order_id in self._known:
            self._changes[client_order_id] = None

    def save(self) -> None:
        """Updates the file, and keeps what another process has added meanwhile. Raises OSError."""
        if not self._changes:
            return
        make_folder(self._path.parent, mode=0o700)
        with _locked(self._path.with_suffix(".lock")):
            changed = (_read(self._path) | self._changes).items()
            orders = {name: order for name, order in changed if order is not None}
            write_whole(self._path, msgspec.json.encode(orders))
            if not orders:
                self._path.unlink()


@contextlib.contextmanager
def _locked(path: Path) -> Iterator[None]:
    """Holds an exclusive file lock. It uses SQLite, whose locks work on every operating system. Raises OSError."""
    try:
        with contextlib.closing(sqlite3.connect(path, timeout=LOCK_WAIT_S)) as lock:
            lock.execute("BEGIN EXCLUSIVE")
            yield
    except sqlite3.Error as error:
        raise OSError(None, str(error), str(path)) from error


def _read(path: Path) -> dict[str, LostOrder]:
    """Returns the saved orders younger than KEPT_S, by client order id. Empty if the file cannot be read."""
    try:
        orders = msgspec.json.decode(path.read_bytes(), type=dict[str, LostOrder])
    except OSError, msgspec.DecodeError:
        return {}
    oldest = time.time() - KEPT_S
    return {name: order for name, order in orders.items() if order.lost_at >= oldest}
