"""The endpoints that say what became of payments. They ask the exchange first, and then the history."""

from contextlib import suppress
from typing import Final

from msgspec import Raw
from starlette.requests import Request

from raftbook.errors import InvalidCommandError, ProblemError
from raftbook.formats.json import Json, documents, record_to_json
from raftbook.formats.json.report_text import event_text
from raftbook.queries.references import answer_to
from raftbook.queries.rehearsal import rehearse, repeats_among
from raftbook.records.history.items import decode_hold
from raftbook.records.history.lookups import Find, Page
from raftbook.serving.api.http import problem_codes
from raftbook.serving.api.http.endpoint import MANY, Copy, Endpoint, Handlers, HttpAnswer, read_endpoint
from raftbook.serving.api.http.history import FROM_TIME, OF_ACCOUNT, OWNER, REFERENCE, of_payment
from raftbook.serving.api.reading.body import command_reader, read_array
from raftbook.serving.api.reading.query import READ_PARAMETERS, Query, settle_read
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.http_callers import caller_of
from raftbook.vocabulary.codes import HOLD_CHANGED, TRANSFERRED
from raftbook.vocabulary.event_bytes import kind_of, of_kind
from raftbook.vocabulary.types import Role

_MOST_ROWS: Final = 10_000
_COST_OF_REPEAT: Final = 10
"""Rehearsing a payment or a leg takes as long as reading this many orders."""
_PER_REQUEST: Final = 10
"""Looking up this many payments counts as one request in the rate limits."""
_REFERENCE: Final = REFERENCE._replace(description="The reference of the payment.", required=True)
_SENT: Final = FROM_TIME._replace(
    description="A time before the first try. The history must be complete only from then."
)


class PaymentHandlers(Handlers):
    @read_endpoint("/v1/payment", documents.Payment, query=(OF_ACCOUNT, _REFERENCE, OWNER, _SENT), tag="History")
    async def get_payment(self, request: Request, query: Query) -> HttpAnswer:
        """What became of a payment or a hold, by its reference.

        With another `owner`, it has only the transfers that involve `account`, and a hold only if that pays `account`.
        A refusal needs a key for the owner, and its `detail` a key for all accounts.
        """
        caller = caller_of(request.scope)
        conditions = of_payment(query, caller)
        (owner,), reference, readable = conditions["accounts"], conditions["reference"], conditions["readable"]
        log_index, is_owner = await settle_read(self._service, query), caller.is_for(owner)
        payment: Json = {"owner": owner, "reference": reference, "status": "not_found", "transfers": []}
        known = answer_to(self._reads.state, owner, reference)
        if known is not None and known.reason is not None and is_owner:
            payment |= {"status": "refused", "reason": known.reason.value, "refused_at": known.time}
            detail = {"detail": known.detail} if caller.sees_all and known.detail is not None else {}
            return HttpAnswer(payment | detail, log_index)

        since, until, is_known, hold = await self._service.whereabouts_of(owner, reference, query["wait_s"])
        question = Find("payment", _MOST_ROWS, from_time=since, to_time=until, newest_first=True, **conditions)
        page = await self._reads.history.ask(question, Page, timeout_s=query["wait_s"])
        items = [found.item for found in page.answers]
        if items and kind_of(items[0]) == HOLD_CHANGED and (hold is None or hold.ended_at is None):
            ended = decode_hold(items[0]).hold  # It may have ended meanwhile, or be an older one with this reference.
            hold = ended if hold is None or ended.created_at == hold.created_at else hold
        transfers = [*of_kind(items, TRANSFERRED)]
        asks_as_owner = caller.accounts_for(query["account"]) == (owner,)
        if hold is not None and (asks_as_owner or hold.to_account in readable):
            payment |= {"status": hold.status.label, "hold": record_to_json(hold)}
        elif transfers or (asks_as_owner and (items or is_known)):
            payment["status"] = "accepted"
        payment["transfers"] = Items(transfers, lambda item: Raw(event_text(item, {})))
        # One transfer shows that its entry is there, but a hold may have paid in several entries.
        may_lack = bool(hold.captured_amount) if hold is not None and "hold" in payment else not transfers
        if payment["status"] == "not_found":
            # `until` depends on whether the owner has used the reference, which other accounts must not learn.
            lacks_until = min(page.complete_since, until) if asks_as_owner else page.complete_since
            if may_lack := query["from_time"] < lacks_until:
                payment["status"] = "unknown"
        if page.complete_from and may_lack:
            payment["complete_from"] = page.complete_from
        return HttpAnswer(payment, log_index)

    @Endpoint(
        "POST",
        "/v1/repeats",
        (list[documents.Repeat],),
        "History",
        query=READ_PARAMETERS,
        command=MANY,
        example=[{"op": "withdraw", "account": "alice", "asset": "USD", "amount": "5", "reference": "payout-7"}],
        problems=(problem_codes.READING, problem_codes.WITH_BODY),
        role=Role.MONEY,
        has_log_index=True,
    )
    async def list_repeats(self, request: Request, query: Query) -> Copy:
        """Which of these payments have a used reference, and the reports that they would get. This changes nothing.

        It leaves out commands that are malformed, or that the key may not send.
        """
        service, caller = self._service, caller_of(request.scope)
        await settle_read(service, query)
        commands: list[object] = []
        for one in await read_array(request, service.limits, command_reader(service, caller)):
            commands.append(None)
            if not isinstance(one, InvalidCommandError):
                with suppress(ProblemError):
                    caller.check_command(one)
                    commands[-1] = one
        caller.count_batch(len(commands) // _PER_REQUEST)
        commands = await service.searched(commands)
        log_index, now = self._reads.state.index, self._reads.log_time_now
        small, repeats = repeats_among(self._reads.state, commands)

        def make() -> list[Json]:
            reports = rehearse(small, [*repeats.values()], now, is_copy=True)
            return [{"position": place, "report": report} for place, report in zip(repeats, reports, strict=True)]

        size = sum(1 + len(getattr(one, "legs", ())) for one in repeats.values())
        return Copy(_COST_OF_REPEAT * size, lambda: log_index, make)
