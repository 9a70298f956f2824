# Compiled with mypyc.
"""Binary order entry on one connection (raftbook/formats/binary).

The `CommandRequest.label` of a binary command is its integer request id.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, final

from raftbook.errors import InvalidCommandError, RaftbookError
from raftbook.formats.binary import ERROR, INSTRUMENT, PENDING, SKIPPED
from raftbook.formats.binary.answers import AnswerWriter
from raftbook.formats.binary.requests import read_requests
from raftbook.formats.json import command_to_json
from raftbook.formats.json.admission import mistake_in
from raftbook.formats.json.decimals import Decimals
from raftbook.formats.json.views import omitted_to_json
from raftbook.serving.api.stream.answers import is_doubtful
from raftbook.serving.server.formats.frames import binary_frame
from raftbook.serving.server.formats.problems import problem_json, unexpected
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.disclosure import ReportWriter
from raftbook.serving.service.exchange_service import CommandChannel
from raftbook.serving.service.feeds.outlet import Outlet
from raftbook.serving.service.request import SUBMISSION_WAIT_S, CommandRequest
from raftbook.serving.service.stamping import admission_refusal, final_problem
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.commands import OF_TRADERS, TABLE, Command, Malformed, NewList
from raftbook.vocabulary.execution import Execution, Report
from raftbook.vocabulary.fields import alternatives
from raftbook.vocabulary.readers.encoded_orders import EncodedOrder, read_submission
from raftbook.vocabulary.records import Instrument

MAX_INVALID: Final = 16
"""A message with more invalid commands than this is refused as a whole.

Each error is much longer than its command, so separate errors would make the answer too large.
"""
_OPERATIONS: Final = alternatives([row.op for row in TABLE if row.kind in OF_TRADERS])


@final
class BinaryOrderEntry:
    """Decodes binary commands and encodes their answers. It does not store the channel, which would form a cycle."""

    def __init__(self, outlet: Outlet, decimals: Callable[[], Decimals]) -> None:
        """`decimals` returns the lookup of decimal places, limited to what the caller may know."""
        self._decimals = decimals
        self._outlet = outlet
        self._answers = AnswerWriter()
        self._told_symbols: set[str] = set()
        self._listed_count = 0
        """How many instruments existed when the client was last sent the live ones. A change triggers an update."""
        self._told_index = 0
        """The log index of the last entry for which the client was sent the instruments that the entry affected."""

    def take(self, message: bytes, channel: CommandChannel) -> bool:
        """Submits the message's valid commands, and refuses the rest. Returns whether any command was valid."""
        try:
            requests, invalid = _read(message, self._decimals, channel.caller)
        except InvalidCommandError as error:
            self._refuse(None, error)
            self._flush()
            return False
        for request_id, fault in invalid:
            self._refuse(request_id, fault)
        if invalid:
            self._flush()
        channel.enter(requests)
        return len(requests) > 0

    def answer(self, requests: Sequence[CommandRequest], channel: CommandChannel) -> list[CommandRequest]:
        """Answers the requests that arrived in binary, and returns the others."""
        own: list[CommandRequest] = []
        others: list[CommandRequest] = []
        doubtful: list[CommandRequest] = []
        for request in requests:
            if isinstance(request.label, int):
                own.append(request)
                if is_doubtful(request):
                    doubtful.append(request)
            else:
                others.append(request)
        writer = channel.writer()
        listed_count = len(writer.instruments)
        warnings: Mapping[CommandRequest, str] = channel.warnings(doubtful) if doubtful else {}
        for request in own:
            try:
                self._answer(request, writer, listed_count, warnings.get(request) if warnings else None)
            except Exception as error:  # noqa: BLE001 (logged by `unexpected`)
                self._refuse(request.label, unexpected(error))
        self._flush()
        return others

    def _answer(self, request: CommandRequest, writer: ReportWriter, listed_count: int, warning: str | None) -> None:
        request_id, report = request.label, request.report
        assert isinstance(request_id, int)
        if not isinstance(report, Report):
            assert request.problem is not None, "an answer is a report or a problem"
            self._refuse(request_id, request.problem)
        elif report.execution is None:
            self._answers.other(PENDING, request_id, report.origin, report.sequence)
        elif report.refusal is not None:
            self._refuse(request_id, final_problem(report.refusal))
        elif report.skipped is not None:
            place = report.origin, report.sequence, report.execution.log_index
            self._answers.other(SKIPPED, request_id, *place, report.skipped)
        else:
            if listed_count != self._listed_count:
                self._listed_count = listed_count
                self._tell(writer.live_symbols, writer.instruments)
            if len(self._told_symbols) < listed_count:
                self._tell(self._symbols_in(report.execution), writer.instruments)
            omitted = None if report.whole is None else omitted_to_json(report.whole)
            self._answers.report(request_id, writer.shown(report.execution), warning, omitted)

    def _symbols_in(self, execution: Execution) -> list[str]:
        """Returns the symbols whose instrument data the client may need in order to decode this report.

        The books that the log entry changed are not enough: the report of a duplicate command changes no book.
        """
        result = execution.result
        symbols: list[str] = []
        if result is not None and result.log_index != self._told_index:
            self._told_index = result.log_index
            symbols += [touched.symbol for touched in result.touched]
        if result is None or execution.is_about_list or (execution.order_at == NONE and not execution.accepted):
            named: list[object] = [execution.order, *(execution.orders or ()), *execution.events]
            symbols += [getattr(one, "symbol", None) or "" for one in named]
        elif execution.order_at != NONE:
            symbols.append(execution.order_symbol())
        return symbols

    def _tell(self, symbols: Iterable[str], instruments: Mapping[str, Instrument]) -> None:
        """Sends the client each instrument's units and floor price, once. It needs them to decode events.

        Events give prices and quantities in these units, and prices relative to the floor. Neither ever changes.
        """
        for symbol in symbols:
            if symbol not in self._told_symbols and (one := instruments.get(symbol)) is not None:
                self._told_symbols.add(symbol)
                units = (one.price_decimals, one.quantity_decimals, one.tick_size, one.lot_size)
                self._answers.other(INSTRUMENT, symbol, *units, *([one.floor] if one.is_contract else []))

    def _refuse(self, request_id: object, error: RaftbookError) -> None:
        self._answers.other(ERROR, request_id, problem_json(error))

    def _flush(self) -> None:
        for message in self._answers.take():
            self._outlet.queue_answer(binary_frame(message))
        self._outlet.flush()


