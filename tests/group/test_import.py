"""`raftbook account import` against a node that requires keys."""

from __future__ import annotations

import json
import re

import msgspec
import pytest
from typer.testing import CliRunner

from cli.main import app
from raftbook.client import RaftbookClient
from raftbook.config.cluster import SecurityConfig
from raftbook.errors import OutcomeUnknownError
from raftbook.security.signing import format_key, parse_key
from tests.cli.test_account import OPERATOR, served
from tests.support.memory_node import make_config
from tests.support.server import free_listener, url_of


@pytest.mark.system
def test_an_import_adds_only_what_is_missing(tmp_path, monkeypatch):
    listener = free_listener()
    url = url_of(listener)
    config = msgspec.structs.replace(
        make_config(url.removeprefix("http://")), security=SecurityConfig(require_keys=True)
    )
    roster, sheet = tmp_path / "people.csv", tmp_path / "people-cards.html"
    roster.write_text("name\nJosé\n<b>李</b>\n", encoding="utf-8")
    operator = format_key(OPERATOR)

    def run(*arguments, key=operator, code=0):
        result = CliRunner().invoke(app, [*map(str, arguments)], env={"RAFTBOOK_URL": url, "RAFTBOOK_API_KEY": key})
        assert result.exit_code == code, result.output
        return result.stderr if code else json.loads(result.stdout)

    def imported(*more, **how):
        found = run("account", "import", roster, "--deposit", "1000USD", *more, **how)
        return found if how.get("code") else (found["new_keys"], found["new_deposits"])

    def keys():
        return re.findall(r'key=([\w-]+)"', sheet.read_text(encoding="utf-8"))

    submit_many = RaftbookClient.submit_many

    async def interrupted(client, commands):
        await submit_many(client, commands[:1])
        raise OutcomeUnknownError("the connection is lost")

    with served(config, listener):
        run("asset", "add", "USD", "--decimals", "2")
        assert imported("--dry-run") == (2, 2)
        with monkeypatch.context() as patch:
            patch.setattr(RaftbookClient, "submit_many", interrupted)
            assert "run the same command again" in imported(code=3)
        assert list(tmp_path.iterdir()) == [roster]

        assert imported() == (1, 2)
        first, (jose, li) = sheet.read_text(encoding="utf-8"), keys()
        assert sheet.stat().st_mode & 0o777 == 0o600
        assert "&lt;b&gt;李" in first
        assert [(one["account"][:5], one["balance"]) for one in run("balances", key=jose)] == [("jose-", "1000.00")]
        assert imported() == (0, 0)
        assert sheet.read_text(encoding="utf-8") == first

        other_admin = run("account", "create", "other", "--role", "admin")["key"]
        assert imported(key=other_admin) == (0, 0)
        assert sheet.read_text(encoding="utf-8") == first

        roster.write_text("name,USD\nJose,\nJosé,5\n<b>李</b>,\n", encoding="utf-8")
        assert "has got 1000.00 USD from a roster before" in imported(code=2)
        assert "is not a sheet of cards" in imported("--cards", roster, code=2)
        roster.write_text("name\nJose\nJosé\n<b>李</b>\n", encoding="utf-8")
        run("account", "revoke", parse_key(li).key_id)
        assert imported() == (2, 1)
        assert keys()[1] == jose
        assert li not in keys()
        assert [one["balance"] for one in run("balances")] == ["1000.00"] * 3

        before = sheet.read_text(encoding="utf-8")
        roster.write_text("name\nJosé\nLate\n", encoding="utf-8")
        assert imported(key=other_admin) == (1, 1)
        assert sheet.read_text(encoding="utf-8") == before, "the other admin key cannot print these cards again"
        assert "Late" in (tmp_path / "people-cards-2.html").read_text(encoding="utf-8")
