"""jspurefix and simplefix, unchanged, against three real nodes that require keys and TLS."""

import json

import pytest
from msgspec.structs import replace

from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.security.signing import format_key
from raftbook.vocabulary.types import Role
from tests.support.api_keys import creation_of, key_of
from tests.support.certificates import make_certificates
from tests.support.fix_text import has
from tests.system.fix_engines.engines import freeze_jspurefix, hand_written, jspurefix, order, serve_fix, trade
from tests.system.raftbook_command import raftbook
from tests.system.system_cluster import SystemCluster

pytestmark = [pytest.mark.system, pytest.mark.xdist_group("fix with keys")]

OPERATOR, TRADER = key_of(Role.ADMIN, "operator1"), key_of(Role.TRADE, "trader001")
MONITOR = key_of(Role.READ, "monitor01")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("fix")
    make_certificates(folder / "certs", ["n1", "n2", "n3"])
    files = {"ca_file": "ca.pem", "certificate_file": "{id}.pem", "key_file": "{id}.key"}
    security = SecurityConfig(require_keys=True, **{key: str(folder / "certs" / name) for key, name in files.items()})
    with SystemCluster(folder, security=security) as made:
        keys = creation_of(OPERATOR, "*"), creation_of(MONITOR, "*"), creation_of(TRADER, "alice", "bob", "carol")
        made.config, made.read_key = replace(made.config, keys=keys), format_key(MONITOR)
        made.enable_fix()
        yield made


def logon_of(cluster: SystemCluster, account: str) -> dict[str, str]:
    command = ("fix", "password", account, "RAFTBOOK", "--output", "json")
    ended = raftbook(*command, folder=cluster.folder, variables={"RAFTBOOK_API_KEY": format_key(TRADER)})
    assert ended.returncode == 0, ended.stderr
    return json.loads(ended.stdout)


async def test_a_client_written_with_simplefix_trades(cluster):
    await serve_fix(cluster)
    async with hand_written(cluster, "n3", logon_of(cluster, "carol")) as carol:
        await trade(carol)


async def test_jspurefix_trades_and_continues_at_another_node(cluster):
    await serve_fix(cluster)
    logon = logon_of(cluster, "alice")
    async with hand_written(cluster, "n3", logon_of(cluster, "bob")) as bob:
        async with jspurefix(cluster, "n1", logon) as first:
            await trade(first)
            await first.ask(order("resting", 1, 3), "150=0|11=resting")
            await first.catch_up()
            await freeze_jspurefix(cluster, first)  # It never reads the first fill.
            await bob.ask(order("first", 2, 1), "150=F")
            await cluster.wait_for_rest()
            cluster.kill("n1")
        await serve_fix(cluster)
        await bob.ask(order("second", 2, 1), "150=F")
    async with jspurefix(cluster, "n2", logon) as second:
        await second.expect("got|150=F|14=2")
        await second.ask("35=F|11=last|41=resting|55=ACME|54=1", "150=4|11=last")
        await second.log_out()
    assert first.rejects + second.rejects == []
    assert not has(await second.expect("sent|35=A"), "34=1")
    got = [line for line in second.lines if has(line, "got")]
    assert len(got) == 3, got
    assert all(map(has, got, ("150=F|14=1|43=Y", "150=F|14=2", "150=4|14=2"), strict=False)), got
