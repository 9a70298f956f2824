"""`raftbook account import` against a node that requires keys."""

import asyncio
import json
import re

import msgspec
import pytest
from typer.testing import CliRunner

from cli.main import app
from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.errors import OutcomeUnknownError
from raftbook.extras.classroom.owners import key_name
from raftbook.security.signing import format_key, parse_key
from tests.support.cli.served import OPERATOR, served
from tests.support.memory_node import make_config
from tests.support.server import free_listener, url_of


@pytest.fixture
def url():
    listener = free_listener()
    config = make_config(url_of(listener).removeprefix("http://"))
    with served(msgspec.structs.replace(config, security=SecurityConfig(require_keys=True)), listener):
        yield url_of(listener)


@pytest.mark.system
def test_an_import_adds_only_what_is_missing(url, tmp_path, monkeypatch):
    roster, sheet = tmp_path / "people.csv", tmp_path / "people-cards.html"
    roster.write_text("name\nJosé\n<b>李</b>\n", encoding="utf-8")
    operator = format_key(OPERATOR)

    def run(*arguments, key=operator, code=0):
        result = CliRunner().invoke(app, [*map(str, arguments)], env={"RAFTBOOK_URL": url, "RAFTBOOK_API_KEY": key})
        assert result.exit_code == code, result.output
        return result.stderr if code else json.loads(result.stdout)

    def imported(*more, **how):
        found = run("account", "import", roster, "--deposit", "1000USD", "--names", *more, **how)
        return found if how.get("code") else (found["new_keys"], found["new_deposits"])

    def keys():
        return re.findall(r'key=([\w-]+)"', sheet.read_text(encoding="utf-8"))

    submit_many = RaftbookClient.submit_many

    async def interrupted(client, commands):
        await submit_many(client, commands[:1])
        raise OutcomeUnknownError("the connection is lost")

    run("asset", "add", "USD", "--decimals", "2")
    assert "--role admin" in imported(key=None, code=1)
    assert imported("--dry-run") == (2, 2)
    run("asset", "add", "ETH", "--decimals", "18")
    for options in (("--dry-run",), ()):
        assert "is not a sheet of cards" in imported("--cards", roster, *options, code=2)
        assert "the deposits add up to 10" in imported("--deposit", "5ETH", *options, code=2)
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


@pytest.mark.system
def test_a_deposit_made_by_a_concurrent_import_is_not_counted_as_new(url, tmp_path, monkeypatch):
    roster = tmp_path / "people.csv"
    roster.write_text("name,account\nAnna,anna\nMarch,mar1\n", encoding="utf-8")
    submit_many = RaftbookClient.submit_many

    async def after_another_import(client, commands):
        if commands[-1]["op"] == "deposit":
            await submit_many(client, commands[-1:])
        return await submit_many(client, commands)

    def run(*arguments, code=0):
        environment = {"RAFTBOOK_URL": url, "RAFTBOOK_API_KEY": format_key(OPERATOR)}
        result = CliRunner().invoke(app, [*map(str, arguments)], env=environment)
        assert result.exit_code == code, result.output
        return result.stderr if code else result.stdout

    run("asset", "add", "USD", "--decimals", "2")
    monkeypatch.setattr(RaftbookClient, "submit_many", after_another_import)
    first, second = (run("account", "import", roster, "--deposit", "5USD", "-o", "table") for _ in range(2))
    assert "New deposits: 1.\nDeposits that another import" in first
    roster.write_text("name,account\nAnnabel,anna\nFelix,fees\n", encoding="utf-8")
    assert re.search(
        "line 2: an earlier roster gave.*line 3: .* the fees", run("account", "import", roster, code=2), re.DOTALL
    )
    roster.write_text("name,account\nLate,late\n", encoding="utf-8")
    run("account", "import", roster)
    assert "Nothing has changed" not in run("account", "import", roster, "--deposit", "5USD", "-o", "table")
    assert "New deposits: 0.\nNothing has changed" in second
    assert run("ranking", "--in", "USD", "-o", "csv").splitlines() == [
        "rank,account,value,profit,asset,without",
        "1,anna,5.00,0.00,USD,",
        "1,late,5.00,0.00,USD,",
        "1,'mar1,5.00,0.00,USD,",
    ]


