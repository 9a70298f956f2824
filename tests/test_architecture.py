"""Who may import whom, and what may not be imported at all. The order of the folders is that of ARCHITECTURE.md."""

import ast
import re
from collections import defaultdict
from functools import cache
from graphlib import TopologicalSorter

import pytest

from raftbook.security.logs import PROVOKED
from tests.support.sources import (
    ENGINE,
    EXTRAS,
    MODULES,
    NAMES,
    PACKAGES,
    ROOT,
    TREE,
    imports_of,
    nodes_of,
    parse,
    within,
)

pytestmark = pytest.mark.xdist_group("sources")  # One worker parses them.


UNITS = list(TREE)
API, BINANCE, FIX = "raftbook.serving.api", "raftbook.extras.binance", "raftbook.extras.fix"
PROTOCOLS = (
    *(API, BINANCE, FIX, "raftbook.instance.endpoints", "raftbook.extras.classroom.endpoint"),
    *("raftbook.extras.shards.api", "raftbook.extras.shards.endpoints"),
)
STOCK_NODE = "raftbook.extras.bench.kit.stock_node"

KEPT_APART = (
    # A program that only trades must not load a node.
    (
        "raftbook.client",
        ("raftbook.cluster.replication", "raftbook.cluster.member", "raftbook.cluster.node", "raftbook.cluster.config"),
    ),
    ("raftbook.extras.simulator.workload", ("raftbook.serving.server", "raftbook.serving.service")),
    (BINANCE, (API, FIX)),
    (FIX, (API,)),
    # The simulator drives it too.
    (
        "raftbook.extras.fix.protocol",
        ("raftbook.cluster.node", "raftbook.serving.server", "raftbook.serving.service"),
    ),
    (STOCK_NODE, PACKAGES),
)
"""Imports that the order of the folders would allow."""

UNPICKLERS = {"pickle", "_pickle", "cPickle", "marshal", "shelve", "dill", "cloudpickle", "joblib", "jsonpickle"}


PYSYNCOBJ_IMPORTERS = (
    "raftbook.cluster.replication.syncobj",
    # Stock PySyncObj as the benchmark's yardstick: a script of its own process, which imports nothing of raftbook,
    # since syncobj changes PySyncObj for all of a process.
    "raftbook.extras.bench.kit.stock_node",
)


POINTING_BACK = {(f"{ENGINE}.book.order", f"{ENGINE}.book.{name}") for name in ("account", "price_level")}
"""An order points at the lists that it is in, so that it leaves them in O(1). It imports them only as types."""


@cache
def place_of(name: str) -> int:
    """A folder that only groups others has the place of the first of them."""
    places = [place for place, unit in enumerate(UNITS) if within(name, [unit]) or within(unit, [name])]
    assert places, f"{name} is missing in the tree of ARCHITECTURE.md"
    return places[0]


def forbidden_imports(name: str, tree: ast.Module) -> list[str]:
    wrong = []
    for imported in imports_of(tree):
        top = imported.split(".", maxsplit=1)[0]
        if imported == "raftbook":
            allowed = True  # For the version.
        elif top in PACKAGES:
            is_kept_apart = any(within(name, [unit]) and within(imported, others) for unit, others in KEPT_APART)
            allowed = place_of(imported) <= place_of(name) and not is_kept_apart
        elif top in UNPICKLERS or top == "select":  # select() takes no descriptor above 1,023; use `selectors`.
            allowed = False
        elif top == "pysyncobj":
            allowed = name in PYSYNCOBJ_IMPORTERS
        else:
            allowed = True
        if not allowed:
            wrong.append(imported)
    return wrong


ENTRY_POINTS = {
    "raftbook": {
        "raftbook.basics.references",
        "raftbook.client",
        "raftbook.client.values.refusals",
        "raftbook.errors",
        "raftbook.sandbox",
        "raftbook.instance.handle",
        "raftbook.extras.sandbox.memory.exchange",
    },
    "raftbook.__main__": {"cli.main"},
    "raftbook.formats.order_files": {f"raftbook.extras.files.orders.{name}" for name in ("lines", "reader")},
    "raftbook.formats.price_files": {f"raftbook.extras.files.prices.{name}" for name in ("recording", "symbols")},
    "raftbook.serving.extras": {
        *(f"{BINANCE}.api", f"{FIX}.acceptor", "raftbook.extras.classroom.endpoint"),
        f"{API}.http.endpoint",
    },
}
"""These import upwards, and only when they are asked to."""


def test_the_core_imports_extras_only_on_the_listed_ways():
    importing = {
        module.name
        for module in MODULES
        if not within(module.name, EXTRAS) and any(within(name, EXTRAS) for name in imports_of(module.tree))
    }
    assert importing == {
        "raftbook",  # in_memory
        "raftbook.serving.extras",
        *("raftbook.sandbox", "raftbook.formats.order_files", "raftbook.formats.price_files"),
        "cli.commands.trading.orders",  # submit --file
        "cli.commands.trading.history",  # history follow
        "cli.commands.operating.account",  # account import
        "cli.commands.ranking",  # ranking --roster
    }


