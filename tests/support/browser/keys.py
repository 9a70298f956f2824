"""A cluster that requires keys, and a page that signs in with one."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import msgspec
from playwright.async_api import Page

from raftbook.cluster.config.cluster import LimitsConfig, RankingConfig, SecurityConfig
from raftbook.security.signing import ApiKey, derive_public_key, format_key
from raftbook.vocabulary.commands import CreateKey
from raftbook.vocabulary.types import Role
from tests.browser.conftest import ASSETS, INSTRUMENTS
from tests.support.certificates import security_of
from tests.support.prepared_processes import PreparedCluster

KEYS = {
    "operator": ApiKey(Role.ADMIN, "adminkey", bytes(range(32))),
    "trader": ApiKey(Role.TRADE, "tradekey", bytes(range(1, 33))),
    "watcher": ApiKey(Role.READ, "readkey0", bytes(range(2, 34))),
    "viewer": ApiKey(Role.READ, "viewkey0", bytes(range(3, 35))),
}
ACCOUNTS = {"operator": ("*",), "trader": ("alice",), "watcher": ("alice",), "viewer": ()}


@asynccontextmanager
async def guarded_cluster(
    folder: Path, node_count: int, *, instruments: tuple = INSTRUMENTS, ranking: bool = False, tls: bool = False
) -> AsyncIterator[PreparedCluster]:
    """It requires keys. By default, it has markets with and without money."""
    keys = tuple(
        CreateKey(key.key_id, name, key.role, ACCOUNTS[name], derive_public_key(key.secret))
        for name, key in KEYS.items()
    )
    limits = LimitsConfig(storage_reserve_bytes=1 << 20)
    market = {"assets": ASSETS, "instruments": instruments}
    with PreparedCluster(folder, node_count=node_count, limits=limits, **market) as cluster:
        security = security_of(folder / "tls", cluster.node_ids) if tls else SecurityConfig(require_keys=True)
        cluster.config = msgspec.structs.replace(cluster.config, security=security, keys=keys)
        cluster.config = msgspec.structs.replace(cluster.config, ranking=RankingConfig(enabled=ranking))
        cluster.read_key = format_key(KEYS["watcher"])
        await cluster.start_and_elect()
        yield cluster


async def use_key(page: Page, text: str) -> None:
    await page.fill("#key-text", text)
    await page.get_by_role("button", name="Use this key").click()
