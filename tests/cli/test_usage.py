"""What holds for every command: help, wrong usage, exit codes, and that it is quick to answer."""

import re
import signal
import subprocess
import sys
from pathlib import Path
from typing import Annotated

import pytest
import typer
from typer.testing import CliRunner

from cli.common import options
from cli.main import app
from cli.root_group import read_values_plainly
from raftbook import __version__
from raftbook.security.signing import format_key
from tests.cli.command_line import environment
from tests.cli.served_node import served_node
from tests.support.keyed_venue import ALICE
from tests.tiers import needs_linux

PROJECT_ROOT = Path(__file__).resolve().parents[2]

COMMANDS = [
    ("demo",),
    ("node", "start"),
    ("node", "rebuild"),
    ("node", "recover"),
    ("submit",),
    ("cancel",),
    ("cancel-all",),
    ("replace",),
    ("orders",),
    ("trades",),
    ("book",),
    ("instruments",),
    ("instrument", "add"),
    ("instrument", "status"),
    ("instrument", "uncross"),
    ("cluster", "status"),
    ("cluster", "upgrade"),
    ("cluster", "add-node"),
    ("cluster", "promote"),
    ("cluster", "transfer-leader"),
    ("cluster", "remove-node"),
    ("verify",),
    ("log", "dump"),
    ("log", "replay"),
    ("log", "status"),
    ("match",),
    ("bench",),
]
TALKING = [command for command in COMMANDS if command[0] not in {"demo", "node", "log", "match", "bench"}]
BUY = ("submit", "--symbol", "ACME", "--side", "buy")
HEAVY_MODULES = ("click", "pydantic", "pygments", "pysyncobj", "rich", "structlog", "starlette", "websockets")


def run(*arguments, **options):
    return CliRunner().invoke(app, list(arguments), **options)


class TestHelp:
    @pytest.mark.parametrize("command", COMMANDS, ids=" ".join)
    def test_every_command_has_help_and_an_output_option(self, command):
        result = run(*command, "--help")
        assert result.exit_code == 0
        assert "-o, --output table|json" in result.stdout

    @pytest.mark.parametrize("command", TALKING, ids=" ".join)
    def test_commands_that_talk_to_a_node_have_url_and_api_key_options(self, command):
        help_text = run(*command, "--help").stdout
        for words in ("--url", "RAFTBOOK_URL", "http://127.0.0.1:8101", "--api-key", "RAFTBOOK_API_KEY"):
            assert words in help_text

    def test_a_group_lists_its_commands_with_whole_sentences(self):
        words = " ".join(run("certs", "--help").stdout.split())
        assert "Creates the CA of the cluster: ca.pem, which is public, and ca.key, which is secret." in words

    def test_the_version_option_prints_the_version(self):
        result = run("--version")
        assert (result.exit_code, result.stdout) == (0, f"raftbook {__version__}\n")

    @pytest.mark.parametrize(
        ("words", "next_step"), [((), "raftbook demo"), (("node",), "rebuild")], ids=["root", "group"]
    )
    def test_a_missing_subcommand_prints_the_usage_and_exits_with_2(self, words, next_step):
        result = run(*words)
        assert result.exit_code == 2
        assert result.stderr.startswith("Usage: raftbook")
        assert next_step in result.stderr


