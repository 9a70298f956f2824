"""`raftbook history follow` copies each row into a real PostgreSQL exactly once, whatever is killed."""

import asyncio
import contextlib
import subprocess
from collections import Counter
from decimal import Decimal
from unittest import mock

import psycopg
import pytest

from cli.display.errors import WrongUsageError
from cli.extras.follow.drivers import Postgres
from raftbook.client import connect
from raftbook.errors import DatabaseAwayError, DatabaseError, DatabaseRefusalError
from raftbook.extras.local_cluster.local_cluster import ACME
from raftbook.serving.api.http import history
from raftbook.vocabulary.commands import AddAsset, Deposit
from raftbook.vocabulary.types import Number
from tests.cli.served_node import served_node
from tests.support.cli.follow import BETS, FEES, PAST, PROOF, REFUND, VOLUME, adjust, follow
from tests.support.contracts import trade
from tests.support.database_copy import as_last_release, assert_equals_exports
from tests.support.postgres import NEEDS_PGBOUNCER, NEEDS_POSTGRES, PASSWORD, postgres
from tests.support.waiting import until
from tests.system.clients import Clients, accounts_of
from tests.system.raftbook_command import command_of, environment, raftbook
from tests.system.system_cluster import DEADLINE_S

pytestmark = [pytest.mark.system, NEEDS_POSTGRES]

MARKET = {
    "assets": [AddAsset("COIN", 0), AddAsset("USD", 2)],
    "instruments": [ACME._replace(base_asset="COIN", quote_asset="USD", taker_fee=Number(1, 1), fee_account="venue")],
    "deposits": [Deposit(name, asset, Number(10**9, 0), asset) for name in accounts_of(4) for asset in ("COIN", "USD")],
}
SCHEMA = "Our Venue"
COUNTS = "SELECT (SELECT count(*) FROM trades), count(*), (SELECT count(DISTINCT trade_id) FROM ledger) FROM fills"


def opened(server):
    return psycopg.connect(server.url, autocommit=True, options=r'-c search_path="Our\ Venue"')


@pytest.mark.long
async def test_the_tables_equal_the_exports_after_follower_database_and_leader_were_killed(make_cluster, tmp_path):
    cluster = make_cluster(**MARKET)
    leader = await cluster.start_and_elect()
    url, log = ",".join(map(cluster.url, [leader, *cluster.others(leader)])), tmp_path / "followers.log"

    def run(*arguments):
        finished = raftbook(*arguments, "--url", url, folder=tmp_path)
        assert finished.returncode == 0, finished.stderr
        return finished.stdout

    with postgres() as server, contextlib.ExitStack() as stack:
        follow = ("history", "follow", server.url, "--schema", SCHEMA)

        def start():
            output = stack.enter_context(log.open("a"))
            process = subprocess.Popen(command_of(*follow, "--url", url), env=environment(), stderr=output)
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        def copied():
            """A reader never sees a trade without its fills and ledger lines."""
            with opened(server) as database, contextlib.suppress(psycopg.errors.UndefinedTable):
                trades, fills, in_ledger = database.execute(COUNTS).fetchone()
                assert (fills, in_ledger) == (2 * trades, trades)
                return trades
            return 0

        async def goes_on():
            before = copied()
            await until(lambda: copied() > before + 20, "more trades in the database", deadline_s=DEADLINE_S)

        async with Clients(cluster) as clients, clients.trading():
            first, second = start(), start()
            await until(lambda: log.read_text().count("up to date") == 2, "both followers", deadline_s=DEADLINE_S)
            await goes_on()
            await asyncio.to_thread(server.kill)
            await until(lambda: "trying again" in log.read_text(), "that a follower notices it", deadline_s=DEADLINE_S)
            await asyncio.to_thread(server.start)
            await goes_on()
            first.kill()
            cluster.kill(leader)
            await goes_on()
            assert second.poll() is None, log.read_text()
            second.kill()
            cluster.start(leader)
            start()
            await goes_on()
        await cluster.wait_for_rest()
        await asyncio.to_thread(run, *follow, "--once")
        assert PASSWORD not in log.read_text()
        with opened(server) as database:
            counts = await asyncio.to_thread(assert_equals_exports, database, url, run)
            assert counts["trades"] > 80
            await asyncio.to_thread(assert_the_queries_of_the_manual, database, url)


