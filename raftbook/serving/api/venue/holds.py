"""Endpoints that list holds: the open ones from the exchange, and the ended ones from the history."""

from itertools import islice
from typing import Final

from starlette.requests import Request

from raftbook.basics.references import stored_reference
from raftbook.formats.json import documents, record_to_json
from raftbook.queries.holds import open_holds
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
from raftbook.serving.api.venue.pages import NEXT_PAGE, SLICE_NAMES
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.http_callers import caller_of
from raftbook.vocabulary.fields import pattern_of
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
_TO_ACCOUNT: Final = Parameter("to_account", ACCOUNT.schema, "Only those that will pay this account.")
_SEARCH: Final = Parameter("search", REFERENCE.schema, "Only those whose account, payee or reference is this text.")


class HoldHandlers(Handlers):
    @read_endpoint(
        "/v1/holds",
        list[documents.Hold],
        query=(ACCOUNT, _TO_ACCOUNT, REFERENCE, _SEARCH, _CURSOR, _LIMIT),
        tag=_TAG,
        headers=NEXT_PAGE,
    )
    async def list_holds(self, request: Request, query: Query) -> Reading:
        """The open holds, sorted by account and reference.

        Without `account`, the answer has the holds of all accounts that the caller's key is for.
        A key for `to_account` sees every hold that will pay it, whoever owns the hold.
        """
        caller, account, payee = caller_of(request.scope), query["account"], query["to_account"]
        accounts: tuple[str, ...] | None
        if payee is not None and (account is None or caller.is_for(payee)):
            caller.check_account(payee)
            accounts = None if account is None else (account,)
        else:
            accounts = caller.accounts_for(account)
        reference, limit = of_reference(query, accounts), query["limit"]
        search = query["search"] and stored_reference(query["search"])
        first_account, _, digits = (query["cursor"] or "").partition(",")
        first = first_account, bytes.fromhex(digits).decode("latin-1")
        # A search looks at a limited number of holds, so its page may be short.
        most = limit if search is None else max(limit, SLICE_NAMES)
        if reference is not None and accounts is not None:
            first, most = max(first, (accounts[0], reference)), 1
        await settle_read(self._service, query)

        async def read() -> HttpAnswer:
            state = self._reads.state
            holds = open_holds(state, accounts, payee, first)
            wanted = (
                hold
                for hold in islice(holds, most)
                if reference in (None, hold.reference)
                and search in (None, hold.account, hold.to_account, hold.reference)
            )
            found, headers = [*islice(wanted, limit)], {}
            if reference is None and (following := next(holds, None)):
                headers[CURSOR_HEADER] = f"{following.account},{following.reference.encode().hex()}"
            return HttpAnswer(Items(found, record_to_json), state.index, headers=headers)

        return Reading(most, read)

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