def test_each_rate_limited_logger_of_raftbook_is_a_module():
    assert {name for name in PROVOKED if within(name, PACKAGES)} <= NAMES


def test_every_import_respects_the_layer_order_of_the_folders():
    wrong = []
    for module in MODULES:
        if module.name in ENTRY_POINTS:
            assert {name for name in imports_of(module.tree) if within(name, PACKAGES)} == ENTRY_POINTS[module.name]
        else:
            wrong += [f"{module.name} imports {name}" for name in forbidden_imports(module.name, module.tree)]
    assert wrong == []


def own_imports() -> list[tuple[str, str]]:
    return [
        (module.name, imported)
        for module in MODULES
        for imported in imports_of(module.tree)
        if imported in NAMES and imported not in ("raftbook", module.name) and module.name not in ENTRY_POINTS
        if (module.name, imported) not in POINTING_BACK
    ]


def assert_no_circle(imports) -> None:
    """The error names the circle."""
    graph = defaultdict(set)
    for name, imported in imports:
        if name != imported:
            graph[name].add(imported)
    TopologicalSorter(graph).prepare()


def test_there_are_no_import_cycles_between_files():
    assert_no_circle(own_imports())


def test_there_are_no_import_cycles_between_folders():
    """The single files in raftbook/ each count as a folder."""
    folders = {module.name: module.path.parent for module in MODULES}
    folders |= {name: name for name, folder in folders.items() if folder == ROOT / "raftbook"}
    assert_no_circle((folders[name], folders[imported]) for name, imported in own_imports())


def test_protocol_handlers_import_node_internals_only_for_node_status_and_signing():
    reaching = {
        name.removeprefix(f"{API}.")
        for name, imported in own_imports()
        if within(name, PROTOCOLS)
        and within(imported, ["raftbook.cluster.node", "raftbook.cluster.member", "raftbook.serving.service.node"])
    }
    signing = {"signed.notes", "signed.relay", "stream.checkpoint_watch"}
    telling = {"routes", "http.answers", "http.cluster", "http.node_headers", "venue.needs"}
    telling |= {"stream.cluster_watch", "stream.members_watch"}
    assert reaching <= {*telling, *signing}


def looks_at_the_engine(tree: ast.Module) -> list[str]:
    """The imports from the engine, and the attributes that lead to the exchange or its books."""
    attributes = [node.attr for node in nodes_of(tree) if isinstance(node, ast.Attribute)]
    for node in nodes_of(tree):
        if isinstance(node, ast.Call) and ast.unparse(node.func).endswith(("getattr", "attrgetter")):
            paths = [str(argument.value) for argument in node.args if isinstance(argument, ast.Constant)]
            attributes += [name for path in paths for name in path.split(".")]
    imported = [name for name in imports_of(tree) if within(name, [ENGINE])]
    # `from raftbook.queries.markets import BookSide` would be a way round.
    imported += [
        alias.name
        for node in nodes_of(tree)
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
        if alias.name in ("Exchange", "OrderBook", "BookSide") and not within(node.module or "", [ENGINE])
    ]
    return imported + [f".{name}" for name in attributes if name.lstrip("_") in ("exchange", "books")]


def test_interfaces_use_queries_and_never_access_the_engine_directly():
    found = {
        module.name: looks
        for module in MODULES
        if within(module.name, PROTOCOLS) and (looks := looks_at_the_engine(module.tree))
    }
    assert found == {}


@pytest.mark.parametrize(
    ("source", "looks"),
    [
        ("call.reads.state.exchange.books[symbol].last_price", [".books", ".exchange"]),
        ("depth_of(self._exchange, symbol)", ["._exchange"]),
        ("getattr(feed, 'exchange')", [".exchange"]),
        ("attrgetter('state.exchange.time')", [".exchange"]),
        ("from raftbook.engine.book.order_book import BookSide", ["raftbook.engine.book.order_book"]),
        ("if TYPE_CHECKING:\n    from raftbook import engine", [ENGINE]),
        ("from raftbook.queries import Exchange", ["Exchange"]),
        ("last_price_of(call.reads.state, query['books'])", []),
    ],
)
def test_the_check_detects_direct_access_to_the_engine(source, looks):
    assert looks_at_the_engine(ast.parse(source)) == looks


def test_an_engine_file_imports_only_files_listed_after_it_in_the_docstring():
    trees = {module.name: module.tree for module in MODULES if within(module.name, [ENGINE])}
    listed = re.findall(r"^    ([\w/]+)\.py ", ast.get_docstring(trees[ENGINE]), re.MULTILINE)
    names = [f"{ENGINE}.{name.replace('/', '.')}" for name in listed]
    assert sorted(names) == sorted(name for name in trees if not (ROOT / name.replace(".", "/")).is_dir())
    upwards = [
        (name, above) for at, name in enumerate(names) for above in names[:at] if above in imports_of(trees[name])
    ]
    assert set(upwards) == POINTING_BACK