def assert_the_queries_of_the_manual(database, url):
    (last_day,) = database.execute("SELECT max(timestamp) FROM trades").fetchone()  # The test may pass midnight.
    day_ns, fees = 86_400 * 10**9, Counter()
    with connect(url) as client:
        fills = [fill for page in client.history("fills") for fill in page]
    for fill in fills:
        fees[fill["account"], "USD"] += Decimal(fill["fee"])
    today = [
        one for one in fills if one["side"] == "buy" and one["timestamp"] // day_ns == fills[-1]["timestamp"] // day_ns
    ]
    quantity = sum(Decimal(fill["quantity"]) for fill in today)
    value = sum(Decimal(fill["quantity"]) * Decimal(fill["price"]) for fill in today)
    assert database.execute(VOLUME.replace("now()", "%s"), [last_day]).fetchall() == [
        ("ACME", len(today), quantity, value)
    ]
    assert {(account, asset): total for account, asset, total in database.execute(FEES)} == +fees != {}
    assert database.execute(PROOF).fetchall() == []
    database.execute("DELETE FROM ledger WHERE id = 1")
    assert len(database.execute(PROOF).fetchall()) == 1


async def test_the_follower_exits_on_a_wrong_password_or_a_table_that_it_did_not_create(make_cluster, tmp_path):
    cluster = make_cluster(node_count=1)
    await cluster.start_and_elect()

    def follow(target, **variables):
        arguments = ("history", "follow", target, "--once", "--url", cluster.url("n1"))
        return raftbook(*arguments, folder=tmp_path, variables=variables)

    with postgres() as server, psycopg.connect(server.url, autocommit=True) as database:
        refused = follow(server.url.replace(PASSWORD, "mistyped"))
        assert (refused.returncode, "password authentication failed" in refused.stderr) == (1, True)
        assert "other users of this machine can see a password" in refused.stderr
        assert "the password in PGPASSWORD" in refused.stderr
        assert "mistyped" not in refused.stderr
        database.execute("CREATE TABLE orders (pizza text)")
        refused = follow(server.url)
        assert (refused.returncode, "has a table orders that raftbook did not make" in refused.stderr) == (1, True)
        assert database.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'public'").fetchall() == [
            ("orders",)
        ]
        database.execute("DROP TABLE orders")
        assert follow(server.url.replace(f":{PASSWORD}", ""), PGPASSWORD=PASSWORD).returncode == 0
        await asyncio.to_thread(assert_an_earlier_copy_is_converted, server)


def assert_an_earlier_copy_is_converted(server):
    """The follower of the last release has passed the corrections and a refund."""
    commands = (*PAST, *trade("ACME", "5", "1"), *BETS, REFUND)
    with served_node(*commands, prepare=adjust) as url, opened(server) as database:
        assert follow(url, server.url, "--schema", SCHEMA).exit_code == 0
        as_last_release(database)
        with opened(server) as reader, reader.transaction(), mock.patch("cli.extras.follow.copier.PATIENCE_S", -1):
            reader.execute("SELECT count(*) FROM fills")
            waited = follow(url, server.url, "--schema", SCHEMA)
        assert (waited.exit_code, "once no other program has them open" in waited.stderr) == (1, True)
        assert follow(url, server.url, "--schema", SCHEMA).exit_code == 0
        corrected = database.execute("SELECT trade_id FROM fills WHERE corrected ORDER BY 1").fetchall()
        assert corrected == [(2,), (2,), (8,), (8,)]
        prices = database.execute("SELECT corrected_price FROM settlements WHERE NOT refunded").fetchall()
        assert prices == [(Decimal("0.9"),)] * 2
        assert database.execute("SELECT count(*) FROM fills WHERE refunded").fetchall() == [(4,)]
        assert database.execute(VOLUME.replace("now()", "'2023-11-14'")).fetchall()[-1][:2] == ("SPOT", 5)
        assert database.execute(PROOF).fetchall() == []


