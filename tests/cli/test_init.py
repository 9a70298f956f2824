"""`raftbook init`: the files that it writes, and the commands that it prints."""

import errno
import re
import shlex
import shutil
import socket
import subprocess

import pytest
from typer.testing import CliRunner

from cli.init.venue import MAKER_MONEY, SUBSIDY
from cli.main import app
from raftbook.basics import durable_files
from raftbook.cluster.config.cluster_file import load_config
from raftbook.cluster.maintenance.joining import authority_of
from raftbook.errors import CertificateError
from raftbook.extras.maker.rule import money_needed
from raftbook.security.certificate_files import read_certificates
from raftbook.security.certificates import hosts_of
from raftbook.security.signing import derive_public_key, parse_key
from raftbook.serving.process.running import load_tls
from tests.cli.command_line import PROJECT_ROOT, Finished
from tests.deploy.manual import Manual

THREE = "--host 10.0.0.1 --host Two.example.com --host fd00::3"
AWKWARD = """Ann's "class" 100%n $HOME é\\"""


def init(folder, options=""):
    result = CliRunner().invoke(app, ["init", str(folder), *options.split()], catch_exceptions=False)
    return Finished(result.exit_code, result.stdout, result.stderr)


def commands_of(finished):
    return [command for step in finished.json["next"] for command in step["commands"]]


def config_in(folder):
    return load_config(folder / "raftbook.toml", {})


@pytest.mark.parametrize("source", ["single", "spot-3", "power", "prediction"])
def test_a_new_venue_copies_the_markets_of_its_template_but_not_the_traders_deposits(tmp_path, source):
    init(tmp_path, f"--from {source}")
    made, shipped = config_in(tmp_path), load_config(source, {})
    assert (made.assets, made.instruments, made.schedules) == (shipped.assets, shipped.instruments, shipped.schedules)
    assert [one.account for one in made.deposits] == (["maker"] if source == "prediction" else [])
    assert made.security.require_keys
    assert not (tmp_path / "certs").exists()


def test_secrets_are_only_in_files_that_others_cannot_read(tmp_path):
    shown = init(tmp_path, f"--from prediction {THREE} -o table").stdout
    assert [file.stat().st_mode & 0o777 for file in tmp_path.rglob("*.key")] == [0o600] * 6
    assert (tmp_path / "certs/phones.crt").exists()
    assert not re.search("rb_(admin|trade)_", shown + (tmp_path / "raftbook.toml").read_text())
    keys = config_in(tmp_path).keys
    assert [(key.role.label, key.accounts) for key in keys] == [("admin", ("*",)), ("trade", ("maker",))]
    for key in keys:
        assert derive_public_key(parse_key((tmp_path / f"{key.name}.key").read_text().strip()).secret) == key.public_key


def test_each_host_gets_only_its_own_key(tmp_path):
    sent = [one for one in commands_of(init(tmp_path, THREE)) if " | ssh " in one]
    nodes = config_in(tmp_path).nodes
    assert [node.listen_host for node in nodes] == [None, "0.0.0.0", None]
    for node, host, command in zip(nodes, ["10.0.0.1", "two.example.com", "fd00::3"], sent, strict=True):
        assert f"- raftbook.toml certs/ca.pem certs/{node.id}.pem certs/{node.id}.key | ssh root@{host} " in command
        assert hosts_of(read_certificates(tmp_path / f"certs/{node.id}.pem", remedy="")[0]) == [host]


def test_a_multi_host_setup_matches_the_manual_and_the_systemd_unit(tmp_path):
    printed, manual = "\n".join(commands_of(init(tmp_path, THREE))), Manual()
    assert manual.block("install") + manual.block("start").replace("\\\n    ", "") in printed
    assert printed.splitlines()[-3] in (PROJECT_ROOT / "docs/three-machines.md").read_text()
    unit = (PROJECT_ROOT / "deploy/raftbook@.service").read_text().replace("%S", "/var/lib")
    assert f"--data-dir {config_in(tmp_path).cluster.data_dir}\n" in unit


