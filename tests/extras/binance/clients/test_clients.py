"""Programs written for Binance's spot exchange trade here unchanged. Each runs its script against a real node."""

import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from tests.extras.binance.clients.environments import CLIENTS
from tests.system.chaos.capabilities import command_in_namespaces

if TYPE_CHECKING:
    from tests.extras.binance.clients.environments import Client

pytestmark = pytest.mark.system


@pytest.mark.parametrize(
    ("client", "options"),
    [
        # Without keys, a node takes any signature. One client shows it for all that sign.
        *(
            pytest.param(client, (), id=client.package)
            for client in CLIENTS
            if client.signs_with is None or client.package == "ccxt"
        ),
        *(
            pytest.param(
                client,
                ("--keys", client.signs_with),
                id=f"{client.package}-{client.signs_with}",
                marks=pytest.mark.long if client.is_long else (),
            )
            for client in CLIENTS
            if client.signs_with is not None
        ),
    ],
)
def test_a_binance_client_library_trades_without_changes(client: Client, options: tuple[str, ...]):
    run(client, "tests.extras.binance.clients", client.package, *options)


@pytest.mark.long
def test_a_market_maker_and_a_taker_keep_trading_while_leaders_are_killed():
    ccxt = next(client for client in CLIENTS if client.package == "ccxt")
    run(ccxt, "tests.extras.binance.clients.failover", "--seconds", "18", "--kill-every", "6")


def run(client: Client, module: str, *options: str) -> None:
    """Runs the module, which needs the client, to its end."""
    if not client.is_installed:
        pytest.skip(f"no {client.package} in its environment: run {client.how_to_install}")
    if command_in_namespaces(["true"]) is None:
        pytest.skip("clients of Binance need a network of their own, so that they cannot reach the real exchange")
    command = [sys.executable, "-m", module, *options]
    ended = subprocess.run(command, cwd=PROJECT_FOLDER, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
