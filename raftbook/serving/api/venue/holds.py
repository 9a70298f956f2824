"""Endpoints that list holds: the open ones from the exchange, and the ended ones from the history."""

from __future__ import annotations

from heapq import nsmallest
from typing import Final

from starlette.requests import Request

from raftbook.formats.json import documents, record_to_json
from raftbook.queries.references import open_holds_of
from raftbook.serving.api.http.endpoint import Handlers, HttpAnswer, Reading, read_endpoint
from raftbook.serving.api.http.history import (
    CURSOR_HEADER,
    HEADERS,
    PAGE,
    REFERENCE,
    answer_from_history,
    hold_document,
    of_reference,
)
from raftbook.serving.api.reading.query import ACCOUNT, Parameter, Query, integer_parameter, settle_read
from raftbook.serving.api.venue.pages import NEXT_PAGE, first_names
from raftbook.serving.server.formats.slices import SMALL_READING, Items
from raftbook.serving.service.http_callers import caller_of
from raftbook.vocabulary.fields import pattern_of
from raftbook.vocabulary.records import HoldRecord
from raftbook.vocabulary.types import IDENTIFIER_PATTERN

_TAG: Final = "Accounts"
_CURSOR: Final = Parameter(
    "cursor",
    {"type": "string", "pattern": pattern_of(f"{IDENTIFIER_PATTERN.pattern},(?:[0-9a-f]{{2}}){{1,64}}")},
    f"The {CURSOR_HEADER} of the last answer.",
)
_LIMIT: Final = integer_parameter(
    "limit", "How many holds to return at most.", minimum=1, maximum=10_000, default=1_000
)


class HoldHandlers(Handlers):
    @read_endpoint(
        "/v1/holds", list[documents.Hold], query=(ACCOUNT, REFERENCE, _CURSOR, _LIMIT), tag=_TAG, headers=NEXT_PAGE
    )
    async def list_holds(self, request: Request, query: Query) -> Reading:
        """The open holds, sorted by account and reference.

        Without `account`, the answer has the holds of all accounts that the caller's key is for.
        """
        accounts = caller_of(request.scope).accounts_for(query["account"])
        reference, limit = of_reference(query, accounts), query["limit"]
        first_account, _, digits = (query["cursor"] or "").partition(",")
        first = first_account, bytes.fromhex(digits).decode("latin-1")
        await settle_read(self._service, query)

        async def read() -> HttpAnswer:
            names = [*open_holds_of(self._reads.state)] if accounts is None else accounts
            # The first account may have no hold left after the cursor, and one more hold shows that a page follows.
            names = await first_names(names, first_account, limit + 2, self._service.slices.yield_now)
            found, by_account = list[HoldRecord](), open_holds_of(self._reads.state)
            for account in names:
                if len(found) <= limit and (own := by_account.get(account)):
                    references = own if reference is None else own.keys() & {reference}
                    later = (one for one in references if (account, one) >= first)
                    found += map(own.__getitem__, nsmallest(limit + 1 - len(found), later))
            headers = {}
            if len(found) > limit:
                headers[CURSOR_HEADER] = f"{found[limit].account},{found[limit].reference.encode().hex()}"
            elif len(names) == limit + 2:  # Some holds have ended meanwhile.
                headers[CURSOR_HEADER] = f"{names[-1]},7f"
            return HttpAnswer(Items(found[:limit], record_to_json), self._reads.state.index, headers=headers)

        return Reading(SMALL_READING + 1 if reference is None else 1, read)

    @read_endpoint(
        "/v1/ended-holds", list[documents.Hold], query=(ACCOUNT, REFERENCE, *PAGE), tag="History", headers=HEADERS
    )
    async def list_ended_holds(self, request: Request, query: Query) -> HttpAnswer:
        """The holds that were captured, released or have expired, by the time of their end.

        Without `account`, the answer has the holds of all accounts that the caller's key is for.
        """
        accounts = caller_of(request.scope).accounts_for(query["account"])
        return await answer_from_history(
            self._service, query, "holds", hold_document, accounts=accounts, reference=of_reference(query, accounts)
        )
