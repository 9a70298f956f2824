"""`raftbook node new-admin-key` with real nodes, and the refusal for an operator who turns keys off instead."""

import asyncio
import json

import pytest
from msgspec.structs import replace

from raftbook import RaftbookClient
from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.security.signing import format_key
from raftbook.vocabulary.commands import RevokeKey
from raftbook.vocabulary.types import Role
from tests.support.api_keys import creation_of, key_of
from tests.system.raftbook_command import raftbook
from tests.system.system_cluster import DEADLINE_S

pytestmark = pytest.mark.system

LOST, READER = key_of(Role.ADMIN, "admin001"), key_of(Role.READ, "reader01")


@pytest.mark.parametrize("node_count", [1, 3])
async def test_a_new_admin_key_can_revoke_the_lost_key(make_cluster, node_count):
    cluster = make_cluster(node_count=node_count, security=SecurityConfig(require_keys=True))
    cluster.config = replace(cluster.config, keys=(creation_of(LOST, "*"), creation_of(READER, "*")))
    cluster.read_key = format_key(READER)
    await cluster.start_and_elect()
    await cluster.wait_for_rest()
    await cluster.terminate("n1")
    where = ("--config", str(cluster.config_path("n1")), *(("--id", "n1") if node_count > 1 else ()))
    done = await asyncio.to_thread(raftbook, "node", "new-admin-key", *where, "-o", "json", folder=cluster.folder)
    assert done.returncode == 0, done.stderr
    cluster.start("n1")
    await cluster.wait_for_ready("n1", deadline_s=DEADLINE_S)
    await cluster.wait_for_rest()
    async with RaftbookClient(cluster.url("n1"), api_key=json.loads(done.stdout)["key"]) as client:
        assert (await client.submit(RevokeKey(LOST.key_id)))["status"] == "accepted"
        assert "recovered@n1" in [key["name"] for key in await client.keys()]
    await cluster.wait_for_rest()


async def test_a_node_behind_a_proxy_starts_without_keys_only_if_the_proxy_has_a_login(make_cluster):
    cluster = make_cluster(node_count=1, security=SecurityConfig(trusted_proxies=("127.0.0.1",)))
    cluster.start("n1")
    assert await cluster.removed("n1") == 1
    assert "set require_keys = true" in cluster.log_path("n1").read_text()
    assert not cluster.data_folder("n1").exists()
    cluster = make_cluster(node_count=1, security=replace(cluster.config.security, proxy_has_login=True))
    await cluster.start_and_elect()