SESSION = (
    "SELECT pg_backend_pid(), current_user, (SELECT count(*) FROM pg_prepared_statements), "
    "(SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'), "
    "(SELECT json_object_agg(name, setting) FROM pg_settings)"
)
LEFT_BY_OTHERS = (
    "CREATE SCHEMA shop; CREATE TEMP TABLE orders (pizza text); SET search_path = shop; CREATE ROLE guest; "
    "SET ROLE guest; SET default_transaction_read_only = on; SET default_transaction_isolation = serializable"
)


@NEEDS_PGBOUNCER
def test_behind_a_connection_pooler_the_follower_neither_sets_nor_needs_session_state(monkeypatch):
    """The database is in SQL_ASCII, as initdb makes it without a locale."""
    monkeypatch.setattr(history, "STRETCH_ITEMS", 3)
    with postgres() as server, server.pooler() as pooler, served_node(*PAST) as url:
        with opened(server) as database:
            database.execute("CREATE DATABASE plain ENCODING SQL_ASCII LOCALE 'C' TEMPLATE template0")
        target = pooler.removesuffix("postgres") + "plain"
        with psycopg.connect(target, autocommit=True, prepare_threshold=None) as other:
            for schema, more in (('"Our Venue"', ("--schema", SCHEMA)), ("public", ())):
                before = other.execute(SESSION).fetchall()
                for _ in range(2):
                    finished = follow(url, target, *more)
                    assert finished.exit_code == 0, finished.stderr
                assert other.execute(SESSION).fetchall() == before
                other.execute("RESET ROLE")
                assert other.execute(f"SELECT count(*) FROM {schema}.orders").fetchone() == (9,)
                if more:
                    other.execute(LEFT_BY_OTHERS)


def test_each_postgresql_error_is_classified_as_temporary_or_fatal_with_its_cause():
    def attempt(sql):
        with driver.transaction():
            driver.columns_of("trades")
            driver.execute(sql)

    def fails(kind, words, sql="CREATE TABLE mine ()"):
        with pytest.raises(kind, match=words) as raised:
            attempt(sql)
        assert type(raised.value) is kind

    with postgres() as server, psycopg.connect(server.url, autocommit=True) as owner:
        owner.execute(f"CREATE ROLE copier LOGIN PASSWORD '{PASSWORD}'; CREATE SCHEMA venue")
        with contextlib.closing(Postgres(server.url.replace("raftbook:", "copier:"), "venue")) as driver:
            fails(DatabaseError, "permission denied for schema venue; give a --schema that the user owns")
            owner.execute("ALTER SCHEMA venue OWNER TO copier")
            too_wide = "SELECT " + ", ".join("1" * 2_000)
            fails(DatabaseError, "target lists can have at most", too_wide)
            fails(DatabaseAwayError, "terminating connection", "SELECT pg_terminate_backend(pg_backend_pid())")
            fails(
                DatabaseRefusalError, "raise statement_timeout", "SET LOCAL statement_timeout = 1; SELECT pg_sleep(60)"
            )
            owner.execute("ALTER ROLE copier SET default_transaction_read_only = on")
            fails(DatabaseRefusalError, "the server is read-only")
            owner.execute("ALTER ROLE copier RESET ALL; ALTER ROLE copier CONNECTION LIMIT 0")
            fails(DatabaseAwayError, "too many connections")
            owner.execute("ALTER ROLE copier CONNECTION LIMIT -1 PASSWORD 'rotated'")
            fails(DatabaseRefusalError, "password authentication failed")
        with pytest.raises(WrongUsageError, match="give the name of the schema"):
            Postgres(server.url, "$user")
        server.restart_as_standby()
        with contextlib.closing(Postgres(server.url, None)) as driver:
            fails(DatabaseRefusalError, "during recovery; the server is read-only")
        address = f"127.0.0.1:{server.port}"
        with contextlib.closing(Postgres(server.url.replace(address, f"{address},{address}"), None)) as driver:
            fails(DatabaseRefusalError, "session is read-only.* name the primary")
