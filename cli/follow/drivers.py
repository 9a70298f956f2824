"""What differs between PostgreSQL and SQLite."""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, Protocol

from cli.display.errors import WrongUsageError, tell
from cli.display.spreadsheet import Kind
from cli.follow.tables import Row
from raftbook.errors import DatabaseAwayError, DatabaseError

_LOCK_S: Final = 30
_MOST_NAME_BYTES: Final = 63
_SEE_LOG: Final = "the log of the server may say more"
_CHECK_RIGHTS: Final = "give a --schema that the user owns, or a new one if it has CREATE on the database"
_ADVICE: Final = {
    "": "check TARGET, that the server runs, and the password in PGPASSWORD or ~/.pgpass",
    "23": "remove the rows or constraints that others have added, and let their columns allow null",
    "42": _CHECK_RIGHTS,
    "3F": _CHECK_RIGHTS,
}
"""What to do, by the first two characters of the SQLSTATE. A failed connection has an empty SQLSTATE."""
_CREATION_LOCK: Final = int.from_bytes(b"raftbook")


class Driver(Protocol):
    """SQL has `?` for its parameters. `name` is what messages call the database; it has no password."""

    name: str
    elsewhere: str
    """Tells a user how to get a new copy."""

    @property
    def types(self) -> Mapping[Kind, str]: ...
    def transaction(self) -> contextlib.AbstractContextManager[None]:
        """Connects if necessary. Raises DatabaseAwayError if waiting may help, and otherwise DatabaseError."""

    def execute(self, sql: str, parameters: Sequence[object] = ()) -> list[Row]: ...
    def execute_many(self, sql: str, rows: Sequence[Row]) -> None: ...
    def insert(self, table: str, columns: str, rows: Sequence[Row]) -> None: ...
    def columns_of(self, table: str) -> list[str]:
        """Empty if there is no such table."""

    def begin_creation(self) -> None:
        """Waits for others who make the tables, and keeps them away until the transaction ends."""

    def settle_in(self) -> None:
        """Called outside a transaction, once the tables are known to be ours."""

    def close(self) -> None: ...


def driver_for(target: str, schema: str | None) -> Driver:
    """Raises WrongUsageError. It does not repeat the target, which may have a password."""
    if target.startswith(("postgresql://", "postgres://")):
        return Postgres(target, schema)
    if "://" in target or not target.endswith((".sqlite", ".db")):
        raise WrongUsageError(
            "TARGET must be a URL that begins with postgresql://, or a file that ends in .sqlite or .db"
        )
    if schema is not None:
        raise WrongUsageError("SQLite has no schemas; leave out --schema, or use another file")
    return Sqlite(Path(target))


class Sqlite:
    elsewhere = "name another file"
    types: Mapping[Kind, str] = {
        "integer": "INTEGER",
        "flag": "INTEGER",
        "text": "TEXT",
        "decimal": "TEXT",
        "time": "TEXT",
    }

    def __init__(self, file: Path) -> None:
        self.name = str(file)
        self._connection: Any = None

    @contextlib.contextmanager
    def transaction(self) -> Iterator[None]:
        try:
            if self._connection is None:
                self._connection = sqlite3.connect(self.name, timeout=_LOCK_S, isolation_level=None)
            with self._connection:
                self._connection.execute("BEGIN IMMEDIATE")
                yield
        except sqlite3.Error as error:
            if error.sqlite_errorname.startswith(("SQLITE_BUSY", "SQLITE_FULL")):
                raise DatabaseAwayError(f"{self.name}: {error}") from error
            raise DatabaseError(f"{self.name}: {error}; check the file and its folder, or name another one") from error

    def execute(self, sql: str, parameters: Sequence[object] = ()) -> list[Row]:
        return list(self._connection.execute(sql, parameters))

    def execute_many(self, sql: str, rows: Sequence[Row]) -> None:
        self._connection.executemany(sql, rows)

    def insert(self, table: str, columns: str, rows: Sequence[Row]) -> None:
        self.execute_many(f"INSERT INTO {table} ({columns}) VALUES ({', '.join('?' * len(rows[0]))})", rows)  # noqa: S608

    def columns_of(self, table: str) -> list[str]:
        return [name for (name,) in self.execute("SELECT name FROM pragma_table_info(?)", [table])]

    def begin_creation(self) -> None:
        """Each transaction locks the whole file."""

    def settle_in(self) -> None:
        """With a write-ahead log, readers and the follower do not wait for each other."""
        with contextlib.suppress(sqlite3.OperationalError):  # Another program has the file. The next start tries again.
            self.execute("PRAGMA journal_mode = WAL")

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()


