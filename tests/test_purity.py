"""Code that is marked pure uses no clock, randomness or I/O, neither itself nor through other code of this project.

The marks are read from where they stand, so there is no second list to forget:

- "pure" at the start of a job in the tree of ARCHITECTURE.md, or `PURE:` in the list of files in a docstring;
- "Pure" or "pure decision" in the docstring of a package, module, class or function.

The check follows names through the source. It does not see what a caller passes in, such as a clock or a `Path`.

Code in EXACT must also give the same result on every node. So it has no floats, and nothing that depends on addresses
or on the hash seed. The engine has the strictest rules: few imports, no sets, no `global`, no coroutines and no `Any`.
"""

import ast
import re
from collections.abc import Iterator
from functools import cache

import pytest

from tests.support.sources import ENGINE, MODULES, PACKAGES, TREE, imports_of, nodes_of, within

pytestmark = pytest.mark.xdist_group("sources")  # One worker parses them.

PURE_LIBRARIES = {
    *("abc", "base64", "bisect", "codecs", "collections", "contextlib.suppress", "csv", "dataclasses", "datetime"),
    *("decimal", "difflib", "enum", "fractions", "functools", "hashlib", "heapq", "io", "itertools", "json", "math"),
    "annotationlib.Format",
    *("inspect.signature", "operator", "re", "struct", "types", "typing", "unicodedata", "urllib.parse", "xml", "zlib"),
    *("cbor2", "chardet", "cryptography", "google_crc32c", "librt", "msgspec", "mypy_extensions", "sortedcontainers"),
    *("httpx2.InvalidURL", "httpx2.URL", "rich.cells", "rich.console.Group", "rich.segment", "rich.table", "rich.text"),
    *("contextlib.contextmanager", "websockets.frames"),
    *("email.utils.parsedate_to_datetime", "numbers", "uuid.UUID"),
    *("python_calamine", "xlrd", "zipfile"),  # Only on bytes in memory.
    "random.Random",  # Only with a seed.
}
"""All that pure code may use from outside this project."""

IMPURE_PARTS = re.compile(r"^datetime\..*\.(now|utcnow|today)$|^(io|codecs)\.(open|FileIO)|^cryptography\..*\.generate")
IMPURE_BUILTINS = {"open", "print", "input", "eval", "exec", "compile", "__import__", "breakpoint"}

EXACT = (ENGINE, "raftbook.cluster.intake", "raftbook.market_data")
INEXACT_BUILTINS = {"float", "set", "frozenset", "hash", "id"}
ENGINE_IMPORTS = {
    *(ENGINE, "raftbook.vocabulary", "raftbook.errors", "librt.strings", "mypy_extensions", "sortedcontainers"),
    *("bisect", "collections", "dataclasses", "enum", "functools", "hashlib", "heapq", "itertools"),
    *("inspect.signature", "operator", "re", "struct", "types", "typing", "warnings"),
}

EXCEPTIONS = {
    # For users of the library. `Exchange.execute`, which nodes call, never warns.
    ("raftbook.engine.executor", "warnings.warn"),
    # It recognizes the values of numpy and pandas without importing these.
    ("raftbook.client.values.plain_values", "sys.modules.get"),
    # It logs only unexpected exceptions, and the sandbox's pure answers pass none.
    ("raftbook.serving.server.formats.problems", "structlog.get_logger"),
}

MARK = re.compile(r"\bPure\b|^\S.*\bpure decision", re.MULTILINE)
Definition = ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef


class Source:
    """A module, with what its global names stand for."""

    def __init__(self, name: str, tree: ast.Module) -> None:
        self.name, self.tree = name, tree
        self.imported: dict[str, str] = {}
        self.defined: dict[str, list[ast.stmt]] = {}
        for node in nodes_of(tree):
            if isinstance(node, ast.ImportFrom):
                self.imported |= {alias.asname or alias.name: f"{node.module}.{alias.name}" for alias in node.names}
            elif isinstance(node, ast.Import):
                for alias in node.names:
                    top = alias.name.partition(".")[0]
                    self.imported[alias.asname or top] = alias.name if alias.asname else top
        for statement in tree.body:
            for defined in names_defined_by(statement):
                self.defined.setdefault(defined, []).append(statement)


def names_defined_by(node: ast.AST) -> Iterator[str]:
    if isinstance(node, Definition):
        yield node.name
    elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
        yield node.id
    elif not isinstance(node, ast.comprehension):
        for child in ast.iter_child_nodes(node):
            yield from names_defined_by(child)


