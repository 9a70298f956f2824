"""The database drivers for PostgreSQL and SQLite."""

import contextlib
import os
import re
import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, Protocol

from cli.display.errors import WrongUsageError, tell
from cli.display.spreadsheet import Kind
from cli.extras.follow.tables import ADDED, TABLES, Row
from raftbook.errors import DatabaseAwayError, DatabaseError, DatabaseRefusalError, RaftbookError

_LOCK_S: Final = 30
_MOST_NAME_BYTES: Final = 63
_CHECK_LOGIN: Final = "check TARGET, that the server runs, and the password in PGPASSWORD or ~/.pgpass"
_CHECK_RIGHTS: Final = "give a --schema that the user owns, or a new one if it has CREATE on the database"
_CHECK_ADDITIONS: Final = "remove the rows or constraints that others have added, and let their columns allow null"
_CHECK_FILE: Final = "check the file and its folder, or name another one"

_OLDEST_SQLITE: Final = (3, 24, 0)
"""The first version with ON CONFLICT DO UPDATE."""
_SQLITE_AWAY: Final = ("BUSY", "LOCKED", "PROTOCOL", "FULL")
_SQLITE_ADVICE: Final = {
    "CANTOPEN": _CHECK_FILE,
    "NOTADB": _CHECK_FILE,
    "READONLY": "this user must be able to write the file and its folder",
    "IOERR": "check that the disk has room, and that the file is not on a network drive",
    "CORRUPT": "restore the file, or name another one",
    "CONSTRAINT": _CHECK_ADDITIONS,
}
_IN_VIEWS: Final[Mapping[Kind, str]] = {
    "decimal": 'CAST("{}" AS REAL)',  # With NUMERIC, 10.00 / 4 would be 2.
    # Matches the format of datetime(). Truncates to milliseconds, since SQLite could round up into the next day.
    "time": """replace(replace(substr("{}", 1, 23), 'T', ' '), '.000', '')""",
}

_READ_ONLY: Final = "25006"
_OF_A_POOLER: Final = "08P01"
"""The SQLSTATE that PgBouncer gives all its errors, including a login that the server refused."""
_AWAY: Final = ("08", "25P03", "40", "53", "55006", "55P03", "57P")
"""SQLSTATE prefixes of transient errors: lost connections, deadlocks, lack of room, locks and shutdowns."""
_REFUSALS: Final = {
    _READ_ONLY: "the server is read-only; make it writable, or name the primary server in TARGET",
    "25P04": "raise transaction_timeout for this user",
    "57014": "raise statement_timeout for this user",
}
_ADVICE: Final = {
    "22P05": "the encoding of the database lacks a character; move the copy to a database with ENCODING 'UTF8'",
    "23": _CHECK_ADDITIONS,
    "3F": _CHECK_RIGHTS,
    "42501": _CHECK_RIGHTS,
    "42P01": "restore the table, or give another --schema",
    "42703": "restore the column, or give another --schema",
    "": "the log of the server may say more",
}
"""Advice for the user, by SQLSTATE prefix."""
_REFUSED_LOGIN: Final = re.compile(
    "authentication failed|no password supplied|pg_hba.conf|not permitted|permission denied|does not exist"
    "|no such (database|user)|certificate|read-only"
)
"""Matches the text of a refused login, since libpq gives no SQLSTATE for it. Other failed connections are retried."""
_OF_THE_USER: Final = ("role", "search_path", "statement_timeout", "lock_timeout", "default_transaction_read_only")
"""Settings that each transaction resets, since another program may have changed them on a pooled connection."""
_CREATION_LOCK: Final = int.from_bytes(b"raftbook")


