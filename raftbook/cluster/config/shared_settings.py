"""Lists the settings that must be equal on all nodes. replication/network/settings.py compares them."""

import hmac
from pathlib import Path
from typing import Final
from zlib import crc32

from raftbook.cluster.config.cluster import Config
from raftbook.cluster.replication.network.settings import ALLOW_WEAKER_NODES, REQUIRE_CLIENT_CERTIFICATES, REQUIRE_KEYS
from raftbook.security.hmac_secrets import read_master

DURABILITY: Final = "[cluster] durability"
"""The name of the one setting that only voters compare, since no order waits for an observer's disk."""


def shared_settings(config: Config) -> dict[str, str]:
    """Returns the shared settings by name, as text. The settings of a disabled protocol are left out.

    Raises ConfigError if the file of the master secret cannot be used.
    """
    security = config.security
    values: dict[str, object] = {
        REQUIRE_KEYS: security.require_keys,
        REQUIRE_CLIENT_CERTIFICATES: security.require_client_certificates,
        ALLOW_WEAKER_NODES: security.allow_weaker_nodes,
        DURABILITY: config.cluster.durability,
        "[ranking] enabled": config.ranking.enabled,
    }
    if config.ranking.enabled:
        values["[ranking] settled"] = config.ranking.settled
        values["[ranking] since"] = config.ranking.since
        values["[ranking] without"] = f"list {crc32(' '.join(sorted(config.ranking.without)).encode()):08x}"
    if config.fix.enabled:
        values["[fix] comp_id"] = config.fix.comp_id
        values["[fix] max_resent_age_s"] = float(config.fix.max_resent_age_s)
    if config.binance.enabled:
        values["[binance] strict"] = config.binance.strict
    if config.binance.enabled or security.hmac_master_file is not None:
        values["[security] hmac_master_file"] = _fingerprint(security.hmac_master_file)
    return {name: str(value).lower() if isinstance(value, bool) else str(value) for name, value in values.items()}


def _fingerprint(master_file: str | None) -> str:
    """Returns a short fingerprint of the master secret, so that nodes can compare it without revealing it."""
    if master_file is None:
        return "missing"
    return f"secret {hmac.digest(read_master(Path(master_file)), b'fingerprint', 'sha256').hex()[:8]}"