@pytest.mark.system
class TestImports:
    """What makes a command start at once, counted in modules: seconds depend on the machine."""

    def loaded_by(self, *arguments, before="", args="sys.argv[1:]"):
        program = (
            f"import sys; {before}from cli.main import app; code = app({args}, standalone_mode=False); "
            "print(code, *sys.modules, file=sys.stderr)"
        )
        finished = subprocess.run(
            [sys.executable, "-c", program, *arguments],
            cwd=PROJECT_ROOT,
            env=environment(),
            capture_output=True,
            text=True,
            check=True,
        )
        code, *modules = finished.stderr.split()
        assert code in ("0", "None")
        return modules

    @pytest.mark.parametrize("arguments", [("--help",), ("submit", "--help"), ("orders", "--help"), ("--version",)])
    def test_help_imports_no_networking_or_other_heavy_modules(self, arguments):
        heavy = {"asyncio", "httpx2", "raftbook.client", *HEAVY_MODULES}
        assert heavy & {*self.loaded_by(*arguments)} == set()

    @pytest.mark.parametrize(("call", "is_searched"), [("app()", False), ("app(['--version'])", True)])
    def test_garbage_collection_at_exit_is_skipped_unless_the_cli_is_embedded(self, call, is_searched):
        count = "import atexit, gc; atexit.register(lambda: print(len(gc.get_objects())))"
        command = [sys.executable, "-c", f"{count}; from cli.main import app; {call}", "--version"]
        output = subprocess.check_output(command, cwd=PROJECT_ROOT, env=environment(), text=True)
        assert (int(output.split()[-1]) > 1_000) == is_searched

    def test_a_command_does_not_import_other_commands(self):
        modules = self.loaded_by("orders", "--help")
        assert "cli.commands.trading.orders" in modules
        assert not {
            "cli.commands.trading.market",
            "cli.commands.operating.node",
            "cli.commands.log",
            "cli.extras.demo.command",
            "cli.extras.bench",
        } & {*modules}

    @pytest.mark.parametrize(
        "how",
        [{"args": "None"}, {"before": "from raftbook.client import client; client._NEEDED_LATER = (); "}],
        ids=["from a shell", "inside a program, but for what its client loads for a failover"],
    )
    def test_submit_imports_no_streaming_or_rendering_modules(self, how):
        with served_node() as url:
            modules = self.loaded_by(*BUY, "--quantity", "1", "--price", "1", "--url", url, **how)
        assert "raftbook.client.client" in modules
        assert {*HEAVY_MODULES, "cryptography.hazmat.primitives.serialization"} & {*modules} == set()

    @pytest.mark.parametrize("encoding", ["ascii", "utf-16"])
    def test_a_key_file_is_read_without_chardet(self, tmp_path, encoding):
        (tmp_path / "key").touch(0o600)
        (tmp_path / "key").write_text(format_key(ALICE), encoding)
        with served_node() as url:
            modules = self.loaded_by("instruments", "--api-key", f"@{tmp_path / 'key'}", "--url", url)
        assert "chardet" not in modules