class Driver(Protocol):
    """A database connection. SQL uses `?` for parameters. `name` appears in messages, and has no password."""

    name: str
    elsewhere: str
    """Advice for error messages on how to start a new copy, such as "name another file"."""

    @property
    def types(self) -> Mapping[Kind, str]: ...
    def transaction(self) -> contextlib.AbstractContextManager[None]:
        """Opens a transaction, connecting first if needed. Raises DatabaseAwayError if transient, or DatabaseError."""

    def execute(self, sql: str, parameters: Sequence[object] = ()) -> list[Row]: ...
    def update(self, sql: str, parameters: Sequence[object] = ()) -> int:
        """Executes a statement, and returns the number of changed rows."""

    def execute_many(self, sql: str, rows: Sequence[Row]) -> None: ...
    def insert(self, table: str, columns: str, rows: Sequence[Row]) -> None: ...
    def columns_of(self, table: str) -> list[str]:
        """Returns the table's column names, or [] if the table does not exist."""

    def begin_creation(self) -> None:
        """Takes a lock until the transaction ends, so that only one process creates the tables."""

    def begin_change(self) -> None:
        """Sets a lock timeout for a schema change, since a waiting ALTER TABLE blocks new readers of the table."""

    def add_views(self, *, are_new: bool) -> None:
        """Creates the missing views; call it after adding columns. With `are_new`, an existing view is an error."""

    def settle_in(self) -> None:
        """Applies persistent database settings. Called outside a transaction, after checking the tables are ours."""

    def close(self) -> None: ...


def driver_for(target: str, schema: str | None) -> Driver:
    """Returns the driver, or raises WrongUsageError or DatabaseError. Errors omit `target`: it may have a password."""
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
        if sqlite3.sqlite_version_info < _OLDEST_SQLITE:
            has, needs = (".".join(map(str, one)) for one in (sqlite3.sqlite_version_info, _OLDEST_SQLITE))
            raise DatabaseError(
                f"this Python has SQLite {has}, and a copy needs {needs}; use a newer Python, or PostgreSQL"
            )
        self.name = str(file)
        self._connection: Any = None

    def _check_rights(self) -> None:
        """Raises if a database file is read-only. SQLite would create read-only -wal and -shm files, and fail later."""
        files = (f"{os.path.realpath(self.name)}{ending}" for ending in ("", "-wal", "-shm"))
        if closed := [file for file in files if os.access(file, os.F_OK) and not os.access(file, os.W_OK)]:
            raise DatabaseError(f"this user must be able to write {' and '.join(closed)}; use chmod or chown")

    @contextlib.contextmanager
    def transaction(self) -> Iterator[None]:
        try:
            if self._connection is None:
                self._check_rights()
                # A new copy is for its owner alone. SQLite reports why a file cannot be made.
                with contextlib.suppress(OSError):
                    os.close(os.open(os.path.realpath(self.name), os.O_CREAT | os.O_EXCL, 0o600))
                self._connection = sqlite3.connect(self.name, timeout=_LOCK_S, isolation_level=None)
            with self._connection:
                self._connection.execute("BEGIN IMMEDIATE")
                yield
        except sqlite3.Error as error:
            # Errors from Python's sqlite3 module itself have no `sqlite_errorname`.
            kind, told = getattr(error, "sqlite_errorname", "_").split("_")[1], f"{self.name}: {error}"
            if kind in _SQLITE_AWAY:
                raise DatabaseAwayError(told) from error
            raise DatabaseError(f"{told}; {_SQLITE_ADVICE[kind]}" if kind in _SQLITE_ADVICE else told) from error

    def execute(self, sql: str, parameters: Sequence[object] = ()) -> list[Row]:
        return list(self._connection.execute(sql, parameters))

    def update(self, sql: str, parameters: Sequence[object] = ()) -> int:
        return int(self._connection.execute(sql, parameters).rowcount)

    def execute_many(self, sql: str, rows: Sequence[Row]) -> None:
        self._connection.executemany(sql, rows)

    def insert(self, table: str, columns: str, rows: Sequence[Row]) -> None:
        self.execute_many(f"INSERT INTO {table} ({columns}) VALUES ({', '.join('?' * len(rows[0]))})", rows)  # noqa: S608

    def columns_of(self, table: str) -> list[str]:
        return [name for (name,) in self.execute("SELECT name FROM pragma_table_info(?)", [table])]

    def begin_creation(self) -> None:
        """Does nothing: each transaction locks the whole file."""

    def begin_change(self) -> None:
        """Does nothing: readers do not wait for a writer."""

    def add_views(self, *, are_new: bool) -> None:
        """Adds views that compare numbers and times by value. The tables store them as exact text."""
        for table, (kinds, *_) in TABLES.items():
            if _IN_VIEWS.keys().isdisjoint(kinds.values()):
                continue
            view = f"{table}_numeric"
            names = [name for name in self.columns_of(table) if name in kinds]
            if found := self.columns_of(view):
                if are_new:
                    raise DatabaseError(f"this release adds the view {view} to {self.name}; rename yours first")
                added = names[len(found) :]
                if not added or [*found, *added] != names or not ADDED.get(table, {}).keys() >= {*added}:
                    continue
                self.execute(f"DROP VIEW {view}")  # This view is from an earlier schema version.
            columns = ", ".join((_IN_VIEWS.get(kinds[name], '"{}"') + ' AS "{}"').format(name, name) for name in names)
            self.execute(f"CREATE VIEW {view} AS SELECT {columns} FROM {table}")  # noqa: S608

    def settle_in(self) -> None:
        """Turns on the write-ahead log, so that readers and the copier do not block each other."""
        with contextlib.suppress(sqlite3.OperationalError):  # The file is in use. The next start tries again.
            self.execute("PRAGMA journal_mode = WAL")

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()


