"""Without --url, commands find the survivors of the local cluster, and of no other."""

import asyncio

import pytest
import typer

from cli.common import access, local_nodes, options
from cli.common.access import Access, talk
from raftbook.basics.listening import free_ports
from raftbook.errors import UnreachableError
from tests.system.system_cluster import SystemCluster

pytestmark = pytest.mark.system


def buy(*arguments):
    """Runs a command with the usual options, and returns the node that took its order."""
    app, reports = typer.Typer(), []

    @app.command()
    @options.grouped
    def command(*, access: Access) -> None:
        reports.append(talk(access, lambda client: client.buy("ACME", 1, price=1, account="alice")))

    app(list(arguments), standalone_mode=False)
    return reports[0]["origin"].partition(".")[0]


def test_an_order_fails_over_to_a_surviving_local_node_but_never_to_another_cluster(tmp_path, monkeypatch, capsys):
    monkeypatch.delenv("RAFTBOOK_URL", raising=False)
    with SystemCluster(tmp_path / "three") as three:
        default, memory = three.url("n1"), access.state_folder() / "local-cluster"
        monkeypatch.setitem(Access._field_defaults, "url", default)
        monkeypatch.setattr(local_nodes, "NEIGHBORS", [three.url("n2"), three.url("n3")])
        asyncio.run(three.start_and_elect())
        asyncio.run(three.wait_for_rest())
        assert buy() == "n1"
        three.kill("n1")
        assert buy() in ("n2", "n3")
        with pytest.raises(UnreachableError):
            buy("--url", default)

        remembered = memory.read_text()
        memory.unlink()
        assert buy() in ("n2", "n3"), "they name the default URL as a member"
        with pytest.raises(UnreachableError, match="may belong to another cluster"):
            local_nodes.survivors(f"http://127.0.0.1:{free_ports(1)[0]}", memory)

        ports = [*free_ports(1), three.config.node("n1").api.port]
        with SystemCluster(tmp_path / "one", node_count=1, ports=ports) as namesake:
            asyncio.run(namesake.start_and_elect())
            memory.write_text(remembered)
            assert local_nodes.survivors(default, memory) == []
            assert "another cluster answers" in capsys.readouterr().err
            assert buy() == "n1"
        with pytest.raises(UnreachableError, match="may belong to another cluster"):
            buy()