def test_every_module_named_in_the_import_rules_exists():
    assert {*UNITS, *PROTOCOLS, *PYSYNCOBJ_IMPORTERS} - NAMES == {"raftbook.serving.pages"}, (
        "only the pages are not Python"
    )
    assert {name for unit, others in KEPT_APART for name in (unit, *others)} <= NAMES


def functions_in(body: list[ast.stmt], prefix: str = "") -> set[str]:
    names = {prefix + node.name for node in body if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)}
    return names.union(*(functions_in(node.body, f"{node.name}.") for node in body if isinstance(node, ast.ClassDef)))


def test_every_function_in_the_order_walkthrough_of_the_architecture_document_exists():
    section = (ROOT / "raftbook/ARCHITECTURE.md").read_text().split("\n## Follow one order\n")[1].split("\n## ")[0]
    steps = re.findall(r"`([\w.]+)` \(`([\w/]+\.py)`\)", section)
    assert len(steps) == section.count(".py`") > 0, "each file follows a function"
    assert [name for name, file in steps if name not in functions_in(parse(ROOT / "raftbook" / file).body)] == []


MATCHING = "raftbook.engine.trading.matching"


@pytest.mark.parametrize(
    ("name", "source", "wrong"),
    [
        (MATCHING, "def f():\n    import pickle", ["pickle"]),
        (MATCHING, "if TYPE_CHECKING:\n    from raftbook.cluster.intake import Intake", ["raftbook.cluster.intake"]),
        (MATCHING, "from raftbook import state_machine, __version__", ["raftbook.state_machine"]),
        ("raftbook.vocabulary", "from raftbook.state_machine import StateMachine", ["raftbook.state_machine"]),
        ("raftbook.cluster.replication.network.transport", "import pysyncobj.node", ["pysyncobj.node"]),
        ("raftbook.cluster.replication.syncobj", "import pysyncobj.node", []),
        ("raftbook.cluster.replication.syncobj", "import pickle", ["pickle"]),
        (STOCK_NODE, "from pysyncobj import SyncObj", []),
        (STOCK_NODE, "from raftbook.vocabulary import encode_command", ["raftbook.vocabulary"]),
        ("raftbook.extras.bench.stock", "from pysyncobj import SyncObj", ["pysyncobj"]),
        ("raftbook.extras.bench.kit.load", "from cli.main import app", ["cli.main"]),
        ("raftbook.serving.service.batcher", "from raftbook.cluster.node.service import NodeService", []),
        (
            "raftbook.cluster.node.service",
            "from raftbook.serving.service import batcher",
            ["raftbook.serving.service.batcher"],
        ),
        ("raftbook.extras.simulator.workload", "import raftbook.serving.service", ["raftbook.serving.service"]),
        (f"{API}.routes", "import raftbook.extras.fix.acceptor", ["raftbook.extras.fix.acceptor"]),
        ("raftbook.client", "from cli.main import app", ["cli.main"]),
        ("cli.main", "from marshal import loads", ["marshal"]),
    ],
)
def test_the_check_detects_forbidden_imports(name, source, wrong):
    assert forbidden_imports(name, ast.parse(source)) == wrong


def test_the_files_of_the_heart_exist():
    section = (ROOT / "raftbook/ARCHITECTURE.md").read_text().split("\n## The heart\n")[1].split("\n## ")[0]
    assert [(ROOT / "raftbook" / name).is_file() for name in re.findall(r"`([\w/]+\.py)`", section)] == [True] * 11


def is_lazy(node: ast.AST) -> bool:
    return isinstance(node, ast.Import | ast.ImportFrom) and bool(node.is_lazy)


def imports_for_type_checkers(node: ast.AST) -> bool:
    is_block = isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING"
    return is_block and any(isinstance(one, ast.Import | ast.ImportFrom) for one in node.body)


def test_only_compiled_files_import_for_type_checkers_and_only_the_others_import_lazily():
    """mypyc compiles a lazy import as an eager one, and does not warn."""
    wrong = []
    for module in MODULES:
        is_compiled = module.path.read_text(encoding="utf-8").startswith("# Compiled with mypyc.")
        if any(map(is_lazy if is_compiled else imports_for_type_checkers, nodes_of(module.tree))):
            wrong.append(module.name)
    assert wrong == []


def test_no_package_imports_a_name_lazily_that_one_of_its_modules_has_too():
    """The import of that module would replace the name."""
    hidden = [
        f"{package.name}.{alias.name}"
        for package in MODULES
        for node in filter(is_lazy, package.tree.body)
        for alias in node.names
        if f"{package.name}.{alias.name}" in NAMES and getattr(node, "module", None) != package.name
    ]
    assert hidden == []
