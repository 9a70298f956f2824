"""`raftbook sandbox run`. Whatever names Binance's hosts runs inside a network of the test's own."""

import json
import os
import pty
import re
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import certifi
import pytest

from raftbook.basics.child_processes import with_import_path
from raftbook.errors import ConfigError
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from raftbook.extras.sandbox.enclosure.command import check_ports
from raftbook.extras.sandbox.enclosure.trust import trusting
from tests.support.examples import CLIENT, need, run
from tests.system.chaos.capabilities import command_in_namespaces

pytestmark = pytest.mark.system

PROGRAMS = Path(__file__).with_name("programs")
RUN = [sys.executable, "-P", "-m", "raftbook", "sandbox", "run", "--still", "--symbols", "BTCUSDT", "--"]
OWN_NETWORK = [
    "unshare",
    "--map-root-user",
    "--net",
    "sh",
    "-ec",
    'PATH=$PATH:/usr/sbin; ip link set lo up; exec "$@"',
    "-",
]
WITHOUT_ROOT = ["unshare", "--map-user=1000", "--map-group=1000"]
LISTENING = """
import socket, subprocess, sys
with socket.create_server(("127.0.0.1", 7777)), socket.create_server("outside.sock", family=socket.AF_UNIX):
    socket.create_connection(("127.0.0.1", 7777)).close()
    sys.exit(subprocess.call(sys.argv[1:]))
"""


@pytest.fixture
def environment(tmp_path):
    if command_in_namespaces(["true"]) is None:
        pytest.skip("this machine allows no namespaces")
    (tmp_path / "tmp").mkdir()
    return with_import_path({**os.environ, "TMPDIR": str(tmp_path / "tmp"), "HTTPS_PROXY": "http://127.0.0.1:7777"})


def test_a_command_reaches_only_the_sandbox_and_leaves_nothing_behind(tmp_path, environment):
    path = str(tmp_path / "outside.sock")
    listening = [sys.executable, "-c", LISTENING.replace('"outside.sock"', repr(path))]
    command = [*OWN_NETWORK, *listening, *WITHOUT_ROOT, *RUN, sys.executable, PROGRAMS / "confined.py", "7777", path]
    ended = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert ended.returncode == 7, ended.stderr
    found = json.loads(ended.stdout)
    assert not Path(f"/proc/{found.pop('left')}").exists()
    assert found == {
        "reaches": [False, False],
        "interfaces": ["lo"],
        "spot": {},
        "futures": "The sandbox trades spot only; it has no futures, options or margin.",
        "steering": 404,
        "streams": [101, 404],
    }
    opened, killed, title, *unknown = ended.stderr.splitlines()
    assert "that the command left behind" in killed
    assert re.search(r"its trading page is http://127.0.0.1:\d+/$", opened)
    assert title == "raftbook: the sandbox did not know these requests:"
    assert [line.split("times ")[1] for line in unknown] == [
        "POST fapi.binance.com/fapi/v1/order",
        "GET api.binance.com/sandbox",
        "GET fstream.binance.com/ws/btcusdt@trade",
    ]
    assert [*(tmp_path / "tmp").iterdir()] == []


def test_a_command_can_use_the_reach_and_publish_ports_and_its_own_copy_of_certifi(tmp_path, environment):
    own_certifi = tmp_path / "env" / "lib" / "python3.11" / "site-packages" / "certifi"
    shutil.copytree(Path(certifi.__file__).parent, own_certifi)
    options = ["--reach", "7777", "--reach", "7778", "--publish", "7780"]
    beside = [sys.executable, PROGRAMS / "beside.py"]
    command = [
        *OWN_NETWORK,
        *beside,
        "outside",
        *WITHOUT_ROOT,
        *RUN[:-1],
        *options,
        "--",
        *beside,
        str(own_certifi.parent),
    ]
    ended = subprocess.run(
        command, env=environment, cwd=tmp_path, capture_output=True, text=True, check=False, timeout=240
    )
    assert ended.returncode == 0, ended.stderr
    assert json.loads(ended.stdout) == {
        "database": "QUERY",
        "closed": "",
        "not_named": "refused",
        "certifi": "{}",
        "system": "{}",
        "other_list": "CERTIFICATE_VERIFY_FAILED",
        "page": "PAGE",
        "page_at_other_address": "refused",
    }
    assert "--reach 7778: nothing listens there" in ended.stderr
    assert ended.stderr.count("give it the CA in the file that SSL_CERT_FILE names") == 1
    assert (own_certifi / "cacert.pem").read_bytes() == Path(certifi.where()).read_bytes()
    assert [*(tmp_path / "tmp").iterdir()] == []


@pytest.mark.parametrize(
    ("reached", "published", "told"),
    [
        ([65_536], [], "--reach: 65536 is not a port"),
        ([], [443], "--publish: the sandbox itself has port 443"),
        ([6379], [6379], "both --reach and --publish"),
        (range(7000, 7033), [], "at most 32 ports"),
    ],
)
def test_invalid_reach_and_publish_ports_are_refused(reached, published, told):
    with pytest.raises(ConfigError, match=told):
        check_ports(reached, published)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can use the files of another user")
