"""Reads and writes the copy's tables. Rows and the copy's log position are always written in one transaction."""

# ruff: noqa: S608 (the names in its SQL are those of TABLES)
from collections.abc import Collection, Iterable, Mapping
from decimal import Decimal
from typing import Final

from cli.display.tables import Json
from cli.extras.follow.drivers import Driver
from cli.extras.follow.tables import (
    ADDED,
    ADDED_TABLES,
    BALANCES,
    GAPS,
    POSITION,
    TABLES,
    VERSION,
    Holding,
    Missed,
    Position,
    Row,
    rows_in,
)
from raftbook.errors import DatabaseError

_SET_OWNERS: Final = """
    UPDATE ledger SET "owner" = (
        SELECT CASE WHEN min(coalesce(t.list_account, t.account)) = max(coalesce(t.list_account, t.account))
            THEN min(coalesce(t.list_account, t.account)) END
        FROM transfers t
        WHERE t.account IN (ledger.account, ledger.other_account) AND t."timestamp" = ledger."timestamp"
            AND t.log_index = ledger.log_index AND t.reference = ledger.reference AND t.op = ledger.cause
            AND (t.account = ledger.account OR t.to_account = ledger.account)
    ) WHERE "owner" IS NULL AND cause IN ('deposit', 'withdraw', 'transfer')
"""
"""Gives older ledger lines the owner of their reference, unless two owners fit."""


def _quoted(columns: Iterable[str]) -> str:
    return ", ".join(f'"{name}"' for name in columns)


def _added_after(version: int, table: str) -> list[str]:
    return [column for column, since in ADDED.get(table, {}).items() if since > version]