class Postgres:
    elsewhere = "give another --schema"
    types: Mapping[Kind, str] = {
        "integer": "bigint",
        "flag": "boolean",
        "text": "text",
        "decimal": "numeric",
        "time": "timestamptz",
    }

    def __init__(self, url: str, schema: str | None) -> None:
        try:
            import psycopg
        except ImportError as error:
            raise WrongUsageError('PostgreSQL needs another package: pip install "psycopg[binary]"') from error
        try:
            settings = psycopg.conninfo.conninfo_to_dict(url)
        except psycopg.Error:
            settings = None
        # With a raw @ or / in a password, libpq takes a part of it for the host or the database, and would print it.
        address = url.partition("://")[2]
        if (
            settings is None
            or address.count("@") > 1
            or "@" in address.partition("/")[2].partition("?")[0]
            or "?" in str(settings.get("user", ""))
            or str(settings.get("port", "")).strip("0123456789,")
        ):
            raise WrongUsageError(
                "TARGET is not a valid URL; expected postgresql://USER@HOST/DATABASE. Put the password into PGPASSWORD "
                "or ~/.pgpass, or write its special characters as %XX"
            )
        if schema is not None and not 0 < len(schema.encode()) <= _MOST_NAME_BYTES:
            raise WrongUsageError(f"--schema: a name has 1 to {_MOST_NAME_BYTES} bytes")
        if "password" in settings:
            tell("other users of this machine can see a password on the command line; use PGPASSWORD or ~/.pgpass")
        self.name = "PostgreSQL" if schema is None else f"the schema {schema}"
        self._psycopg, self._url, self._schema = psycopg, url, schema
        self._connection: Any = None
        self._has_connected = False

    def _connect(self) -> None:
        """A follower that hangs loses its lock, and one whose server has vanished notices it."""
        patience = {"connect_timeout": 10, "keepalives_idle": 10, "tcp_user_timeout": _LOCK_S * 1_000}
        given = self._psycopg.conninfo.conninfo_to_dict(self._url)
        settings: dict[str, Any] = {"fallback_application_name": "raftbook", **patience, **given}
        self._connection = self._psycopg.connect(**settings, autocommit=True)
        self.execute(f"SET idle_in_transaction_session_timeout = '{_LOCK_S}s'")
        self.execute("SET default_transaction_isolation = 'read committed'")
        # Only one schema is searched, so that no table of another one is taken for ours.
        self._schema = self._schema or self.execute("SELECT current_schema()")[0][0] or "public"
        self.execute("SELECT set_config('search_path', quote_ident(?), false)", [self._schema])
        self._has_connected = True

    @contextlib.contextmanager
    def transaction(self) -> Iterator[None]:
        try:
            if self._connection is None:
                self._connect()
            with self._connection.transaction():
                yield
        except self._psycopg.Error as error:
            lost = self._connection is None or self._connection.closed
            self.close()
            told = f"PostgreSQL: {error.diag.message_primary or ' '.join(str(error).split())}".rstrip(".")
            is_read_only = isinstance(error, self._psycopg.errors.ReadOnlySqlTransaction)
            if self._has_connected and (lost or is_read_only or isinstance(error, self._psycopg.OperationalError)):
                raise DatabaseAwayError(told) from None
            raise DatabaseError(f"{told}; {_ADVICE.get((error.sqlstate or '')[:2], _SEE_LOG)}") from None

    def execute(self, sql: str, parameters: Sequence[object] = ()) -> list[Row]:
        cursor = self._connection.execute(sql.replace("?", "%s"), parameters or None)
        return list(cursor) if cursor.description else []

    def execute_many(self, sql: str, rows: Sequence[Row]) -> None:
        self._connection.cursor().executemany(sql.replace("?", "%s"), rows)

    def insert(self, table: str, columns: str, rows: Sequence[Row]) -> None:
        with self._connection.cursor().copy(f"COPY {table} ({columns}) FROM STDIN") as copy:
            for row in rows:
                copy.write_row(row)

    def columns_of(self, table: str) -> list[str]:
        sql = "SELECT attname FROM pg_attribute WHERE attrelid = to_regclass(?) AND attnum > 0 AND NOT attisdropped"
        return [name for (name,) in self.execute(sql, [table])]

    def begin_creation(self) -> None:
        self.execute("SELECT pg_advisory_xact_lock(?)", [_CREATION_LOCK])
        if not self.execute("SELECT 1 FROM pg_namespace WHERE nspname = ?", [self._schema]):
            sql = self._psycopg.sql
            self._connection.execute(sql.SQL("CREATE SCHEMA {}").format(sql.Identifier(str(self._schema))))

    def settle_in(self) -> None:
        """There is nothing to set."""

    def close(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()