def test_a_single_node_keeps_its_data_in_the_venue_folder_even_if_the_name_needs_quoting(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert shlex.split(commands_of(init(AWKWARD))[0]) == ["cd", str(tmp_path / AWKWARD)]
    assert config_in(tmp_path / AWKWARD).cluster.data_dir == str(tmp_path / AWKWARD / "data")


def test_a_second_venue_gets_its_own_ports_and_systemd_units(tmp_path):
    game = "--from prediction --public-url https://game.example.edu"
    first, second = init(tmp_path / "a/game", game), init(tmp_path / "b/game", f"{game} --port 8201")
    assert not [name for name in second.json["files"] if name.endswith(".service") and name in first.json["files"]]
    texts = [second.stdout, *((tmp_path / "b/game" / name).read_text() for name in second.json["files"])]
    assert set(re.findall(r"127\.0\.0\.1:(\d+)", "".join(texts))) == {"7201", "8201"}


@pytest.mark.parametrize("option", ["--port", "--peer-port"])
def test_init_warns_about_a_port_in_use_only_if_the_node_runs_on_this_machine(tmp_path, option):
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        here, elsewhere = init(tmp_path / "a", f"{option} {port}"), init(tmp_path / "b", f"{option} {port} {THREE}")
    assert re.search(f"port {port} is in use.* another {option}", here.stderr)
    assert (here.exit_code, elsewhere.stderr) == (0, "")


def test_only_a_single_host_venue_is_configured_with_the_ca_key(tmp_path):
    init(tmp_path / "one", "--host 10.0.0.1")
    init(tmp_path / "three", THREE)
    assert authority_of(config_in(tmp_path / "one").security)
    assert config_in(tmp_path / "three").security.ca_key_file is None


@pytest.mark.parametrize("is_elsewhere", [False, True])
@pytest.mark.parametrize("node_id", ["n1", "n2"])
def test_the_hint_for_a_wrong_or_missing_certificate_works_as_typed(tmp_path, monkeypatch, node_id, is_elsewhere):
    def load():
        if is_elsewhere:
            shutil.copytree(venue, tmp_path / "host", ignore=shutil.ignore_patterns("ca.key"), dirs_exist_ok=True)
        return load_tls(config_in(tmp_path / "host" if is_elsewhere else venue).security, node_id, ["10.0.0.2"])

    init(venue := tmp_path / AWKWARD, "--host 10.0.0.1")
    monkeypatch.chdir(venue if is_elsewhere else tmp_path)
    with pytest.raises(CertificateError) as refusal:
        load()
    assert CliRunner().invoke(app, shlex.split(str(refusal.value).split("`")[1])[1:]).exit_code == 0
    assert load()


def test_a_new_venue_has_prefer_trading_switched_off(tmp_path):
    init(tmp_path / "venue")
    assert not config_in(tmp_path / "venue").history.prefer_trading


def test_starting_a_moved_venue_fails_instead_of_creating_an_empty_cluster(tmp_path):
    init(tmp_path / "old")
    shutil.move(tmp_path / "old", tmp_path / "new")
    result = CliRunner().invoke(app, ["node", "start", "--config", str(tmp_path / "new/raftbook.toml")])
    assert (result.exit_code, f"{tmp_path / 'old/data'} is missing" in result.stderr) == (1, True)
    assert f"create that folder, and remove {tmp_path / 'new/cluster.json'}" in result.stderr
    assert not (tmp_path / "old").exists()


@pytest.mark.system
def test_systemd_parses_the_working_directory_of_the_generated_units(tmp_path, monkeypatch):
    if shutil.which("systemd-analyze") is None:
        pytest.skip("systemd-analyze is missing; install it (on Debian: apt-get install systemd)")
    init(tmp_path / AWKWARD, "--from prediction --host fd00::3")
    units = [shutil.copy(unit, tmp_path) for unit in (tmp_path / AWKWARD).glob("*.service")]
    monkeypatch.setenv("SYSTEMD_LOG_LEVEL", "debug")
    read = subprocess.run(["systemd-analyze", "verify", *units], capture_output=True, text=True, check=True).stdout
    assert read.count(f"WorkingDirectory: {tmp_path / AWKWARD}\n") == 2


def test_a_public_url_sets_the_trusted_proxy_the_origin_and_rate_limits(tmp_path):
    init(tmp_path, "--public-url https://Game.example.edu:443/")
    config = config_in(tmp_path)
    assert config.security.allowed_origins == ("https://game.example.edu",)
    assert config.security.trusted_proxies == ("127.0.0.1",)
    assert min(config.key_requests_per_s, config.address_requests_per_s) > 0


def test_the_makers_initial_funds_cover_ten_large_questions_at_the_documented_subsidy():
    assert 10 * money_needed(SUBSIDY, 16, 16) < MAKER_MONEY
    for page in ("group.md", "prediction-market.md"):
        assert f"--subsidy {SUBSIDY} " in (PROJECT_ROOT / "docs" / page).read_text(encoding="utf-8")


@pytest.mark.parametrize("name", ["raftbook.toml", "admin.key", "certs", "data", "Caddyfile"])
def test_init_refuses_to_overwrite_existing_files(tmp_path, name):
    (tmp_path / name).write_text("mine")
    finished = init(tmp_path, "--public-url https://game.example.edu")
    assert (finished.exit_code, f"already has {name}" in finished.stderr) == (1, True)
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {name: "mine"}


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ("--port 65536", "at most 65535"),
        ("--port 9000 --peer-port 9000", "its own port"),
        ("--port 443 --public-url https://a.example", "Caddy needs port 443"),
        ("--from nothing", "choose one of"),
        ("--host 10.0.0.1:8101", "without a port"),
        ("--host 0.0.0.0", "not the address of one machine"),
        ("--host a --host A", "each machine once"),
        ("--host a --host localhost", "each machine once"),
        ("--host 127.0.0.1 --host 127.0.0.2 --host 127.0.0.3", "To rehearse a secured cluster"),
        ("--host n2 --host n1", "could pretend"),
        ("--public-url http://a.example", "expected https"),
        ("--public-url https://a.example/game", "without a path"),
        ("--public-url https://10.0.0.1", "use --host"),
        ("--public-url https://a.example:8101", "leave out the port"),
        ("--public-url https://a.example --host a", "leave out one"),
    ],
)
def test_invalid_options_are_refused_without_creating_a_folder(tmp_path, options, words):
    finished = init(tmp_path / "new" / "venue", options)
    assert finished.exit_code != 0
    assert words in finished.stderr
    assert list(tmp_path.iterdir()) == []


def test_a_disk_that_is_full_at_the_last_file_leaves_the_folder_as_it_was(tmp_path, monkeypatch):
    def sync(_):
        if (tmp_path / "raftbook.toml").exists():
            raise OSError(errno.ENOSPC, "No space left on device")

    (tmp_path / "people.csv").touch()
    monkeypatch.setattr(durable_files, "sync_bytes", sync)
    assert "No space left" in init(tmp_path, THREE).stderr
    assert [file.name for file in tmp_path.iterdir()] == ["people.csv"]


def test_the_units_of_a_venue_wait_for_the_mount_of_its_data(tmp_path):
    init(tmp_path / "my venue")
    (unit,) = (tmp_path / "my venue").glob("*.service")
    assert f'RequiresMountsFor="{tmp_path}/my venue/data"\n' in unit.read_text()
