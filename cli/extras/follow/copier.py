"""Copies the history database, one range of log entries at a time. After a failure, it resumes where it stopped."""

import asyncio
import time
from collections.abc import Callable
from decimal import Decimal
from typing import Final, cast

from cli.display.errors import tell
from cli.display.tables import Json
from cli.extras.follow.database import Database
from cli.extras.follow.lag import Lag
from cli.extras.follow.tables import EXACT, GAPS, LEVELS, VERSION, Holding, Missed, Position, holdings_in, rows_of
from raftbook.client import RaftbookClient
from raftbook.client.following import POLL_S, next_stretch, resumes_at
from raftbook.client.policy.backoff import backoff_s, failures_after
from raftbook.client.policy.nodes import is_wrong_cluster, may_serve_later
from raftbook.client.values.answers import Answer
from raftbook.errors import (
    DatabaseAwayError,
    DatabaseRefusalError,
    LevelUnknownError,
    NotReadyError,
    ProblemError,
    RaftbookError,
    WrongHistoryError,
)
from raftbook.security.signing import CLUSTER_HEADER, CLUSTER_ID_HEADER, LOG_TIME_HEADER
from raftbook.vocabulary.types import LEDGER_LEVEL, NEWEST_LEVEL

RETRY_S: Final = 1.0
"""The pause before a retry. Backoff at most doubles it, so that copying resumes soon after an outage."""
PATIENCE_S: Final = 60.0
"""The copier gives up after the database has refused it for this long; with `--once`, after any failure this long."""
_WAIT_S: Final = 5.0
_MOST_BALANCES: Final = 200_000