BY_NAME = {module.name: module for module in MODULES}


@cache
def source_of(name: str) -> Source:
    return Source(name, BY_NAME[name].tree)


def names_used_by(node: ast.AST) -> Iterator[tuple[str, ast.Call | None]]:
    """Each name with its attributes, such as `time.time`, and its call if it is called. Annotations never run."""
    call = node if isinstance(node, ast.Call) else None
    first, attributes = call.func if call else node, []
    while isinstance(first, ast.Attribute):
        first, attributes = first.value, [first.attr, *attributes]
    skipped = [getattr(node, "annotation", None), getattr(node, "returns", None)]
    if isinstance(first, ast.Name):
        if isinstance(first.ctx, ast.Load):
            yield ".".join([first.id, *attributes]), call
        if call is None:
            return
        skipped.append(call.func)
    for child in ast.iter_child_nodes(node):
        if child not in skipped:
            yield from names_used_by(child)


def origin_of(source: Source, used: str) -> tuple[Source | None, str]:
    """The module of this project that a name comes from, and its name there. For a library: None and the full name."""
    first, dot, rest = used.partition(".")
    if first not in source.imported:
        return source, first
    full = source.imported[first] + dot + rest
    if not within(full, PACKAGES):
        return None, full
    module = full
    while module not in BY_NAME:
        module = module.rpartition(".")[0]
    return origin_of(source_of(module), full[len(module) + 1 :])


def impurities(source: Source, node: ast.AST, seen: set[ast.AST]) -> Iterator[str]:
    """What is impure in `node`, and in all definitions that it leads to and that are not `seen` yet."""
    waiting = [(source, node, source.name)]
    while waiting:
        source, node, way = waiting.pop()
        for used, call in names_used_by(node):
            origin, name = origin_of(source, used)
            if origin is None:
                lacks_seed = name == "random.Random" and call is not None and not call.args
                is_pure = within(name, PURE_LIBRARIES) and not IMPURE_PARTS.search(name) and not lacks_seed
                if not is_pure and (source.name, name) not in EXCEPTIONS:
                    yield f"{way} uses {name}"
            elif name in origin.defined:
                new = [definition for definition in origin.defined[name] if definition not in seen]
                seen.update(new)
                waiting += [(origin, definition, f"{way} -> {origin.name}.{name}") for definition in new]
            elif used in IMPURE_BUILTINS and call is not None:
                yield f"{way} uses {used}"


def inexact_parts(source: Source) -> Iterator[str]:
    """Yields a module's breaches of the rules for EXACT code. Unlike `impurities`, it does not follow names."""
    is_engine = within(source.name, [ENGINE])
    if is_engine:
        yield from (f"{source.name} uses {one}" for one in imports_of(source.tree) if not within(one, ENGINE_IMPORTS))
    membership_tests = set()
    for node in nodes_of(source.tree):  # A parent comes before its children.
        found = None
        match node:
            case ast.Compare(ops=[ast.In() | ast.NotIn()]) if not is_engine:
                membership_tests.update(node.comparators)
            case ast.Constant(value=float() | complex()) | ast.BinOp(op=ast.Div()) | ast.AugAssign(op=ast.Div()):
                found = "float"
            case ast.Set() | ast.SetComp() if node not in membership_tests:
                found = "set"
            case ast.Name(id=name) if name in INEXACT_BUILTINS or (is_engine and name == "Any"):
                found = name
            case ast.Call(func=ast.Name(id=name)) if is_engine and name in {*IMPURE_BUILTINS, "globals", "vars"}:
                found = name
            case ast.Global() | ast.Nonlocal() | ast.AsyncFunctionDef() if is_engine:
                found = type(node).__name__
        if found:
            yield f"{source.name}, line {node.lineno}, uses {found}"


@cache
def marked_units() -> set[str]:
    """The packages and modules that are pure as a whole."""
    units = {name for name, words in TREE.items() if words.startswith("pure ")}
    for module in MODULES:
        docstring = ast.get_docstring(module.tree) or ""
        units |= {f"{module.name}.{name}" for name in re.findall(r"(\w+)(?:\.py|/)? +PURE\b", docstring)}
        if MARK.search(docstring):
            units.add(module.name)
    return units


def marked_code(source: Source) -> list[ast.AST]:
    if within(source.name, marked_units()):
        return [source.tree]
    definitions = [node for node in nodes_of(source.tree) if isinstance(node, Definition)]
    return [node for node in definitions if MARK.search(ast.get_docstring(node) or "")]


