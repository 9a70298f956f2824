# Compiled with mypyc.
"""Serializes reports, without the private data of other accounts.

A report has everything that its command caused: also trades with orders of others, and the new states of those orders.
A caller with a key for some accounts gets the events of these accounts, and what is public.
"""

from collections.abc import Collection, Mapping
from typing import Final, final

from librt.strings import BytesWriter
from msgspec import Raw

from raftbook.formats.json import Json, dumps, event_to_json, report_to_json
from raftbook.formats.json.report_text import write_report
from raftbook.formats.json.views import omitted_to_json, refused_report, skipped_report
from raftbook.records.feed.accounts import accounts_of, is_public, without_others
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.stamping import final_problem
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.commands import TransferList
from raftbook.vocabulary.events import Event, Rejection
from raftbook.vocabulary.execution import Execution, Report
from raftbook.vocabulary.records import Instrument

MANY_EVENTS: Final = 100
"""A report with more events than this is encoded piece by piece, so that it does not block the event loop."""
_Raw: Final = Raw


@final
class ReportWriter:
    """Writes reports as one caller may see them.

    Pass only reports of the caller's own commands (`is_own`). A report that is already JSON is not filtered.
    """

    def __init__(
        self, instruments: Mapping[str, Instrument], caller: Caller, live_symbols: Collection[str] = ()
    ) -> None:
        self.instruments = instruments
        self.live_symbols = live_symbols
        self._caller = caller
        self._sees_all = caller.sees_all
        self._out = BytesWriter()

    def shown(self, execution: Execution) -> Execution:
        """The execution without what the caller may not see."""
        # Nothing needs hiding if a command about an order has only one event: that event is about this order.
        if self._sees_all or (execution.event_count == 1 and execution.order_at != NONE):
            return execution
        is_own = self._caller.is_for
        events = [without_others(event, is_own) for event in _visible(execution, self._caller)]
        return execution.replaced(events=tuple(events))

    def write(self, out: BytesWriter, report: Report | Json) -> None:
        """Appends the report to `out` as JSON text."""
        if not isinstance(report, Report) or report.execution is None or report.skipped is not None:
            out.write(dumps(self.json(report)))
            return
        write_report(out, self.shown(report.execution), self.instruments)
        if report.whole is not None:
            out.truncate(len(out) - 1)  # Remove the closing brace, to add a field.
            out.write(b',"omitted":%b}' % dumps(omitted_to_json(report.whole)))

    def json(self, report: Report | Json) -> Json:
        if not isinstance(report, Report):
            return report
        if report.execution is None:
            return report_to_json(report.origin, report.sequence, None, self.instruments)
        if report.refusal is not None:
            return {**refused_report(final_problem(report.refusal)), "field": report.refusal.field}
        if report.skipped is not None:
            return skipped_report(report.origin, report.sequence, report.execution.log_index, report.skipped)
        return self._json(report, self.shown(report.execution))

    def _json(self, report: Report, execution: Execution) -> Json:
        json = report_to_json(execution.origin, execution.sequence, execution, self.instruments)
        if report.whole is not None:
            json["omitted"] = omitted_to_json(report.whole)
        return json

    def document(self, report: Report | Json) -> Json | Raw:
        """Returns the report for an HTTP answer. The events of a long report are `Items`, which are encoded later."""
        if not isinstance(report, Report):
            return report
        execution = report.execution
        if execution is None or execution.event_count <= MANY_EVENTS:
            self._out.truncate(0)
            self.write(self._out, report)
            return _Raw(self._out.getvalue())
        # Build the report's other fields from a copy without events, since the events are encoded later. This is safe:
        # only a report with exactly one event (a refusal, or a duplicate) derives fields from it.
        json = self._json(report, execution.replaced(events=()))
        if self._sees_all:
            events = execution.each_event()
            json["events"] = Items(range(execution.event_count), lambda _: self._event_json(next(events)))
        else:
            json["events"] = Items(_visible(execution, self._caller), self._event_json)
        return json

    def _event_json(self, event: Event) -> Json:
        return event_to_json(without_others(event, self._caller.is_for), self.instruments)


def may_read(report: Report, caller: Caller) -> bool:
    """Whether the caller may fetch a report. Anyone may fetch a pending or skipped report, since it reveals nothing."""
    if report.refusal is not None:
        return caller.sees_all or report.refusal.key_id == caller.key_id
    return report.execution is None or report.skipped is not None or is_own(report.execution, caller)


def is_own(execution: Execution, caller: Caller) -> bool:
    """Whether one of the caller's accounts submitted the command. Always true if the caller may see all accounts."""
    if caller.sees_all:
        return True
    if execution.order is not None:
        return caller.is_for(execution.order.account)
    if execution.orders:
        return caller.is_for(execution.orders[0].account)
    last = execution.last_event()
    if isinstance(last, Rejection) and isinstance(last.command, TransferList):
        # The refusal repeats all legs, and may say how much a payer has.
        return all(map(caller.is_for, [last.command.account, *[leg.account for leg in last.command.legs]]))
    return last is not None and not is_public(last) and _concerns(last, caller)


def _concerns(event: Event, caller: Caller) -> bool:
    return any(caller.is_for(account) for account in accounts_of(event))


def _visible(execution: Execution, caller: Caller) -> tuple[Event, ...]:
    if caller.sees_all:
        return execution.events
    return tuple(event for event in execution.events if is_public(event) or _concerns(event, caller))