class Copier:
    """Copies rows from the cluster's history database into `database`. With `is_once`, it stops when caught up.

    It calls `on_trades` with the number of trades in each batch.
    """

    def __init__(
        self,
        client: RaftbookClient,
        database: Database,
        lag: Lag,
        on_trades: Callable[[int], None],
        *,
        is_once: bool,
        accepts_gaps: bool,
    ) -> None:
        self._client, self._database, self._lag, self._on_trades = client, database, lag, on_trades
        self._is_once, self._accepts_gaps = is_once, accepts_gaps
        self._anew = f"Keep this copy, and make a new one: {database.elsewhere}"
        self._committed_index: int | None = None
        """The cluster's committed log index when the copier started."""
        self._balances: dict[Holding, Decimal | None] = {}
        self._failing_since: float | None = None
        self._refused_since: float | None = None
        self._failures = 0

    async def run(self) -> Position:
        """Runs the copier. Raises a RaftbookError for a permanent failure, and for any failure at the start."""
        told = ""
        while True:
            try:
                return await self._follow()
            except RaftbookError as error:
                if is_wrong_cluster(error):
                    raise WrongHistoryError(
                        f"the nodes belong to another or a restored cluster. {self._anew}"
                    ) from error
                if isinstance(error, ProblemError) and error.code == "other_history":
                    raise self._restored() from error
                if self._failing_since is None:
                    told = ""
                if self._committed_index is None or not _may_pass(error) or self._has_lasted(error):
                    raise
                if told != (told := str(error)):
                    tell(f"{told}; trying again", "warning")
                await self._back_off(error)

    async def _back_off(self, error: RaftbookError | None) -> None:
        self._failures = self._failures + 1 if error is None else failures_after(error, self._failures)
        await asyncio.sleep(backoff_s(self._failures, RETRY_S, 2 * RETRY_S) if self._failures else RETRY_S)

    def _has_lasted(self, error: RaftbookError) -> bool:
        """Records a failure, and returns whether the failures have lasted long enough to give up (see PATIENCE_S)."""
        now = time.monotonic()
        if self._failing_since is None:
            self._failing_since, self._refused_since = now, None
        self._refused_since = (self._refused_since or now) if isinstance(error, DatabaseRefusalError) else None
        since = self._failing_since if self._is_once else self._refused_since
        return since is not None and now - since > PATIENCE_S

    async def _follow(self) -> Position:
        self._balances.clear()
        position = await self._begin()
        assert self._committed_index is not None
        if position.log_index > self._committed_index:
            await self._next(position)  # Already caught up, but still check that the node accepts our cursor.
        while not self._is_once or position.log_index <= self._committed_index:
            answer = await self._next(position)
            stretch = cast("Json", answer.document)
            balance_count = position.balance_count + await self._learn_balances(answer, position)
            rows, after = rows_of(stretch, position, self._balances)
            after = after._replace(cluster=_origin_of(answer)[0], balance_count=balance_count)
            if "resumes_at" in stretch:
                rows = {GAPS: [[position.log_index, after.log_index - 1]]}
                after = after._replace(has_gaps=True, balance_count=0)
            if after != position and not self._database.write(position, after, rows, stretch):
                await self._back_off(None)  # Another copier wrote these rows first, and may keep writing for a while.
                self._balances.clear()
                position = self._database.position() or await self._begin()
                continue
            if GAPS in rows:
                self._balances.clear()
                lacking = f"{position.log_index:,} to {after.log_index - 1:,}"
                tell(f"warning: the copy lacks the log indexes {lacking}", "warning")
            if self._failing_since is not None:
                tell("the cluster and the database answer again")
            position, self._failing_since, self._failures = after, None, 0
            is_at_end = position.log_index > answer.log_index
            if is_at_end and answer.stale_since is None:
                self._lag.copied(position.log_index - 1, answer.log_index, 0.0)
            elif (until := stretch.get("timestamp", answer.stale_since)) is not None:
                behind_s = (int(answer.headers[LOG_TIME_HEADER]) - until) / 1e9
                self._lag.copied(position.log_index - 1, answer.log_index, behind_s)
            self._on_trades(len(stretch["trades"]))
            if is_at_end and not (self._is_once and position.log_index > self._committed_index):
                await asyncio.sleep(POLL_S)
        return position

    async def _begin(self) -> Position:
        """Checks that the copy belongs to this cluster, creates or upgrades its tables, and returns its position."""
        position = self._database.position()
        answer = await self._ask_first()
        if not _origin_of(answer)[1]:
            raise WrongHistoryError(
                "this key is for no account, so the copy would stay empty; create a key for all accounts with "
                "`raftbook account create follower --role read --accounts '*'`"
            )
        if position is None:
            first = Position(VERSION, *_origin_of(answer))
            if resumes_at(answer):
                await self._next(first)  # Raises before any table is created if the oldest rows are missing.
            position = self._database.create(first)
        self._check_origin(position, answer)
        self._database.settle_in()
        # Read the commit index after the position, since another copier may advance the position meanwhile.
        committed = await self._client.get("/v1/assets", {"consistency": "linearizable"}, wait_s=_WAIT_S)
        if committed.log_index < position.log_index - 1:
            raise self._restored()
        if position.version < VERSION:
            is_behind = _level_of(answer) > LEVELS[position.version]
            await self._upgrade(position, await self._read_again(position) if is_behind else None)
            tell(
                f"the tables in {self._database.name} have new columns; in your sums, leave out the rows that are "
                "`corrected` or `refunded`"
            )
            return await self._begin()
        self._database.restore_views()
        # Older releases did not mark corrected trades in the copy. This response lists them all, so mark them now.
        first_stretch = cast("Json", answer.document)
        if "corrected_trades" in first_stretch or "corrected_prices" in first_stretch:
            self._database.write(position, position, {}, first_stretch)
        if self._committed_index is None and position.accounts != "*":
            tell(f"this key copies only the rows of these accounts: {position.accounts}")
        self._committed_index = self._committed_index or committed.log_index
        return position

    async def _read_again(self, position: Position) -> Missed:
        """Reads the holds and the transfers before `position` again."""
        tell("an older copier may have left out holds and parts of transfers, so they are read again")
        missed, cursor, log_index = Missed([], {}, []), None, 1
        while log_index <= position.log_index and cursor != position.cursor:
            stretch = cast("Json", (answer := await next_stretch(self._client, cursor)).document)
            if resumes_at(answer) and log_index < position.log_index:
                missed.gaps.append([log_index, min(resumes_at(answer), position.log_index) - 1])
                tell(
                    f"warning: no node has the log indexes {log_index:,} to {missed.gaps[-1][1]:,} any more", "warning"
                )
            missed.holds.extend(stretch["holds"])
            for transfer in stretch["transfers"]:
                missed.transfers.setdefault(transfer["log_index"], []).append(transfer)
            # Keep only the entries that have such parts, and the last one, which the next stretch may continue.
            for index in [*dict.fromkeys(one["log_index"] for one in stretch["transfers"])][:-1]:
                if not any("leg" in one or "captured" in one for one in missed.transfers[index]):
                    del missed.transfers[index]
            cursor, log_index = stretch["cursor"], int(stretch["cursor"].partition("-")[0])
            if log_index > answer.log_index:
                break
        # The last stretch may reach past the position. The copier will add those holds as usual.
        later = cast("Json", (await next_stretch(self._client, position.cursor)).document)["holds"]
        names = {(hold["account"], hold["reference"], hold["ended_at"]) for hold in later}
        holds = [hold for hold in missed.holds if (hold["account"], hold["reference"], hold["ended_at"]) not in names]
        return missed._replace(holds=holds)

    async def _upgrade(self, position: Position, missed: Missed | None) -> None:
        while True:
            try:
                return self._database.upgrade(position, missed)
            except DatabaseAwayError as error:
                told = (
                    f"the tables get their new columns once no other program has them open in a transaction ({error})"
                )
                if self._failing_since is None:
                    tell(f"{told}; trying again", "warning")
                if self._has_lasted(error):
                    raise DatabaseAwayError(f"{told}; end those transactions, and start again") from error
                await self._back_off(error)

    def _restored(self) -> WrongHistoryError:
        return WrongHistoryError(
            f"{self._database.name} has rows that the cluster does not have. The cluster was probably restored. "
            f"{self._anew}"
        )

    async def _ask_first(self) -> Answer:
        try:
            return await self._client.get("/v1/history/rows", {"consistency": "linearizable"}, wait_s=_WAIT_S)
        except ProblemError as problem:
            if problem.code != "no_such_endpoint":
                raise
            raise WrongHistoryError(
                f"{self._client.url} cannot be followed; give the address of a node, not of a gateway"
            ) from problem

    def _check_origin(self, position: Position, answer: Answer) -> None:
        (cluster, accounts), name = _origin_of(answer), self._database.name
        # Accept the cluster's id or its name: a copy begun before the cluster had an id has stored the name.
        if position.cluster not in (cluster, answer.headers[CLUSTER_HEADER]):
            raise WrongHistoryError(
                f"{name} is a copy of the cluster {position.cluster}, and this one is {cluster}: another one, or "
                f"restored. Check --url. For a new copy, {self._database.elsewhere}"
            )
        if position.accounts != accounts:
            raise WrongHistoryError(
                f"{name} has the rows of {_named(position.accounts)}, and this key is for {_named(accounts)}; use a "
                f"key for the same accounts, or {self._database.elsewhere}"
            )

    async def _next(self, position: Position) -> Answer:
        """Fetches the next rows. If no node has them, raises, or with --accept-gaps returns where the rows resume."""
        answer = await next_stretch(self._client, position.cursor)
        self._check_origin(position, answer)
        if (level := _level_of(answer)) > NEWEST_LEVEL:
            raise LevelUnknownError(
                f"the cluster has feature level {level}, and this copier knows only {NEWEST_LEVEL}, so it could leave "
                "out rows; upgrade raftbook here, and start it again"
            )
        if resumes_at(answer) and not self._accepts_gaps:
            gap = cast("Json", answer.document)["gap"]
            raise WrongHistoryError(f"{gap}, or give --accept-gaps to go on without these rows")
        return answer

    async def _learn_balances(self, answer: Answer, position: Position) -> int:
        """Caches the starting balance of each (account, asset) in `answer`. Returns how many pairs the copy lacks."""
        first_lines = holdings_in(cast("Json", answer.document))
        if len(self._balances) > _MOST_BALANCES:
            self._balances.clear()
        if wanted := [holding for holding in first_lines if holding not in self._balances]:
            self._balances |= self._database.balances(wanted)
        new = {holding: first_lines[holding] for holding in wanted if holding not in self._balances}
        for holding, line in new.items():
            self._balances[holding] = await self._before(line, answer.url) if position.has_gaps else Decimal(0)
        return len(new)

    async def _before(self, line: Json, url: str) -> Decimal | None:
        """Asks a node for the balance before `line`, the first ledger line after a gap. Returns None if unknown."""
        names = {"account": line["account"], "asset": line["asset"], "sort": "oldest", "limit": "1"}
        parameters = {**names, "cursor": f"{line['log_index']}-0"}
        answer = await self._client.at(url).get("/v1/ledger", parameters, wait_s=_WAIT_S)
        for known in cast("list[Json]", answer.document):
            if known["balance"] is not None and known["log_index"] == line["log_index"]:
                return EXACT.subtract(Decimal(known["balance"]), Decimal(known["amount"]))
        return None


def _origin_of(answer: Answer) -> tuple[str, str]:
    """Returns the `cluster` and `accounts` fields of a Position, taken from a response."""
    cluster = " ".join(filter(None, (answer.headers[CLUSTER_HEADER], answer.headers.get(CLUSTER_ID_HEADER))))
    return cluster, ",".join(sorted(cast("Json", answer.document).get("accounts", "*")))


def _level_of(answer: Answer) -> int:
    """Returns the cluster's feature level. A node that does not tell it knows no level above 9."""
    return int(cast("Json", answer.document).get("feature_level", LEDGER_LEVEL))


def _named(accounts: str) -> str:
    return {"*": "all accounts", "": "no account"}.get(accounts, f"the accounts {accounts}")


def _may_pass(error: RaftbookError) -> bool:
    is_of_database = isinstance(error, DatabaseAwayError | DatabaseRefusalError)
    return is_of_database or isinstance(error, NotReadyError) or may_serve_later(error)
