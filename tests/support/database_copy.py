"""Compares a copy in a database with the exports of its cluster."""

import json
import re
import sqlite3
from collections import Counter
from decimal import Decimal

from cli.display.spreadsheet import COLUMNS, kinds_of_columns
from raftbook.client import connect

_READ = {"decimal": Decimal, "flag": bool, "integer": int, "time": int, "text": str}


def _exact(kinds, rows):
    readers = [_READ[kind] for kind in kinds.values()]
    return Counter(
        tuple(
            None if value is None and read is not bool else read(value)
            for read, value in zip(readers, row, strict=True)
        )
        for row in rows
    )


def as_version_4(database):
    """Makes the copy one that release 0.15.0 wrote."""
    of_holds = ("held_amount", "expires_at", "captured_in_parts", "expires_at_ns")
    for table, added in (("transfers", ["hold_reference"]), ("ledger", ["owner"]), ("holds", of_holds)):
        if isinstance(database, sqlite3.Connection):
            ((view,),) = database.execute(f"SELECT sql FROM sqlite_master WHERE name = '{table}_numeric'")
            database.execute(f"DROP VIEW {table}_numeric")
            database.execute(re.sub(rf', [^,]*"{added[0]}".* FROM ', " FROM ", view))
        for column in added:
            database.execute(f"ALTER TABLE {table} DROP COLUMN {column}")
    database.execute("UPDATE raftbook_position SET version = 4")


def as_version_3(database):
    """Makes the copy one that releases 0.8.0 to 0.14.0 wrote."""
    as_version_4(database)
    added = ("list_account", "leg", "captured")
    if isinstance(database, sqlite3.Connection):
        ((view,),) = database.execute("SELECT sql FROM sqlite_master WHERE name = 'transfers_numeric'")
        database.execute("DROP VIEW holds_numeric")
        database.execute("DROP VIEW transfers_numeric")
        database.execute(view.replace("".join(f', "{name}" AS "{name}"' for name in added), ""))
    database.execute("DROP TABLE holds")
    for column in added:
        database.execute(f"ALTER TABLE transfers DROP COLUMN {column}")
    database.execute("UPDATE raftbook_position SET version = 3")


def as_version_2(database):
    """Makes the copy one that releases 0.5.0 to 0.7.0 wrote."""
    as_version_3(database)
    for table in ("fills", "settlements"):
        if isinstance(database, sqlite3.Connection):
            ((view,),) = database.execute(f"SELECT sql FROM sqlite_master WHERE name = '{table}_numeric'")
            database.execute(f"DROP VIEW {table}_numeric")
            database.execute(view.replace(', "refunded" AS "refunded"', ""))
        database.execute(f"ALTER TABLE {table} DROP COLUMN refunded")
    database.execute("UPDATE raftbook_position SET version = 2")


def as_last_release(database):
    """Makes the copy one of version 1, which release 0.4.0 wrote."""
    as_version_2(database)
    if isinstance(database, sqlite3.Connection):
        for (view,) in database.execute("SELECT name FROM sqlite_master WHERE type = 'view'").fetchall():
            database.execute(f"DROP VIEW {view}")
    for table, column in (
        *(("trades", "corrected"), ("fills", "corrected"), ("settlements", "corrected_price")),
        *(("ledger", "adjustment_id"), ("ledger", "explanation"), ("ledger", "dividend_asset")),
    ):
        database.execute(f"ALTER TABLE {table} DROP COLUMN {column}")
    database.execute("UPDATE raftbook_position SET version = 1")


def assert_equals_exports(database, url, raftbook, api_key=None):
    """Returns the number of rows of each table. `raftbook` runs a command at the cluster, and returns its output."""
    with connect(url, api_key=api_key) as client:
        balances = {(one["account"], one["asset"]): Decimal(one["balance"]) for one in client.balances()}
    counts = {}
    for what in COLUMNS:
        accounts = sorted({account for account, _ in balances}) if what == "ledger" else [None]
        exported = [
            json.loads(line)
            for account in accounts
            for line in raftbook(
                "history", "export", "--what", what, "--format", "jsonl", *(("--account", account) if account else ())
            ).splitlines()
        ]
        kinds = kinds_of_columns(what)
        if what == "ledger":
            del kinds["hold_reference"]
        names = [f'"{name}_ns"' if kind == "time" else f'"{name}"' for name, kind in kinds.items()]
        copied = database.execute(f"SELECT {', '.join(names)} FROM {what}").fetchall()
        assert _exact(kinds, copied) == _exact(kinds, (map(row.get, kinds) for row in exported)), what
        counts[what] = len(copied)
    held = {
        (account, asset): Decimal(balance) for account, asset, balance in database.execute("SELECT * FROM balances")
    }
    assert {key: value for key, value in held.items() if value} == {
        key: value for key, value in balances.items() if value
    }
    return counts