class TestWrongUsage:
    """One sentence on standard error that says what is allowed or what to do, nothing on standard output, exit 2."""

    @pytest.mark.parametrize(
        ("arguments", "words"),
        [
            (("sumbit",), ["sumbit", "submit"]),
            (("start",), ["`raftbook node start` or `raftbook instance start`"]),
            (("add",), ["`raftbook instrument add`"]),
            (("book",), ["SYMBOL", "raftbook book --help"]),
            (("book", "ACME", "--deep", "3"), ["--deep", "--depth"]),
            (("book", "ACME", "--depth", "0"), ["--depth", "1 or more"]),
            (("book", "ACME", "--output", "xml"), ["table, json"]),
            (("book", "ACME", "--consistency", "strong"), ["local or linearizable"]),
            (("book", "ACME", "--url", "banana"), ["banana", "http://127.0.0.1:8101"]),
            (("submit",), ["--symbol"]),
            (("submit", "--symbol", "ACME", "--side", "long", "--quantity", "1"), ["--side", "buy or sell"]),
            ((*BUY, "--quantity", "1", "--type", "stopp"), ["limit, market, stop or stop_limit"]),
            ((*BUY, "--quantity", "1", "--tif", "today"), ["gtc, ioc, fok, day or gtd"]),
            ((*BUY, "--quantity", "1", "--self-trade-prevention", "x"), ["none, cancel_newest, cancel_oldest, cancel"]),
            ((*BUY, "--quantity", "1", "--stop-price", "0"), ["--stop-price: ", "above zero"]),
            ((*BUY, "--quantity", "1", "--display-quantity", "some"), ["--display-quantity: ", "decimal number"]),
            ((*BUY, "--quantity", "1", "--expire-time", "tomorrow"), ["--expire-time", "2026-11-30T16:00:00Z"]),
            ((*BUY, "--quantity", "1", "--expire-time", "2026-11-30"), ["--expire-time", "time zone"]),
            ((*BUY, "--quantity", "1", "--expire-time", "1969-12-31T23:59:59Z"), ["--expire-time", "1970 and 2262"]),
            ((*BUY, "--quantity", "1", "--expire-time", str(2**63)), ["--expire-time", "1970 and 2262"]),
            ((*BUY, "--quantity", "-1"), ["quantity", "above zero"]),
            ((*BUY, "--quantity", "many"), ["quantity", "decimal number"]),
            ((*BUY, "--quantity", "1", "--price", "1e999"), ["price"]),
            (("submit", "--symbol", "A B", "--side", "buy", "--quantity", "1"), ["symbol"]),
            ((*BUY, "--quantity", "1", "--account", "x" * 37), ["account"]),
            ((*BUY, "--quantity", "1", "--wait", "x"), ["committed or pending"]),
            ((*BUY, "--quantity", "1", "--timeout", "0"), ["--timeout"]),
            (("submit", "--file", "no-such-file"), ["no-such-file", "a file of orders"]),
            (("submit", "--file", "-", "--side", "buy"), ["--file", "--side"]),
            (("submit", "--file", "-", "--type", "limit"), ["--file", "--type has no effect"]),
            (("submit", "--file", "-", "--symbol", "ACME"), ["--file", "--symbol has no effect"]),
            (("submit", "--file", "-", "--wait", "pending"), ["--file", "--wait has no effect"]),
            (("cancel",), ["--order-id, --client-order-id: neither is given"]),
            ((*BUY, "--quantity", "1", "--valid-for", "1000000"), ["--valid-for: ", "86400"]),
            ((*BUY, "--quantity", "1", "--time-in-force", "ioc"), ["--time-in-force", "--tif"]),
            ((*BUY, "--quantity", "1", "--order-type=market"), ["--order-type", "--type"]),
            (("cancel", "--order-id", "7", "--client-order-id", "a1"), ["exactly one"]),
            (("cancel", "--order-id", "seven"), ["--order-id", "whole number"]),
            (("cancel-all",), ["--account"]),
            (
                ("replace", "--client-order-id", "a1"),
                ["--price, --quantity, --stop-price, --display-quantity, --expire"],
            ),
            (
                ("replace", "--client-order-id", "a1", "--display-quantity", "-1"),
                ["--display-quantity: ", "zero or more"],
            ),
            (
                ("orders", "--status", "done"),
                ["open, filled, canceled, rejected, expired, untriggered, inactive or all"],
            ),
            (("instrument", "add", "ACME"), ["price_decimals"]),
            (("instrument", "add", "ACME,price_decimals=x"), ["price_decimals"]),
            (
                ("instrument", "add", "ACME,price_decimals=2,quantity_decimals=0", "--price-band", "0"),
                ["--price-band: ", "above zero"],
            ),
            (
                ("instrument", "add", "ACME,price_decimals=2,quantity_decimals=0,price_band=5", "--price-band", "5"),
                ["price_band is given twice", "leave out --price-band"],
            ),
            (
                ("instrument", "add", "ACME,price_decimals=2,quantity_decimals=0", "--max-open-orders", "0"),
                ["--max-open-orders", "1 or more"],
            ),
            (("instrument", "status", "ACME", "shut"), ["trading, halted, closed, auction or ended"]),
            (("instrument", "uncross", "ACME", "--then", "halted"), ["trading, closed or auction"]),
            (("instrument", "uncross"), ["SYMBOL"]),
            (
                ("cluster", "add-node", "n4", "--peer-address", "n4:71010", "--api-address", "n4:8101"),
                ["--peer-address: 'n4:71010'", "a port from 1 to 65535"],
            ),
            (
                ("cluster", "add-node", "N4", "--peer-address", "n4:7101", "--api-address", "n4:8101"),
                ["ID: 'N4' is not valid", "1 to 32 of a-z 0-9 -"],
            ),
            (("node", "start", "--config", "local-3"), ["n1, n2, n3", "--id"]),
            (("demo", "--seconds", "-3"), ["--seconds"]),
            (("match", "--instrument", "ACME,price_decimals=99,quantity_decimals=0"), ["price_decimals", "18"]),
        ],
        ids=lambda value: " ".join(value)[:60] if isinstance(value, tuple) else "",
    )
    def test_a_usage_error_exits_with_2_and_prints_one_helpful_line(self, arguments, words):
        result = run(*arguments, input="")
        assert result.exit_code == 2
        assert result.stdout == ""
        assert len(result.stderr.splitlines()) == 1
        assert result.stderr.startswith("raftbook: ")
        for word in words:
            assert word in result.stderr

    @pytest.mark.parametrize(
        "arguments",
        [
            ("book", "ACME", "--url", "http://127.0.0.1:1?key=hunter2"),
            ("book", "ACME", "--url", "http://127.0.0.1:1/#hunter2"),
            ("book", "ACME", "--url", "http://me:hunter2/path"),
            ("book", "ACME", "--url", "ftp://me:hunter2@127.0.0.1:1"),
            ("book", "ACME", "http://127.0.0.1:1?key=hunter2"),
        ],
    )
    def test_a_usage_error_hides_the_secrets_in_a_url(self, arguments):
        result = run(*arguments)
        assert result.exit_code == 2
        assert "://" in result.stderr, "the address is named"
        assert "hunter2" not in result.stderr + result.stdout

    def test_a_connection_error_hides_the_password_in_a_url(self):
        result = run("book", "ACME", "--url", "http://me:hunter2@127.0.0.1:1")
        assert result.exit_code == 1
        assert "http://127.0.0.1:1 (refused)" in result.stderr
        assert "hunter2" not in result.stderr


