"""The ranking of all accounts, and the reader of rosters for the operator's page."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

import msgspec
from starlette.requests import Request

from raftbook.errors import ProblemError
from raftbook.formats.json.numbers import number_text
from raftbook.queries import State
from raftbook.queries.accounts import balances_of
from raftbook.queries.listings import live_symbols
from raftbook.queries.venue import (
    api_keys_of,
    assets_of,
    fee_accounts_of,
    instruments_of,
    quote_assets_of,
)
from raftbook.queries.worth import Held, Medians, held_by
from raftbook.records.history.items import decode_transfer
from raftbook.records.history.money.sums import came_in_by_account
from raftbook.records.history.questions import Find, FindCameIn, Page, Totals
from raftbook.serving.desk.node_desk import NodeDesk
from raftbook.serving.doors.callers import caller_of
from raftbook.serving.doors.v1.http import problem_codes
from raftbook.serving.doors.v1.http.accounts import SLICE_ACCOUNTS, of_all_accounts, prices_in
from raftbook.serving.doors.v1.http.endpoint import Endpoint, Handlers, HttpAnswer, Reading, read_endpoint
from raftbook.serving.doors.v1.reading.body import read_document
from raftbook.serving.doors.v1.reading.query import ASSET, Query, settle_read
from raftbook.serving.group.owners import KnownKey, Owners
from raftbook.serving.group.ranking import Ranking, Valuation
from raftbook.serving.group.reader import read_roster_apart
from raftbook.serving.group.roster import REFERENCE_PREFIX, Person, Roster, check_owners, mark_done
from raftbook.serving.server.formats.problems import malformed
from raftbook.serving.server.formats.slices import SMALL_READING, Items
from raftbook.vocabulary.events import TransferEvent
from raftbook.vocabulary.types import Role, TransferType

_TAG: Final = "Accounts"
_IN_ASSET: Final = ASSET._replace(
    description="The asset of all figures. It may be left out if all markets have the same quote asset."
)
_TRANSFERS_PER_PAGE: Final = 500
_HISTORY_WAIT_S: Final = 5.0
_IS_OFF: Final = (
    "the ranking is off, since it shows what others have; use an admin key, or start the nodes with `enabled = true` "
    "under [ranking] in their configuration"
)


class RosterFile(msgspec.Struct, kw_only=True, forbid_unknown_fields=True):
    """`file` is a table or a workbook. `deposits` are amounts for everybody, such as 1000USD.

    `columns` name the columns that say who a person is, such as name=identifier.
    """

    file: bytes
    deposits: list[str] = []
    sheet: str | None = None
    columns: list[str] = []


class GroupHandlers(Handlers):
    def __init__(self, desk: NodeDesk) -> None:
        super().__init__(desk)
        self._one_reader = asyncio.Lock()
        self._medians = Medians()

    @read_endpoint("/v1/ranking", Ranking, query=(_IN_ASSET,), problems=problem_codes.RANKING_OFF, tag=_TAG)
    async def ranking(self, request: Request, query: Query) -> Reading:
        """The value and the profit of each account, the best first. Fee accounts are left out.

        The value is as in `/v1/accounts/{account}/value`. The profit is the value less what came in by deposits and
        transfers, at the same prices. Where keys are required, this needs an admin key, unless `[ranking]` is enabled.
        """
        key = caller_of(request.scope).record
        is_open = self._reads.config.ranking.enabled or self._desk.keys is None
        if not is_open and (key is None or key.role is not Role.ADMIN):
            raise ProblemError(409, "ranking_off", _IS_OFF)
        await settle_read(self._desk, query)
        asset = query["asset"] or _only_quote_asset(self._reads.state)

        async def read() -> HttpAnswer:
            turn = self._desk.slices.turn
            contracts: dict[int, list[str]] = {}

            def held(state: State, account: str) -> Held:
                instruments = instruments_of(state)
                if (count := len(instruments)) not in contracts:  # A contract may be added between two slices.
                    contracts[count] = [symbol for symbol in live_symbols(state) if instruments[symbol].is_contract]
                return held_by(state, account, contracts[count])

            log_index, holdings = await of_all_accounts(lambda: self._reads.feed, held, turn)
            prices = await prices_in(asset, self._desk, self._medians)
            valuation = Valuation(prices, set(fee_accounts_of(self._reads.state)))
            totals = await self._reads.history.ask(FindCameIn(log_index), Totals, timeout_s=_HISTORY_WAIT_S)
            came_in = {} if totals.row is None else came_in_by_account(totals.row)
            for count, account in enumerate(holdings.keys() | came_in.keys(), 1):
                moved = None if totals.row is None else came_in.get(account, {})
                valuation.add(account, holdings.get(account, Held({}, {})), moved)
                if count % SLICE_ACCOUNTS == 0:
                    await turn()
            ranking = valuation.ranking()
            rows = Items(ranking.accounts, msgspec.structs.asdict)
            return HttpAnswer({**msgspec.structs.asdict(ranking), "accounts": rows}, log_index)

        return Reading(SMALL_READING + 1, read)

    @Endpoint(
        "POST",
        "/v1/roster",
        (Roster,),
        _TAG,
        body=RosterFile,
        example={"file": "bmFtZQpBZGEK", "deposits": []},
        problems=(problem_codes.WITH_BODY, problem_codes.READING),
        role=Role.ADMIN,
    )
    async def read_roster(self, request: Request, _: Query) -> HttpAnswer:
        """Reads a roster, and returns the account and the deposits of each person. This changes and keeps nothing.

        In JSON, `file` is in base64. The caller makes the keys, each with its `key_name`, and submits them and the
        deposits that are not done. An account that is somebody else's is refused.
        """
        given = await read_document(request, self._desk.limits, RosterFile)
        await self._desk.catch_up(0, is_linearizable=True, wait_s=_HISTORY_WAIT_S)
        assets = {name: asset.decimals for name, asset in assets_of(self._reads.state).items()}
        earlier: dict[tuple[str, str], str] = {}

        def add(transfer: TransferEvent) -> None:
            if transfer.op is TransferType.DEPOSIT and transfer.reference.startswith(REFERENCE_PREFIX):
                earlier[transfer.account, transfer.reference] = number_text(transfer.amount)

        is_complete = await self._each_transfer(add, self._reads.state.index)
        imported = list(_owners(self._reads.state, []).imported(earlier))
        async with self._one_reader:
            roster = await read_roster_apart(given.file, assets, given.deposits, given.sheet, given.columns, imported)
        check_owners(roster, _owners(self._reads.state, roster.people))
        mark_done(roster, earlier, is_complete=is_complete)
        return HttpAnswer({"people": Items(roster.people, msgspec.to_builtins), "notes": roster.notes}, None)

    async def _each_transfer(self, take: Callable[[TransferEvent], None], log_index: int) -> bool:
        """Gives `take` the transfers up to `log_index`. Returns whether the history has all of them."""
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


def _owners(state: State, people: list[Person]) -> Owners:
    keys = (
        KnownKey(key.key_id, key.name, key.role is Role.TRADE, key.accounts, key.revoked_at is not None)
        for key in api_keys_of(state).values()
    )
    funded = (person.account for person in people if balances_of(state, person.account))
    return Owners(fee_accounts_of(state), keys, funded)


def _only_quote_asset(state: State) -> str:
    quoted = list(quote_assets_of(state))
    if len(quoted) != 1:
        malformed("asset", f"missing; name the asset of the figures ({', '.join(assets_of(state)) or 'add one first'})")
    return quoted.pop()
