"""Who may import whom, and what may not be imported at all: the table of ARCHITECTURE.md held against the code."""

from __future__ import annotations

import ast
import re
import sys
from functools import cache
from pathlib import Path
from typing import NamedTuple

import pytest

ROOT = Path(__file__).resolve().parent.parent

VOCABULARY = "raftbook.vocabulary"
CHILD_PROCESSES = "raftbook.child_processes"
ENGINE = "raftbook.engine"
ERRORS = "raftbook.errors"
INTAKE = "raftbook.intake"
JSON_FORMAT = "raftbook.json_format"
ORDER_FILES = "raftbook.order_files"
MARKET_DATA = "raftbook.market_data"
FEED = "raftbook.feed"
HISTORY = "raftbook.history"
STATE_MACHINE = "raftbook.state_machine"
LISTENING = "raftbook.listening"
REPLICATION = "raftbook.replication"
MEMBER = "raftbook.member"
NODE = "raftbook.node"
OFFLINE = "raftbook.offline"
SECURITY = "raftbook.security"
SIGNING = "raftbook.security.signing"
BINANCE = "raftbook.binance"
SHARD_MAP = "raftbook.sharding.shard_map"
CLIENT = "raftbook.client"
HTTP_SERVER = ("raftbook.node.http_server", "raftbook.node.http_protocol", "raftbook.node.client_connection")
HTTP_SERVER_PARTS = (
    "raftbook.node.websocket_protocol",
    "raftbook.node.client_quota",
    "raftbook.node.request_head",
    "raftbook.node.config",
    "raftbook.security.client_addresses",
)
CORE = (ENGINE, INTAKE, JSON_FORMAT, MARKET_DATA, STATE_MACHINE)

STOCK_NODE = "raftbook_bench.stock_node"
FREE_TO_ALL = (VOCABULARY, ERRORS)

MAY_IMPORT = {
    ERRORS: (),
    VOCABULARY: (),
    ENGINE: (),
    INTAKE: (),
    MARKET_DATA: (ENGINE,),
    JSON_FORMAT: (MARKET_DATA, ENGINE),
    ORDER_FILES: (JSON_FORMAT,),
    FEED: (MARKET_DATA, JSON_FORMAT, ENGINE),
    STATE_MACHINE: (ENGINE,),
    HISTORY: (MARKET_DATA,),
    SECURITY: (ENGINE,),
    SIGNING: (ENGINE,),
    LISTENING: (),
    CHILD_PROCESSES: (),
    "raftbook.__main__": ("cli.main",),
    REPLICATION: (LISTENING, INTAKE, ENGINE),
    MEMBER: (REPLICATION, *CORE),
    NODE: (MEMBER, REPLICATION, LISTENING, CHILD_PROCESSES, FEED, HISTORY, SECURITY, *CORE),
    # The one place where a whole node is put together, its gateway included.
    "raftbook.node.runner": (NODE, MEMBER, REPLICATION, LISTENING, "raftbook.gateway", OFFLINE, SECURITY, *CORE),
    "raftbook.node.repair": (NODE, MEMBER, REPLICATION, OFFLINE, SECURITY, *CORE),
    "raftbook.node.restore": (NODE, MEMBER, REPLICATION, OFFLINE, *CORE),
    **dict.fromkeys(
        HTTP_SERVER,
        (*HTTP_SERVER, *HTTP_SERVER_PARTS, LISTENING, "raftbook.node.service", "raftbook.gateway", BINANCE),
    ),
    "raftbook.gateway": (
        *("raftbook.node.service", "raftbook.node.publisher", "raftbook.node.config", "raftbook.node.joining"),
        *(FEED, HISTORY, SECURITY, *CORE),
    ),
    BINANCE: ("raftbook.gateway", "raftbook.node.service", "raftbook.node.config", FEED, HISTORY, SECURITY, *CORE),
    CLIENT: (
        *(ENGINE, JSON_FORMAT, MARKET_DATA, SIGNING, "raftbook.history.extent"),
        *("raftbook.security.join_tokens", "raftbook.security.redaction", "raftbook.security.tls"),
    ),
    SHARD_MAP: ("raftbook.gateway.query", "raftbook.gateway.submissions", JSON_FORMAT, ENGINE),
    "raftbook.sharding": (
        *("raftbook.gateway", NODE, LISTENING, SIGNING, "raftbook.security.tls"),
        *(FEED, CLIENT, *CORE),
    ),
    OFFLINE: (HISTORY, REPLICATION, *CORE),
    "raftbook.simulation": (HISTORY, MEMBER, REPLICATION, CLIENT, CHILD_PROCESSES, *CORE),
    STOCK_NODE: (),
    "raftbook_bench": ("cli", NODE, HISTORY, "raftbook.simulation", OFFLINE, CLIENT, CHILD_PROCESSES, *CORE),
    "cli.bench": ("cli", "raftbook_bench"),
    "cli": (
        CHILD_PROCESSES,
        LISTENING,
        NODE,
        MEMBER,
        REPLICATION,
        SECURITY,
        "raftbook.gateway",
        "raftbook.simulation",
        "raftbook.sharding",
        OFFLINE,
        ORDER_FILES,
        CLIENT,
        *CORE,
    ),
}
"""Unit -> what it may import of raftbook besides itself and FREE_TO_ALL.

A module belongs to the longest name that it starts with.
"""