@pytest.mark.system
def test_an_import_with_pseudonyms_does_not_send_real_names_to_the_exchange(url, tmp_path):
    roster, sheet = tmp_path / "people.csv", tmp_path / "people-cards.html"
    rows = "".join(f"Person {letter},,\n" for letter in "ABCDEFGHIJ")
    roster.write_text(f"name,email,account\nJosé,jose@example.edu,jose\n=Li,,\n{rows}", encoding="utf-8")
    operator = format_key(OPERATOR)

    def run(*arguments, key=operator, code=0):
        result = CliRunner().invoke(app, [*map(str, arguments)], env={"RAFTBOOK_URL": url, "RAFTBOOK_API_KEY": key})
        assert result.exit_code == code, result.output
        return result

    def imported(*more, **how):
        return json.loads(run("account", "import", roster, "--deposit", "5USD", "--pseudonyms", *more, **how).stdout)

    def names(**how):
        ranking = run("ranking", "--in", "USD", "--roster", roster, **how)
        return {row["account"]: row["name"] for row in json.loads(ranking.stdout)["accounts"]}, ranking.stderr

    run("asset", "add", "USD", "--decimals", "2")
    assert "admin key" in run("account", "import", roster, "--pseudonyms", key=None, code=2).stderr
    people = imported()["people"]
    cards, jose = sheet.read_text(encoding="utf-8"), people[0]["account"]
    assert re.search(f"José</h2><p>jose@example.edu</p><p>Account <b>{jose}</b>", cards)
    assert [
        one["account"] for one in json.loads(run("balances", key=re.findall(r'key=([\w-]+)"', cards)[0]).stdout)
    ] == [jose]
    assert (imported()["new_keys"], sheet.read_text(encoding="utf-8")) == (0, cards)
    assert json.loads(run("account", "import", roster).stdout)["new_keys"] == 0
    assert names() == ({one["account"]: one["name"] for one in people}, "")
    assert ",'=Li," in run("ranking", "--in", "USD", "--roster", roster, "-o", "csv").stdout

    async def paid():
        async with RaftbookClient(url, api_key=operator) as client:
            return [one["account"] async for page in client.history("transfers") for one in page]

    accounts = sorted(one["account"] for one in people)
    assert asyncio.run(paid()) in (accounts, accounts[::-1]), "the log does not show the order of the roster"

    # Without the secret, the same roster gives nothing that the exchange has.
    other = json.loads(run("account", "create", "other", "--role", "admin").stdout)["key"]
    for more in ((), ("--pseudonyms",)):
        assert "another admin key has given" in run("account", "import", roster, *more, key=other, code=2).stderr
    guess = run("account", "import", roster, "--pseudonyms", "--other-people", "--dry-run", key=other)
    assert {one["account"] for one in json.loads(guess.stdout)["people"]}.isdisjoint(accounts)
    assert "nobody of" in names(key=other)[1]
    late = run("ranking", "--in", "USD", "--roster", roster, "--since", "2200-01-01").stderr
    assert ("the ranking is empty, since every account" in late, "admin key" in late) == (True, False)
    assert key_name(jose, "José", "jose@example.edu", "") != people[0]["key_name"]

    roster.write_text(f"name,email,account\nJosé García,jose@example.edu,{jose}\nLate,,\n", encoding="utf-8")
    assert [one["key"] for one in imported()["people"]] == ["exists", "new"]
    roster.write_text("name,email,account\nJoseph,joseph@example.edu,jose\n", encoding="utf-8")
    assert "an earlier roster gave" in run("account", "import", roster, "--pseudonyms", code=2).stderr
    roster.write_text("name\nNamed\n", encoding="utf-8")
    assert (
        "Named" not in json.loads(run("account", "import", roster, "--dry-run").stdout)["people"][0]["account"].title()
    )
    run("account", "import", roster, "--names")
    assert "stays, and is no pseudonym" in run("account", "import", roster).stderr
    roster.write_text("name,Pupil\nnick,Kim\n", encoding="utf-8")
    (kim,) = imported("--column", "name=Pupil")["people"]
    assert imported("--column", "name=Pupil")["new_deposits"] == 0
    for more in ((), ("--pseudonyms",)):
        assert f"made the account {kim['account']}" in run("account", "import", roster, *more, code=2).stderr
    assert ",Kim," in run("ranking", "--in", "USD", "--roster", roster, "--column", "name=Pupil", "-o", "csv").stdout


@pytest.mark.system
def test_the_options_that_a_refusal_names_let_the_import_go_on(url, tmp_path):
    roster = tmp_path / "people.csv"

    def run(*arguments, code=0):
        environment = {"RAFTBOOK_URL": url, "RAFTBOOK_API_KEY": format_key(OPERATOR)}
        result = CliRunner().invoke(app, [*map(str, arguments)], env=environment)
        assert result.exit_code == code, result.output
        return result

    run("asset", "add", "USD", "--decimals", "2")
    roster.write_text("name\nŁukasz\nŁukasz\n", encoding="cp1250")
    assert "--encoding" in run("account", "import", roster, code=2).stderr
    assert "--namesakes" in run("account", "import", roster, "--encoding", "cp1250", code=2).stderr
    run("account", "import", roster, "--encoding", "cp1250", "--namesakes", "--deposit", "5USD")
    assert ",Łukasz," in run("ranking", "--in", "USD", "--roster", roster, "--encoding", "cp1250", "-o", "csv").stdout
    run("deposit", "5", "USD", "--account", "busy")
    roster.write_text("name,account\nBea,busy\n", encoding="utf-8")
    assert "--used-accounts" in run("account", "import", roster, code=2).stderr
    run("account", "import", roster, "--used-accounts")