def test_a_command_run_as_root_can_use_files_of_other_users_and_switch_user(tmp_path, environment):
    checkout = tmp_path / "checkout"
    checkout.mkdir(mode=0o700)
    os.chown(checkout, 1000, 1000)
    as_owner = "setpriv --reuid=1000 --regid=1000 --clear-groups"
    script = f"touch trades.csv; {as_owner} touch own; {as_owner} grep binance.us /etc/hosts"
    command = [OWN_NETWORK[0], *OWN_NETWORK[2:], *RUN, "sh", "-ec", script]
    ended = subprocess.run(command, env=environment, cwd=checkout, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr
    assert {file.name: file.stat().st_uid for file in checkout.iterdir()} == {"trades.csv": 0, "own": 1000}


def test_terminal_input_and_signals_reach_the_command_once_and_spare_the_sandbox(environment):
    own, other = pty.openpty()
    command = ["setsid", "--ctty", *OWN_NETWORK, *RUN, sys.executable, PROGRAMS / "ending.py"]
    shown = b""

    def wait_for(text):
        nonlocal shown
        while text not in shown:
            shown += os.read(own, 1024)

    with subprocess.Popen(command, env=environment, stdin=other, stdout=other, stderr=other) as process:
        os.close(other)
        try:
            for awaited, typed in ((b"ready?", b"yes\n"), (b"got yes", b"\x03"), (b"got SIGINT", b"")):
                wait_for(awaited)
                os.write(own, typed)
            process.terminate()
            wait_for(b"got 200")
            assert process.wait() == 128 + signal.SIGTERM
        finally:
            process.kill()
            os.close(own)
    assert shown.count(b"got SIGINT") == 1


FAULTS = """
import json, os, sys, urllib.request as web
url, opener = os.environ["RAFTBOOK_URL"].split(",")[1], web.build_opener(web.ProxyHandler({}))
opener.open(f"{url}/sandbox/faults", json.dumps({"kind": "lost_answer", "path": "/orders"}).encode())
opener.open(f"{url}/sandbox/faults", json.dumps({"kind": "kill_leader", "seconds": 600}).encode())
sys.exit(7)
"""


def test_run_reports_an_unused_fault_and_returns_the_commands_exit_code_even_with_a_node_down(environment):
    command = [*OWN_NETWORK, *RUN[:-1], "--nodes", "3", "--", sys.executable, "-c", FAULTS]
    ended = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert ended.returncode == 7, ended.stderr
    assert '"path": "/orders", "count": 1} affected no request' in ended.stderr


@pytest.mark.parametrize(
    ("program", "text", "mode", "code", "told"),
    [
        ("./bot.py", "", 0o644, 127, "not executable; name its interpreter"),
        ("./bot.py", "pass", 0o755, 126, "it has no #! line; name its interpreter"),
        ("./bot.py", "#!/no/python", 0o755, 126, "its #! line names a program that does not exist"),
        ("sh bot.py", "", 0o644, 127, "leave out the quotes"),
        ("no-such-bot", "", 0o644, 127, "no-such-bot: command not found"),
    ],
)
def test_a_command_that_cannot_start_exits_with_126_or_127_and_a_hint(
    tmp_path, environment, program, text, mode, code, told
):
    (tmp_path / "bot.py").write_text(f"{text}\n")
    (tmp_path / "bot.py").chmod(mode)
    command = [*OWN_NETWORK, *RUN, program]
    ended = subprocess.run(command, env=environment, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (ended.returncode, told in ended.stderr) == (code, True), ended.stderr


def test_an_option_before_run_gives_a_usage_error():
    command = [*RUN[:5], "--still", "run", "--", "true"]
    ended = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert (ended.returncode, "options go after `run`" in ended.stderr) == (2, True), ended.stderr


def test_without_namespaces_the_command_is_not_started(tmp_path, environment):
    forbidding = ["sh", "-ec", 'echo 0 > /proc/sys/user/max_user_namespaces; exec "$@"', "-"]
    command = [*OWN_NETWORK, *forbidding, *RUN, "touch", tmp_path / "started"]
    ended = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert ended.returncode == 1
    assert "could reach the real Binance, and was not started. On Ubuntu, run" in ended.stderr
    assert not (tmp_path / "started").exists()
    assert [*(tmp_path / "tmp").iterdir()] == []


def test_clients_trade_with_their_default_settings(tmp_path):
    need(CLIENT["ccxt"], CLIENT["python-binance"])
    programs = (
        [CLIENT["ccxt"].python, PROGRAMS / "with_ccxt.py"],
        [CLIENT["python-binance"].python, PROGRAMS / "with_python_binance.py"],
        ["node", PROGRAMS / "with_node.mjs"],
    )
    script = " & ".join(shlex.join(map(str, program)) for program in programs) + " & wait"
    output = run(shlex.join([*RUN, "sh", "-c", script]) + " 2>&1", tmp_path, PYTHONPATH=str(PROJECT_FOLDER))
    assert sorted(output.splitlines()[1:]) == [
        "ccxt closed",
        "ccxt.pro closed",
        "node FILLED",
        "python-binance FILLED",
        "python-binance's stream FILLED",
    ]


def test_a_command_does_not_inherit_the_proxy_and_feed_url_variables(tmp_path):
    outside = dict.fromkeys(("RAFTBOOK_PROXY", "RAFTBOOK_FEED_URL", "OTHER"), "http://127.0.0.1:7777")
    assert trusting(outside, tmp_path).keys() & outside.keys() == {"OTHER"}
