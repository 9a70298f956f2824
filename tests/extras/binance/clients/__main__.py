"""Runs the script of one client against a new node: `python -m tests.extras.binance.clients ccxt`.

Both run in a network of their own, so no client can reach the real exchange.
"""

import argparse
import asyncio
import json
import secrets
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import BinanceConfig, LimitsConfig, SecurityConfig
from raftbook.extras.local_cluster.local_cluster import LocalCluster
from raftbook.security.signing import format_key
from raftbook.vocabulary.commands import AddAsset, AddInstrument, Deposit
from raftbook.vocabulary.types import Number, Role
from tests.extras.binance.clients.environments import CLIENTS
from tests.extras.binance.clients.isolation import enter_own_network, environment_of_client
from tests.support.api_keys import creation_of, key_of
from tests.support.certificates import make_certificates
from tests.system.raftbook_command import raftbook

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.extras.binance.clients.environments import Client

START_DEADLINE_S: Final = 60.0
SCRIPT_DEADLINE_S: Final = 90.0

TRADER: Final = "trader"
MAKER: Final = "maker"
ADMIN_KEY: Final = key_of(Role.ADMIN, "admin001")
"""With which the maker trades, if keys are required."""
READ_KEY: Final = key_of(Role.READ, "reader01")
MARKET: Final = AddInstrument(
    "BTCUSDT", 2, 5, tick_size=Number(1, 2), lot_size=Number(1, 5), base_asset="BTC", quote_asset="USDT"
)
MONEY: Final = {"BTC": 10, "USDT": 100_000}
"""Of the trader, and of the maker."""
OFFERS: Final = {"sell": "101", "buy": "99"}
"""At which prices the maker sells and buys 1 BTC."""


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.extras.binance.clients", description=__doc__)
    clients = {client.package: client for client in CLIENTS}
    parser.add_argument("client", choices=clients)
    parser.add_argument("--keys", choices=["ed25519", "hmac"], help="require API keys, and sign with such a one")
    options = parser.parse_args(arguments)
    enter_own_network(parser, "tests.extras.binance.clients", arguments)
    return asyncio.run(trade(clients[options.client], options.keys))


async def trade(client: Client, signs_with: str | None) -> int:
    """Returns the exit code of the client's script."""
    with (
        tempfile.TemporaryDirectory() as folder,
        market(Path(folder), client, with_keys=signs_with is not None) as cluster,
    ):
        cluster.start()
        await cluster.wait_for_leader(deadline_s=START_DEADLINE_S)
        await make_offers(cluster)
        key, secret = (TRADER, "anything") if signs_with is None else create_key(cluster, signs_with)
        authority = cluster.config.security.ca_file
        trusted = {"SSL_CERT_FILE": authority, "REQUESTS_CA_BUNDLE": authority} if authority else {}
        node = cluster.config.node("n1").api_address
        environment = environment_of_client(Path(folder), NODE=node, KEY=key, SECRET=secret, **trusted)
        # With -P, Python does not look for packages beside the script.
        command = [client.python, "-P", client.script]
        script = await asyncio.create_subprocess_exec(*command, cwd=folder, env=environment)
        try:
            return await asyncio.wait_for(script.wait(), SCRIPT_DEADLINE_S)
        except TimeoutError:
            script.kill()
            raise


def market(folder: Path, client: Client, *, with_keys: bool) -> LocalCluster:
    """A node on which the trader and the maker have money."""
    folder.joinpath("hmac.key").write_text(secrets.token_hex(32))
    folder.joinpath("hmac.key").chmod(0o600)
    security = SecurityConfig(require_keys=with_keys, hmac_master_file=str(folder / "hmac.key"))
    if client.needs_tls:
        files = make_certificates(folder / "certificates", ["n1"])
        security = msgspec.structs.replace(
            security,
            ca_file=str(files.certificate_file("ca")),
            certificate_file=str(files.certificate_file("n1")),
            key_file=str(files.key_file("n1")),
        )
    cluster = LocalCluster(
        folder / "cluster",
        node_count=1,
        assets=[AddAsset(asset, 8) for asset in MONEY],
        instruments=[MARKET],
        deposits=[
            Deposit(account, asset, Number(amount, 0), reference=asset)
            for account in (TRADER, MAKER)
            for asset, amount in MONEY.items()
        ],
        limits=LimitsConfig(storage_reserve_bytes=1 << 20),
        security=security,
    )
    cluster.config = msgspec.structs.replace(cluster.config, binance=BinanceConfig(enabled=True))
    if with_keys:
        keys = (creation_of(ADMIN_KEY, "*"), creation_of(READ_KEY))
        cluster.config = msgspec.structs.replace(cluster.config, keys=keys)
        cluster.read_key = format_key(READ_KEY)
    return cluster


async def make_offers(cluster: LocalCluster) -> None:
    security = cluster.config.security
    api_key = format_key(ADMIN_KEY) if security.require_keys else None
    async with RaftbookClient(cluster.url("n1"), api_key=api_key, ca_file=security.ca_file) as maker:
        for side, price in OFFERS.items():
            offer = {"symbol": MARKET.symbol, "account": MAKER, "side": side, "price": price, "quantity": "1"}
            report = await maker.submit({"op": "new", "client_order_id": side, **offer})
            assert report["status"] == "accepted", report


def create_key(cluster: LocalCluster, signs_with: str) -> tuple[str, str]:
    """The trader's key and its secret."""
    created = raftbook(
        *("account", "create", "script", "--role", "trade", "--accounts", TRADER, "--output", "json"),
        folder=cluster.folder,
        variables={"RAFTBOOK_URL": cluster.url("n1"), "RAFTBOOK_API_KEY": format_key(ADMIN_KEY)},
    )
    assert created.returncode == 0, created.stderr
    key = json.loads(created.stdout)
    return key["key_id"], key["hmac_secret" if signs_with == "hmac" else "secret_pem"]


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