THIRD_PARTY = {
    ERRORS: (),
    VOCABULARY: ("cbor2", "librt", "msgspec", "mypy_extensions"),
    ENGINE: ("librt", "mypy_extensions", "sortedcontainers"),
    INTAKE: (),
    MARKET_DATA: ("librt", "msgspec", "sortedcontainers"),
    JSON_FORMAT: ("librt", "msgspec", "mypy_extensions"),
    ORDER_FILES: ("msgspec", "python_calamine", "xlrd"),
    STATE_MACHINE: ("librt",),
    FEED: (),
    SIGNING: ("cryptography",),
    SHARD_MAP: ("msgspec",),
}
"""What the inner units may import from elsewhere; the shells are free, but for what is banned below."""

PURE = (
    ENGINE,
    INTAKE,
    MARKET_DATA,
    FEED,
    VOCABULARY,
    JSON_FORMAT,
    ORDER_FILES,
    STATE_MACHINE,
    SIGNING,
    SHARD_MAP,
)
PURE_STANDARD_LIBRARY = {
    "__future__",
    "abc",
    "base64",
    "bisect",
    "codecs",
    "collections",
    "csv",
    "dataclasses",
    "datetime",
    "decimal",
    "difflib",
    "enum",
    "functools",
    "hashlib",
    "io",
    "itertools",
    "json",  # msgspec cannot show the repeated names of an object.
    "math",
    "operator",
    "re",
    "struct",
    "types",
    "typing",
    "xml",
    "zipfile",  # Only on bytes in memory.
    "zlib",
}
"""No clock, randomness, files, sockets, threads, processes, logging or environment among them."""

IMPURE_BUILTINS = {"open", "print", "input", "eval", "exec", "compile", "__import__", "breakpoint"}

UNPICKLERS = {"pickle", "_pickle", "cPickle", "marshal", "shelve", "dill", "cloudpickle", "joblib", "jsonpickle"}


PYSYNCOBJ_IMPORTERS = (
    "raftbook.replication.syncobj",
    # Stock PySyncObj as the benchmark's yardstick: a script of its own process, which imports nothing of raftbook,
    # since syncobj changes PySyncObj for all of a process.
    "raftbook_bench.stock_node",
)


@cache
def parse(path: Path) -> ast.Module:
    return ast.parse(path.read_text(encoding="utf-8"), str(path))


class Module(NamedTuple):
    name: str
    path: Path

    @property
    def tree(self) -> ast.Module:
        """Parsed by the tests that need it, not by every worker that collects them."""
        return parse(self.path)


def modules() -> list[Module]:
    found = []
    for folder in ("raftbook", "cli", "raftbook_bench"):
        for path in sorted((ROOT / folder).rglob("*.py")):
            parts = path.relative_to(ROOT).with_suffix("").parts
            name = ".".join(parts[:-1] if parts[-1] == "__init__" else parts)
            found.append(Module(name, path))
    return found