class Database:
    """Reads and writes the copy. Every method can raise DatabaseAwayError or DatabaseError."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self.name, self.elsewhere = driver.name, driver.elsewhere

    def position(self) -> Position | None:
        """Returns the stored position, or None if there is no copy yet. Raises DatabaseError for unexpected tables."""
        with self._driver.transaction():
            return self._position()

    def _position(self) -> Position | None:
        driver, name = self._driver, self.name
        if not any(map(driver.columns_of, TABLES)):
            return None
        # Check again: another copier may have created the tables meanwhile.
        found = {table: columns for table in TABLES if (columns := driver.columns_of(table))}
        if "version" not in found.get(POSITION, ()):
            raise DatabaseError(
                f"{name} has a table {next(iter(found))} that raftbook did not make; {driver.elsewhere}"
            )
        versions = [version for (version,) in driver.execute(f"SELECT version FROM {POSITION}")]
        if len(versions) != 1:
            raise DatabaseError(
                f"{POSITION} in {name} has {len(versions)} rows, not one; restore it, or {driver.elsewhere}"
            )
        if versions[0] not in range(1, VERSION + 1):
            raise DatabaseError(
                f"the tables in {name} have version {versions[0]}, and this release writes version {VERSION}; "
                "use the release that made them"
            )
        for table, wanted in TABLES.items():
            if ADDED_TABLES.get(table, 1) > versions[0]:
                if table in found:
                    raise DatabaseError(f"this release adds the table {table} to {name}; rename yours first")
                continue
            later = _added_after(versions[0], table)
            if taken := [column for column in later if column in found.get(table, ())]:
                raise DatabaseError(f"this release adds the column {taken[0]} to {table} in {name}; rename yours first")
            if lacking := [column for column in wanted.columns if column not in (*found.get(table, ()), *later)]:
                what = f"the column {lacking[0]} of the table {table}" if table in found else f"the table {table}"
                raise DatabaseError(f"{name} lacks {what}; restore it, or {driver.elsewhere}")
        self._check_balances()
        return Position(*driver.execute(f"SELECT {_quoted(Position._fields)} FROM {POSITION}")[0])

    def _check_balances(self) -> None:
        if self._driver.execute(f"SELECT 1 FROM {POSITION} WHERE balance_count <> (SELECT count(*) FROM {BALANCES})"):
            raise DatabaseError(
                f"somebody has deleted or added rows of {BALANCES} in {self.name}, so new balances would be wrong; "
                f"restore the table, or {self.elsewhere}"
            )

    def create(self, position: Position) -> Position:
        """Creates the tables, unless another copier has just done so. Returns the stored position."""
        driver = self._driver
        with driver.transaction():
            driver.begin_creation()
            if (stored := self._position()) is not None:
                return stored
            self._add_to_version(0)
            driver.insert(POSITION, _quoted(Position._fields), [[*position]])
        return position

    def upgrade(self, position: Position, missed: Missed | None) -> None:
        """Upgrades the tables, and adds what was `missed` before `position`, unless another copier has just done so."""
        version = position.version
        with self._driver.transaction():
            # Update the version first, to lock out other copiers: their current write finishes, and the next fails.
            if self._driver.update(f"UPDATE {POSITION} SET version = {VERSION} WHERE version = ?", [version]):
                self._driver.begin_change()
                self._add_to_version(version)
                refunds = self._driver.execute("SELECT DISTINCT symbol FROM ledger WHERE cause = 'refund'")
                self._mark_refunded(symbol for (symbol,) in refunds)
                if missed is not None:
                    self._add_missed(position, missed)
                self._driver.execute(_SET_OWNERS)

    def _add_missed(self, position: Position, missed: Missed) -> None:
        driver = self._driver
        if not driver.execute(f'SELECT 1 FROM {POSITION} WHERE "cursor" = ?', [position.cursor]):
            raise DatabaseError(f"the copier of an older release still writes to {self.name}; stop it, and start again")
        self._upsert("holds", rows_in("holds", missed.holds))
        added, names = _added_after(position.version, "transfers"), [*TABLES["transfers"].columns][1:]
        # The rows of one log entry have consecutive ids. The index of accounts and times finds the first.
        found_by = ("account", "timestamp", "log_index")
        sql = (
            f"UPDATE transfers SET {', '.join(f'{name} = ?' for name in added)} WHERE id = ? + "
            f"(SELECT min(id) FROM transfers WHERE {' AND '.join(f'{name} = ?' for name in found_by)})"
        )
        for transfers in missed.transfers.values() if added else ():
            rows = [dict(zip(names, row, strict=True)) for row in rows_in("transfers", transfers)]
            first = [rows[0][name] for name in found_by]
            driver.execute_many(sql, [[*map(row.get, added), place, *first] for place, row in enumerate(rows)])
        if missed.gaps:
            self._upsert(GAPS, missed.gaps)
            driver.execute(f"UPDATE {POSITION} SET has_gaps = true")

    def _upsert(self, table: str, rows: list[Row]) -> None:
        columns, key, _ = TABLES[table]
        self._driver.execute_many(
            f"INSERT INTO {table} ({_quoted(columns)}) VALUES ({', '.join('?' * len(columns))}) "
            f"ON CONFLICT ({_quoted(key.split())}) DO UPDATE SET "
            + ", ".join(f'"{name}" = excluded."{name}"' for name in columns),
            rows,
        )

    def _add_to_version(self, version: int) -> None:
        driver = self._driver
        for name, (kinds, key, indexes) in TABLES.items():
            if ADDED_TABLES.get(name, 1) > version:
                first = {column: kind for column, kind in kinds.items() if column not in ADDED.get(name, ())}
                columns = ", ".join(f'"{column}" {driver.types[kind]}' for column, kind in first.items())
                driver.execute(f"CREATE TABLE {name} ({columns}, PRIMARY KEY ({_quoted(key.split())}))")
                for index in map(str.split, indexes):
                    driver.execute(f"CREATE INDEX {name}_by_{'_'.join(index)} ON {name} ({_quoted(index)})")
        for table in ADDED:
            for column in _added_after(version, table):
                kind = TABLES[table].columns[column]
                default = " DEFAULT false" if kind == "flag" else ""
                self._driver.execute(f'ALTER TABLE {table} ADD COLUMN "{column}" {self._driver.types[kind]}{default}')
        self._driver.add_views(are_new=version <= 1)

    def restore_views(self) -> None:
        with self._driver.transaction():
            self._driver.add_views(are_new=False)

    def settle_in(self) -> None:
        """Applies persistent settings, such as SQLite's WAL mode. Call it only after checking the tables are ours."""
        self._driver.settle_in()

    def balances(self, holdings: Collection[Holding]) -> dict[Holding, Decimal | None]:
        """Returns the stored balances. They may be ahead of this copier's position if another copier has written."""
        sql = (
            "SELECT balance, (SELECT line.balance FROM ledger AS line WHERE (line.account, line.asset) = "
            f"(held.account, held.asset) ORDER BY id DESC LIMIT 1) FROM {BALANCES} AS held "
            "WHERE account = ? AND asset = ?"
        )
        found: dict[Holding, Decimal | None] = {}
        with self._driver.transaction():
            for holding in holdings:
                for balance, in_ledger in self._driver.execute(sql, holding):
                    if in_ledger not in (None, balance):
                        raise DatabaseError(
                            f"in {self.name}, {holding[0]} has {balance} {holding[1]} in {BALANCES}, but {in_ledger} "
                            f"after the last ledger line; undo the change that somebody made, or {self.elsewhere}"
                        )
                    found[holding] = None if balance is None else Decimal(balance)
            if len(found) < len(holdings):
                self._check_balances()
        return found

    def write(self, before: Position, after: Position, rows: Mapping[str, list[Row]], stretch: Json) -> bool:
        """Writes `rows` and moves the position to `after`. Returns False if the stored position is not `before`."""
        driver = self._driver
        assignments = ", ".join(f'"{name}" = ?' for name in Position._fields)
        condition = " AND ".join(f'"{name}" = ?' for name in Position._fields)
        with driver.transaction():
            if not driver.update(f"UPDATE {POSITION} SET {assignments} WHERE {condition}", [*after, *before]):
                return False
            if GAPS in rows:
                driver.execute(f"DELETE FROM {BALANCES}")  # The balances may have changed in any way during the gap.
            for name, added in rows.items():
                if name == BALANCES and added:
                    driver.execute_many(
                        f"INSERT INTO {BALANCES} (account, asset, balance) VALUES (?, ?, ?) "
                        "ON CONFLICT (account, asset) DO UPDATE SET balance = excluded.balance",
                        added,
                    )
                elif added:
                    driver.insert(name, _quoted(TABLES[name].columns), added)
            self._mark(stretch)
        return True

    def _mark(self, stretch: Json) -> None:
        if trades := [[trade_id] for trade_id in stretch.get("corrected_trades", ())]:
            for table in ("trades", "fills"):
                sql = f"UPDATE {table} SET corrected = true WHERE trade_id = ? AND NOT corrected"
                self._driver.execute_many(sql, trades)
        for symbol, price in stretch.get("corrected_prices", {}).items():
            self._driver.execute(
                "UPDATE settlements SET corrected_price = nullif(?, price) "
                "WHERE symbol = ? AND CAST(quantity AS numeric) <> 0 AND coalesce(corrected_price, price) <> ?",
                [price, symbol, price],
            )
        self._mark_refunded({line["symbol"] for line in stretch["ledger"] if line["cause"] == "refund"})

    def _mark_refunded(self, symbols: Iterable[str]) -> None:
        """Sets `refunded` on these contracts' fills and settlements. Fills are found via trades, to use an index."""
        conditions = {
            "fills": "trade_id IN (SELECT trade_id FROM trades WHERE symbol = ?)",
            "settlements": "symbol = ?",
        }
        for symbol in symbols:
            for table, condition in conditions.items():
                self._driver.execute(f"UPDATE {table} SET refunded = true WHERE {condition} AND NOT refunded", [symbol])
