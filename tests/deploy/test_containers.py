"""A node in a container: its supervisor, its variables and its warnings."""

import asyncio
import signal
import socket
import subprocess
import sys

import pytest

from raftbook.cluster.config.cluster_file import load_config
from raftbook.cluster.config.own_names import loopback_warning
from raftbook.errors import ConfigError
from tests.deploy.image import ROOT
from tests.support.certificates import files_of, make_certificates
from tests.support.client.access import locked_node, node_tls
from tests.tiers import needs_linux

LINKS = ("SERVICE_HOST", "SERVICE_PORT", "SERVICE_PORT_API", "PORT", "PORT_9101_TCP", "PORT_9101_TCP_ADDR")


def links_of(service):
    return {f"RAFTBOOK_{service}_{ending}": "1" for ending in LINKS}


@pytest.mark.parametrize("service", ["FIX", "NODES", "CLUSTER_PUBLIC"])
def test_environment_variables_injected_by_kubernetes_do_not_change_the_config(service):
    assert load_config("single", links_of(service)) == load_config("single", {})


@pytest.mark.parametrize("variable", ["RAFTBOOK_FIX_COMPID", "RAFTBOOK_FIX_PORTS", "RAFTBOOK_RAFT_PORT"])
def test_a_misspelt_variable_is_refused_even_if_it_resembles_a_kubernetes_service_variable(variable):
    with pytest.raises(ConfigError, match=f"{variable}: there is no such variable"):
        load_config("single", links_of("FIX") | {variable: "1"})


def test_a_node_on_loopback_warns_only_in_a_container(monkeypatch):
    node = load_config("single", {}).node("n1")
    assert loopback_warning(node, "") is None
    monkeypatch.setenv("RAFTBOOK_IN_CONTAINER", "1")
    assert "--network host" in loopback_warning(node, "")


def supervised(folder, script, action="start"):
    needs_linux("the signals of a container")
    (folder / "node").write_text(script)
    command = [sys.executable, ROOT / "deploy/supervise.py", "sh", "node", action]
    return subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def test_the_container_of_a_halted_node_waits_until_it_is_stopped(tmp_path):
    with supervised(tmp_path, "exit 70") as container:
        assert "has halted" in container.stderr.readline()
        with pytest.raises(subprocess.TimeoutExpired):
            container.wait(0.1)
        container.terminate()
        assert container.wait() == 70


@pytest.mark.parametrize(("action", "code"), [("start", 0), ("start", 1), ("rebuild", 70)])
def test_any_other_exit_ends_the_container(tmp_path, action, code):
    with supervised(tmp_path, f"exit {code}", action) as container:
        assert container.wait() == code


def test_the_container_passes_sigterm_to_its_node(tmp_path):
    with supervised(tmp_path, "echo started >&2; read line") as container:
        container.stderr.readline()
        container.terminate()
        assert container.wait() == 128 + signal.SIGTERM


async def test_the_health_check_authenticates_with_the_nodes_own_certificate(tmp_path, monkeypatch):
    async def check(**variables):
        for name, value in variables.items():
            monkeypatch.setenv(f"RAFTBOOK_{name}", str(value))
        return await (await asyncio.create_subprocess_exec(sys.executable, ROOT / "deploy/healthcheck.py")).wait()

    certificates = make_certificates(tmp_path, ["n1"])
    files = files_of(certificates, "n1")
    async with locked_node(tls=node_tls(certificates, require_client_certificates=True)) as (url, _):
        assert await check(URL=url, CA_FILE=files.ca_file) == 1
        assert await check(CERT_FILE=files.certificate_file, CERT_KEY_FILE=files.key_file) == 0


@pytest.mark.parametrize("has_tls", [False, True])
async def test_the_health_check_ignores_a_proxy_in_its_environment(tmp_path, has_tls):
    certificates = make_certificates(tmp_path, ["n1"])
    async with locked_node(tls=node_tls(certificates) if has_tls else None) as (url, _):
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            variables = dict.fromkeys(["HTTP_PROXY", "HTTPS_PROXY"], f"http://127.0.0.1:{closed.getsockname()[1]}")
            variables |= {"RAFTBOOK_URL": url, "RAFTBOOK_CA_FILE": str(certificates.certificate_file("ca"))}
            check = await asyncio.create_subprocess_exec(sys.executable, ROOT / "deploy/healthcheck.py", env=variables)
            assert await check.wait() == 0
