"""No command says that all is well while something needs an operator."""

import json

import pytest
from typer.testing import CliRunner

from cli.main import app
from raftbook.client import RaftbookClient
from raftbook.errors import ProblemError
from tests.cli.served_node import served_node

pytestmark = pytest.mark.quick


def run(url: str, line: str):
    return CliRunner().invoke(app, line.split(), env={"RAFTBOOK_URL": url})


@pytest.mark.wide
def test_status_check_exits_with_1_while_an_instrument_is_halted():
    with served_node() as url:
        well = run(url, "cluster status --check")
        assert (well.exit_code, well.stderr, json.loads(well.stdout)["needs"]) == (0, "", [])
        assert "Nothing waits for you." in run(url, "instrument attention -o table").stdout
        run(url, "instrument halt ACME")
        halted = run(url, "cluster status --check")
        assert (halted.exit_code, "ACME: it is halted" in halted.stderr) == (1, True)
        assert run(url, "cluster status").exit_code == 0


def test_the_attention_command_warns_about_low_disk_space_but_omits_it_from_json_output():
    with served_node(prepare=lambda node: node.fill_disk(free_bytes=1201 << 19)) as url:  # 600.5 MiB: it still writes.
        told = run(url, "instrument attention -o table")
        assert (told.exit_code, told.stdout) == (0, "The cluster needs you.\n")
        assert "the disk of n1 has 600 MiB free" in told.stderr
        assert json.loads(run(url, "instrument attention -o json").stdout) == []
        assert run(url, "cluster status --check").exit_code == 1


def test_check_and_attention_fail_if_the_list_of_needs_cannot_be_read(monkeypatch):
    async def refuse(*_, **__):
        raise ProblemError(503, "busy", "the node is busy")

    monkeypatch.setattr(RaftbookClient, "needs", refuse)
    with served_node() as url:
        lines = ("cluster status", "cluster status --check", "instrument attention")
        assert [run(url, line).exit_code for line in lines] == [0, 1, 1]