def _read(
    message: bytes, decimals: Callable[[], Decimals], caller: Caller
) -> tuple[list[CommandRequest], list[tuple[object, RaftbookError]]]:
    """Returns the valid commands, and the id and error of each invalid one.

    Raises InvalidCommandError if the whole message is refused.
    """
    requests: list[CommandRequest] = []
    invalid: list[tuple[object, RaftbookError]] = []
    for raw in read_requests(message):
        command: Any = read_submission(raw.command)
        fault = None if isinstance(command, EncodedOrder) else _fault_of(command, decimals)
        if fault is not None and raw.stamp is not None and caller.may_submit:
            command, fault = admission_refusal(caller, fault), None
        if fault is None:
            wait_ms: int = raw.wait_ms
            wait_s = SUBMISSION_WAIT_S if wait_ms == NONE else wait_ms / 1000
            requests.append(CommandRequest(command, wait_s, raw.request_id, raw.stamp))
        elif len(invalid) < MAX_INVALID:
            invalid.append((raw.request_id, fault))
        else:
            raise InvalidCommandError(
                f"no command of this binary message was taken, because more than {MAX_INVALID} are not valid; the "
                f"first has the id {invalid[0][0]}: {invalid[0][1]}"
            )
    return requests, invalid


def _fault_of(command: Command, decimals: Callable[[], Decimals]) -> InvalidCommandError | None:
    if isinstance(command, Malformed):
        return InvalidCommandError(f"the bytes are not a command ({command.detail}); correct them and send them again")
    if not isinstance(command, OF_TRADERS):
        return InvalidCommandError(
            f"a binary command must be {_OPERATIONS}; send other commands as JSON in a text frame"
        )
    orders: Sequence[object] = command.orders if isinstance(command, NewList) else [command]
    for order in orders:
        for field in ("price", "stop_price"):
            price = getattr(order, field, None)
            if (
                price is not None
                and price.mantissa <= 0
                and not decimals().may_be_for_contract(command_to_json(command))
            ):
                return InvalidCommandError(f"{field} must be above zero; only the prices of a contract can be lower")
    return mistake_in(command)