def faults_of(*sources: Source) -> list[str]:
    seen: set[ast.AST] = set()
    impure = {fault for one in sources for node in marked_code(one) for fault in impurities(one, node, seen)}
    inexact = {fault for one in sources if within(one.name, EXACT) for fault in inexact_parts(one)}
    return sorted(impure | inexact)


def refused_in(module: str, text: str) -> set[str]:
    return {fault.rpartition(" uses ")[2] for fault in faults_of(Source(module, ast.parse(text)))}


def test_all_code_that_is_marked_pure_is_pure():
    assert marked_units() - BY_NAME.keys() == set()
    assert set(EXACT) <= marked_units()
    faults = faults_of(*map(source_of, BY_NAME))
    assert not faults, "\n".join(["Pure code must do without these, or get them as arguments:", *faults])


@pytest.mark.parametrize(
    "name",
    [
        "raftbook.tape.mirror",
        "raftbook.cluster.intake",
        "raftbook.cluster.member.gossip",
        "raftbook.records.history.money.sums",
        "raftbook.extras.fix.protocol.session",
        "cli.extras.follow.tables",
    ],
)
def test_the_check_recognises_every_way_to_mark_code_as_pure(name):
    assert faults_of(Source(name, ast.parse("import time\ntime.time()"))) == [f"{name} uses time.time"]


def test_only_the_marked_function_of_a_module_must_be_pure():
    text = "import os, time\ndef free(): os.getpid()\ndef now(): time.time()\ndef late():\n    'Pure.'\n    now()"
    assert faults_of(Source("cli.main", ast.parse(text))) == ["cli.main -> cli.main.now uses time.time"]


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("from time import monotonic as clock\nx = clock", "time.monotonic"),
        ("def f():\n    import os.path\n    os.path.exists('x')", "os.path.exists"),
        ("from datetime import datetime\ndatetime.now().date()", "datetime.datetime.now"),
        ("import datetime\ndatetime.date.today()", "datetime.date.today"),
        ("import random\nrandom.random()", "random.random"),
        ("from random import Random\nRandom()", "random.Random"),
        ("import io\nio.open('x')", "io.open"),
        ("open('x').read()", "open"),
        ("from raftbook.client.values import ids\nids.random_id()", "secrets.token_hex"),
        ("from random import Random\nRandom(7)", None),
        ("from pathlib import Path\ndef f(path: Path) -> Path: ...", None),
    ],
)
def test_the_check_detects_clocks_randomness_and_io(text, found):
    assert refused_in("raftbook.tape.mirror", text) == ({found} if found else set())


@pytest.mark.parametrize(
    ("text", "found"),
    [
        *((text, "float") for text in ("x = 0.5", "x = 1j", "x = a / b", "x /= 2", "float(x)", "x: float")),
        *((text, "set") for text in ("for x in {1, 2}: pass", "{y for y in x}", "sorted(set(x))")),
        ("frozenset(x)", "frozenset"),
        ("hash(x)", "hash"),
        ("sorted(x, key=id)", "id"),
    ],
)
def test_the_engine_intake_and_market_data_may_not_use_floats_sets_hash_or_id(text, found):
    for module in ("raftbook.engine.ledger.funds", "raftbook.cluster.intake", "raftbook.market_data.candles"):
        assert refused_in(module, text) == {found}
    assert refused_in("raftbook.formats.json", text) == set()


@pytest.mark.parametrize(
    ("text", "found"),
    [
        *((f"import {name}", name) for name in ("time", "os.path", "math", "datetime", "cbor2", "raftbook.basics")),
        ("from random import Random\nRandom(7)", "random"),
        ("x in {1, 2}", "set"),
        ("x: Any = 1", "Any"),
        ("globals()", "globals"),
        ("vars(x)", "vars"),
        ("def f():\n    global x", "Global"),
        ("def f():\n    nonlocal x", "Nonlocal"),
        ("async def f(): ...", "AsyncFunctionDef"),
    ],
)
def test_the_engine_has_stricter_purity_rules_than_other_modules(text, found):
    assert refused_in("raftbook.engine.ledger.funds", text) == {found}
    assert refused_in("raftbook.cluster.intake", text) == set()


def test_a_relative_import_cannot_hide_a_module():
    with pytest.raises(AssertionError, match="imports name the whole module"):
        refused_in("raftbook.engine.ledger.funds", "from . import types")
