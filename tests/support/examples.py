"""Runs the examples as their readers do."""

import os
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from raftbook.security.signing import format_key
from raftbook.vocabulary.commands import AddAsset
from raftbook.vocabulary.types import Role
from tests.extras.binance.clients.environments import CLIENTS, Client
from tests.extras.binance.clients.isolation import environment_of_client
from tests.support.api_keys import creation_of, key_of
from tests.support.certificates import security_of
from tests.system.chaos.capabilities import command_in_namespaces
from tests.system.system_cluster import SystemCluster

CLIENT = {client.package: client for client in CLIENTS}


def need(*clients: Client) -> None:
    for client in clients:
        if not client.is_installed:
            pytest.skip(f"no {client.package} in its environment: run {client.how_to_install}")


def run(script: str, folder: Path, *programs: Path, **variables: str) -> str:
    """Runs a script of the shell, with our Python and the folders `programs` on PATH. Returns its output."""
    command = command_in_namespaces(["sh", "-ec", f"ip link set lo up; {script}"])
    if command is None:
        pytest.skip("clients of Binance need a network of their own, so that they cannot reach the real exchange")
    path = os.pathsep.join(map(str, (Path(sys.executable).parent, *programs, os.environ["PATH"])))
    environment = environment_of_client(folder, PATH=path, TMPDIR=str(folder), **variables)
    ended = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout


ADMIN, TRADE, READ = key_of(Role.ADMIN, "admin001"), key_of(Role.TRADE, "trade001"), key_of(Role.READ, "reader01")


def secure_cluster(folder) -> SystemCluster:
    security = security_of(folder / "certs", ["n1", "n2", "n3"])
    cluster = SystemCluster(folder / "cluster", assets=[AddAsset("USD", 2)], instruments=(), security=security)
    keys = tuple(creation_of(key, "*") for key in (ADMIN, TRADE, READ))
    cluster.config = msgspec.structs.replace(cluster.config, keys=keys)
    cluster.read_key = format_key(READ)
    return cluster