class Postgres:
    """The PostgreSQL driver. No setting, lock or prepared statement outlives a transaction, so poolers work."""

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
            import psycopg  # noqa: PLC0415 (it is optional)
        except ImportError as error:
            raise WrongUsageError('PostgreSQL needs another package: pip install "psycopg[binary]"') from error
        try:
            settings = psycopg.conninfo.conninfo_to_dict(url)
        except psycopg.Error:
            settings = None
        # Refuse an unescaped @ or / in a password: libpq would take part of it as the host or database, and print it.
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
        if schema == "$user":
            raise WrongUsageError("--schema: $user has a special meaning in PostgreSQL; give the name of the schema")
        if "password" in settings:
            tell("other users of this machine can see a password on the command line; use PGPASSWORD or ~/.pgpass")
        self.name = "PostgreSQL" if schema is None else f"the schema {schema}"
        self._psycopg, self._url, self._schema = psycopg, url, schema
        self._connection: Any = None
        self._has_connected = False
        self._is_named = "PGAPPNAME" in os.environ or any(key.endswith("application_name") for key in settings)

    def _connect(self) -> None:
        given = self._psycopg.conninfo.conninfo_to_dict(self._url)
        # These TCP timeouts let the copier notice a server that has vanished.
        settings: dict[str, Any] = {"keepalives_idle": 10, "tcp_user_timeout": _LOCK_S * 1_000}
        settings["connect_timeout"] = os.environ.get("PGCONNECT_TIMEOUT", "10")
        if "," in str(given.get("host", os.environ.get("PGHOST"))):
            settings["target_session_attrs"] = os.environ.get("PGTARGETSESSIONATTRS", "read-write")
        # Force UTF8. Otherwise, psycopg returns text as bytes if the database's encoding is SQL_ASCII.
        settings |= {**given, "client_encoding": "UTF8"}
        self._connection = self._psycopg.connect(**settings, autocommit=True, prepare_threshold=None)
        self._connection.isolation_level = self._psycopg.IsolationLevel.READ_COMMITTED
        self._connection.read_only = False
        self._has_connected = True

    def _set_up_transaction(self) -> None:
        """Applies this transaction's settings. If the copier hangs, the idle timeout releases its locks."""
        defaults = "".join(f"SET LOCAL {name} TO DEFAULT; " for name in _OF_THE_USER)
        # SET LOCAL, since a connection pooler would pass a session's application name on to other programs.
        name = "" if self._is_named else "SET LOCAL application_name = raftbook; "
        self.execute(f"{defaults}{name}SET LOCAL idle_in_transaction_session_timeout = '{_LOCK_S}s'")
        self._schema = self._schema or self.execute("SELECT current_schema()")[0][0] or "public"
        # Search only our schema. List pg_temp last, since temporary tables would otherwise come first.
        self.execute(
            "SELECT set_config('search_path', quote_ident(?) || ', pg_temp', true), "
            "set_config('transaction_read_only', current_setting('default_transaction_read_only'), true)",
            [self._schema],
        )

    @contextlib.contextmanager
    def transaction(self) -> Iterator[None]:
        has_begun = False
        try:
            if self._connection is None:
                self._connect()
            with self._connection.transaction():
                has_begun = True
                self._set_up_transaction()
                yield
        except self._psycopg.Error as error:
            told = f"PostgreSQL: {error.diag.message_primary or ' '.join(str(error).split())}".rstrip(".")
            is_standby = not has_begun and isinstance(error, self._psycopg.errors.FeatureNotSupported)
            failure = self._failure(told, _READ_ONLY if is_standby else error.sqlstate or "")
            self.close()
            raise failure from None

    def _failure(self, told: str, state: str) -> RaftbookError:
        if self._connection is None or state == _OF_A_POOLER:
            if self._has_connected and not _REFUSED_LOGIN.search(told):
                return DatabaseAwayError(told)
            return DatabaseRefusalError(f"{told}; {_REFUSALS[_READ_ONLY] if 'read-only' in told else _CHECK_LOGIN}")
        if state in _REFUSALS:
            return DatabaseRefusalError(f"{told}; {_REFUSALS[state]}")
        if self._connection.closed or state.startswith(_AWAY):
            return DatabaseAwayError(told)
        return DatabaseError(f"{told}; {next(text for start, text in _ADVICE.items() if state.startswith(start))}")

    def execute(self, sql: str, parameters: Sequence[object] = ()) -> list[Row]:
        cursor = self._connection.execute(sql.replace("?", "%s"), parameters or None)
        return list(cursor) if cursor.description else []

    def update(self, sql: str, parameters: Sequence[object] = ()) -> int:
        return int(self._connection.execute(sql.replace("?", "%s"), parameters or None).rowcount)

    def execute_many(self, sql: str, rows: Sequence[Row]) -> None:
        self._connection.cursor().executemany(sql.replace("?", "%s"), rows)

    def insert(self, table: str, columns: str, rows: Sequence[Row]) -> None:
        with self._connection.cursor().copy(f"COPY {table} ({columns}) FROM STDIN") as copy:
            for row in rows:
                copy.write_row(row)

    def columns_of(self, table: str) -> list[str]:
        """Returns the table's columns. The query names the schema, so that missing rights raise an error."""
        sql = (
            "SELECT attname FROM pg_attribute WHERE attrelid = to_regclass(quote_ident(?) || '.' || ?) "
            "AND attnum > 0 AND NOT attisdropped"
        )
        return [name for (name,) in self.execute(sql, [self._schema, table])]

    def begin_creation(self) -> None:
        self.execute("SELECT pg_advisory_xact_lock(?)", [_CREATION_LOCK])
        if not self.execute("SELECT 1 FROM pg_namespace WHERE nspname = ?", [self._schema]):
            sql = self._psycopg.sql
            self._connection.execute(sql.SQL("CREATE SCHEMA {}").format(sql.Identifier(str(self._schema))))

    def begin_change(self) -> None:
        self.execute("SET LOCAL lock_timeout = '1s'")

    def add_views(self, *, are_new: bool) -> None:
        """Does nothing: PostgreSQL has native number and time types, so it needs no views."""

    def settle_in(self) -> None:
        """Does nothing: PostgreSQL needs no persistent settings."""

    def close(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()
