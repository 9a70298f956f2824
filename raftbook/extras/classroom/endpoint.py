"""The endpoint that parses a roster for the operator's page."""

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

import msgspec
from starlette.requests import Request

from raftbook.extras.classroom.owners import KnownKey, Owners
from raftbook.extras.classroom.people import REFERENCE_PREFIX, Person, Roster, check_owners, mark_done
from raftbook.extras.classroom.reader import RosterFile, read_roster_apart
from raftbook.formats.json.numbers import number_text
from raftbook.queries import State
from raftbook.queries.accounts import balances_of
from raftbook.queries.venue import api_keys_of, assets_of, fee_accounts_of
from raftbook.records.history.items import decode_transfer
from raftbook.records.history.lookups import Find, Page
from raftbook.serving.api.http import problem_codes
from raftbook.serving.api.http.endpoint import Endpoint, Handlers, HttpAnswer
from raftbook.serving.api.reading.body import read_document
from raftbook.serving.api.reading.query import (
    Query,
)
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.vocabulary.events import TransferEvent
from raftbook.vocabulary.types import Role, TransferType

_TRANSFERS_PER_PAGE: Final = 500
_HISTORY_WAIT_S: Final = 5.0


class RosterHandlers(Handlers):
    def __init__(self, service: NodeExchangeService) -> None:
        super().__init__(service)
        self._one_reader = asyncio.Lock()

    @Endpoint(
        "POST",
        "/v1/roster",
        (Roster,),
        "Accounts",
        body=RosterFile,
        example={"file": "bmFtZQpBZGEK", "deposits": [], "naming": "names"},
        problems=(problem_codes.WITH_BODY, problem_codes.READING),
        role=Role.ADMIN,
    )
    async def read_roster(self, request: Request, _: Query) -> HttpAnswer:
        """Reads a roster, and returns the account and the deposits of each person. This changes and stores nothing.

        In JSON, `file` is in base64. The caller then creates a key for each person, named `key_name`. It submits these
        keys, and the deposits that are not marked `is_done`. The roster is refused if one of its accounts belongs to
        somebody else.
        """
        given = await read_document(request, self._service.limits, RosterFile)
        await self._service.catch_up(0, is_linearizable=True, wait_s=_HISTORY_WAIT_S)
        assets = {name: asset.decimals for name, asset in assets_of(self._reads.state).items()}
        earlier: dict[tuple[str, str], str] = {}

        def add(transfer: TransferEvent) -> None:
            if transfer.op is TransferType.DEPOSIT and transfer.reference.startswith(REFERENCE_PREFIX):
                earlier[transfer.account, transfer.reference] = number_text(transfer.amount)

        is_complete = await self._each_transfer(add, self._reads.state.index)
        imported = _owners(self._reads.state, [], earlier).imported
        async with self._one_reader:
            roster = await read_roster_apart(given, assets, imported)
        if roster.to_hash:
            return HttpAnswer({"people": [], "notes": [], "to_hash": roster.to_hash}, None)
        check_owners(roster, _owners(self._reads.state, roster.people, earlier), used_accounts=given.used_accounts)
        mark_done(roster, earlier, is_complete=is_complete)
        kind = {} if given.hashes is None else {"has_pseudonyms": roster.has_pseudonyms}
        return HttpAnswer({"people": Items(roster.people, msgspec.to_builtins), "notes": roster.notes, **kind}, None)

    async def _each_transfer(self, take: Callable[[TransferEvent], None], log_index: int) -> bool:
        """Calls `take` for each transfer up to `log_index`. Returns whether the history has all of them."""
        question, is_complete = Find("transfers", _TRANSFERS_PER_PAGE, newest_first=False), True
        while True:
            page = await self._reads.history.ask(question, Page, timeout_s=_HISTORY_WAIT_S)
            is_complete &= page.complete_from == 0
            for answer in page.answers:
                transfer = decode_transfer(answer.item)
                if transfer.log_index > log_index:
                    return is_complete
                take(transfer)
            if page.cursor is None:
                return is_complete
            question = msgspec.structs.replace(question, cursor=page.cursor)


def _owners(state: State, people: list[Person], paid: Iterable[tuple[str, str]]) -> Owners:
    keys = (
        KnownKey(key.key_id, key.name, key.role is Role.TRADE, key.accounts, key.revoked_at is not None)
        for key in api_keys_of(state).values()
    )
    funded = (person.account for person in people if balances_of(state, person.account))
    return Owners(fee_accounts_of(state), keys, funded, paid)