MODULES = modules()
NAMES = {module.name for module in MODULES}


def imports_of(tree: ast.Module) -> list[str]:
    """The full names of all modules that are imported, at the top, in functions and for type checking alike."""
    imported = []
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            imported += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            assert node.module is not None, "imports name the whole module"
            assert node.level == 0, "imports name the whole module"
            # `from raftbook import codec` imports a module, `from raftbook import __version__` a value.
            names = [f"{node.module}.{alias.name}" for alias in node.names]
            imported += [name if name in NAMES else node.module for name in names]
    return imported


def within(name: str, prefixes) -> bool:
    return any(name == prefix or name.startswith(prefix + ".") for prefix in prefixes)


def unit_of(name: str) -> str | None:
    units = [unit for unit in MAY_IMPORT if within(name, [unit])]
    return max(units, key=len, default=None)


def forbidden_imports(name: str, tree: ast.Module) -> list[str]:
    """What a module imports against the table."""
    unit = unit_of(name)
    wrong = []
    for imported in imports_of(tree):
        top = imported.split(".", maxsplit=1)[0]
        if top in {"raftbook", "cli", "raftbook_bench"}:
            # From the package itself comes the version, nothing else.
            free = () if unit == STOCK_NODE else FREE_TO_ALL
            allowed = imported == "raftbook" or within(imported, [unit, *free, *MAY_IMPORT[unit]])
        elif top in UNPICKLERS:
            allowed = False
        elif top == "pysyncobj":
            allowed = name in PYSYNCOBJ_IMPORTERS
        elif (name, top) == ("raftbook.engine.exchange", "warnings"):
            allowed = True  # For users of the library. `Exchange.execute`, which nodes call, never warns.
        elif top in sys.stdlib_module_names:
            allowed = unit not in PURE or top in PURE_STANDARD_LIBRARY
        else:
            allowed = top in THIRD_PARTY.get(unit, (top,))
        if not allowed:
            wrong.append(imported)
    return wrong


@pytest.mark.parametrize("module", MODULES, ids=[module.name for module in MODULES])
def test_a_module_imports_only_what_the_table_allows(module):
    if module.name == "raftbook":
        # The package itself holds the version, and hands out the client to whoever asks for it.
        assert {*imports_of(module.tree)} <= {"__future__", "typing", "raftbook.client"}
        return
    assert unit_of(module.name) is not None, f"{module.name} has no place in the table: say who may import whom"
    assert forbidden_imports(module.name, module.tree) == []


def test_a_file_of_the_engine_imports_only_those_below_it_in_the_list():
    trees = {module.name: module.tree for module in MODULES if within(module.name, [ENGINE])}
    listed = re.findall(r"^    (\w+)\.py ", ast.get_docstring(trees.pop(ENGINE)), re.MULTILINE)
    names = [f"{ENGINE}.{name}" for name in listed]
    assert sorted(names) == sorted(trees)
    upwards = [
        (name, above) for at, name in enumerate(names) for above in names[:at] if above in imports_of(trees[name])
    ]
    assert upwards == []


def test_every_unit_that_exists_is_checked():
    for unit in MAY_IMPORT:
        path = ROOT.joinpath(*unit.split("."))
        if path.is_dir() or path.with_suffix(".py").is_file():
            assert [name for name in NAMES if unit_of(name) == unit], unit
    checked = {unit_of(name) for name in NAMES}
    assert checked >= {
        ENGINE,
        INTAKE,
        VOCABULARY,
        JSON_FORMAT,
        STATE_MACHINE,
        REPLICATION,
        NODE,
        "raftbook.gateway",
        "cli",
    }
    assert "raftbook.replication.syncobj" in NAMES