class TestTimeOptions:
    @pytest.mark.parametrize(
        ("text", "nanoseconds"),
        [
            ("0", 0),
            ("1796054400000000001", 1_796_054_400_000_000_001),
            (str(2**63 - 1), 2**63 - 1),
            ("1970-01-01T00:00:00Z", 0),
            ("2026-11-30T16:00:00Z", 1_796_054_400_000_000_000),
            ("2026-11-30T17:00:00+01:00", 1_796_054_400_000_000_000),
            ("2026-11-30 16:00:00.000001Z", 1_796_054_400_000_001_000),
        ],
    )
    def test_a_time_can_be_nanoseconds_or_iso_8601_with_an_offset(self, text, nanoseconds):
        assert options.moment(text) == nanoseconds

    @pytest.mark.parametrize(
        "text",
        ["", "-1", "1.5", "now", "2026-11-30T16:00:00", "2026-13-30T16:00:00Z", "2026-11-30T16:00:00.0000000001Z"],
    )
    def test_an_invalid_or_too_precise_time_is_refused(self, text):
        with pytest.raises(typer.BadParameter, match=re.escape(f"'{text}'")):
            options.moment(text)


class TestFailures:
    def test_a_command_exits_with_1_and_suggests_starting_a_node_if_none_is_reachable(self):
        result = run("book", "ACME", "--url", "http://127.0.0.1:1")
        assert result.exit_code == 1
        assert "no node answers at http://127.0.0.1:1" in result.stderr
        assert "raftbook node start" in result.stderr

    def test_the_url_may_come_from_the_environment(self):
        result = run("instruments", env={"RAFTBOOK_URL": "http://127.0.0.1:2"})
        assert result.exit_code == 1
        assert "http://127.0.0.1:2" in result.stderr

    def test_node_start_fails_if_the_configuration_file_is_missing(self, tmp_path):
        result = run("node", "start", "--config", str(tmp_path / "none.toml"), "--id", "n1")
        assert result.exit_code == 1
        assert "none.toml" in result.stderr

    def test_node_start_with_an_unknown_id_lists_the_configured_ids(self):
        result = run("node", "start", "--config", "local-3", "--id", "n9")
        assert result.exit_code == 1
        assert "n1, n2, n3" in result.stderr

    def test_demo_fails_if_its_data_file_is_missing(self):
        result = run("demo", "--data", "no-such-file.csv.gz")
        assert result.exit_code == 1
        assert "no-such-file.csv.gz" in result.stderr


@pytest.mark.wide
def test_ctrl_c_ends_quietly():
    needs_linux("env --default-signal")
    process = subprocess.Popen(
        # Whoever starts the tests in the background has SIGINT ignored, and the command would ignore it as well.
        ["env", "--default-signal=INT", sys.executable, "-m", "cli", "match"],
        cwd=PROJECT_ROOT,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    with process:
        process.stdin.write(b'{"op":"tick"}\n')
        process.stdin.flush()
        assert process.stdout.readline()
        process.send_signal(signal.SIGINT)
        assert process.wait(timeout=30) == 130
        assert process.stderr.read() == b""


@pytest.mark.parametrize(
    ("arguments", "expected"), [([], (None, None, None)), (["x", "--a", "y", "--b", "1"], (["x"], ["y"], [1]))]
)
def test_repeatable_parameters_are_parsed_to_a_list_or_none_as_in_typer(arguments, expected):
    read_values_plainly()
    application, received = typer.Typer(), []

    @application.command()
    def command(
        words: Annotated[list[str] | None, typer.Argument()] = None,
        a: Annotated[list[str] | None, typer.Option()] = None,
        b: Annotated[list[int] | None, typer.Option(parser=int)] = None,
    ):
        received.append((words, a, b))

    application(arguments, standalone_mode=False)
    assert received == [expected]