@pytest.mark.parametrize(
    ("name", "source", "wrong"),
    [
        ("raftbook.engine.matching", "import time", ["time"]),
        ("raftbook.engine.matching", "from random import Random", ["random"]),
        ("raftbook.engine.matching", "def f():\n    import os.path", ["os.path"]),
        ("raftbook.engine.matching", "if TYPE_CHECKING:\n    from raftbook.intake import Intake", ["raftbook.intake"]),
        ("raftbook.engine.matching", "from raftbook import state_machine, __version__", ["raftbook.state_machine"]),
        ("raftbook.engine.matching", "import cbor2", ["cbor2"]),
        ("raftbook.vocabulary", "from raftbook.state_machine import StateMachine", ["raftbook.state_machine"]),
        ("raftbook.replication.transport", "import pysyncobj.node", ["pysyncobj.node"]),
        ("raftbook.replication.syncobj", "import pysyncobj.node", []),
        ("raftbook.replication.syncobj", "import pickle", ["pickle"]),
        ("raftbook_bench.stock_node", "from pysyncobj import SyncObj", []),
        ("raftbook_bench.stock_node", "from raftbook.vocabulary import encode_command", ["raftbook.vocabulary"]),
        ("raftbook_bench.stock_node", "from cli.errors import tell", ["cli.errors"]),
        ("raftbook_bench.stock", "from pysyncobj import SyncObj", ["pysyncobj"]),
        ("raftbook.gateway.orders", "from raftbook.member.replica import Replica", ["raftbook.member.replica"]),
        ("raftbook.gateway.orders", "from raftbook.node.service import NodeService", []),
        ("raftbook.node.service", "from raftbook.gateway import http_api", ["raftbook.gateway.http_api"]),
        ("raftbook.simulation.workload", "import raftbook.node", ["raftbook.node"]),
        ("raftbook.client", "from cli.main import app", ["cli.main"]),
        ("cli.main", "from marshal import loads", ["marshal"]),
    ],
)
def test_the_check_finds_what_is_forbidden(name, source, wrong):
    assert forbidden_imports(name, ast.parse(source)) == wrong


# --- Purity ----------------------------------------------------------------------------------------------------------


def impure_calls(tree: ast.Module) -> list[str]:
    return [
        f"line {node.lineno}: {node.func.id}()"
        for node in ast.walk(tree)
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in IMPURE_BUILTINS
    ]


def inexact(tree: ast.Module) -> list[str]:
    """Floats, and what would make the result depend on addresses, hash seeds or the order within a set."""
    membership_tests = {
        id(operand)
        for node in ast.walk(tree)
        if isinstance(node, ast.Compare)
        for operator, operand in zip(node.ops, node.comparators, strict=True)
        if isinstance(operator, ast.In | ast.NotIn)
    }
    wrong = []
    for node in ast.walk(tree):
        if isinstance(node, ast.Constant) and isinstance(node.value, float | complex):
            wrong.append((node, "a float"))
        elif isinstance(node, ast.BinOp | ast.AugAssign) and isinstance(node.op, ast.Div):
            wrong.append((node, "a division into a float"))
        elif isinstance(node, ast.Set | ast.SetComp) and id(node) not in membership_tests:
            wrong.append((node, "a set, which somebody could iterate over"))
        elif isinstance(node, ast.Name) and node.id in {"float", "set", "frozenset", "hash", "id"}:
            wrong.append((node, node.id))
    return [f"line {node.lineno}: {what}" for node, what in wrong]


PURE_MODULES = [module for module in MODULES if unit_of(module.name) in PURE]
ENGINE_MODULES = [module for module in MODULES if within(module.name, [ENGINE, INTAKE, MARKET_DATA])]


@pytest.mark.parametrize("module", PURE_MODULES, ids=[module.name for module in PURE_MODULES])
def test_the_core_does_no_input_or_output(module):
    assert impure_calls(module.tree) == []


@pytest.mark.parametrize("module", ENGINE_MODULES, ids=[module.name for module in ENGINE_MODULES])
def test_the_engine_has_no_floats_and_no_order_that_could_differ(module):
    assert inexact(module.tree) == []


@pytest.mark.parametrize(
    "source",
    ["x = 0.5", "x = a / b", "x /= 2", "float(x)", "for x in {1, 2}: pass", "set(x)", "{y for y in x}", "hash(x)"],
)
def test_the_check_finds_what_is_inexact(source):
    assert inexact(ast.parse(source))


def test_a_set_may_be_asked_what_it_contains():
    assert inexact(ast.parse("x in {1, 2}")) == []
    assert impure_calls(ast.parse("open(x)")) == ["line 1: open()"]
