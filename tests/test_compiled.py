"""The compiled engine: what is compiled, and that it is the same engine.

After `make compiled`, this and all other tests run against what it made.
"""

import ast
import importlib
import re
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
from hatchling.builders.wheel import WheelBuilder

import hatch_build
from raftbook.engine import is_compiled
from tests.support.sources import nodes_of, parse

pytestmark = pytest.mark.xdist_group("sources")  # One worker parses them.

PROJECT_ROOT = Path(__file__).resolve().parent.parent
SOURCES = hatch_build.sources(PROJECT_ROOT)

DECLARATIONS = {"commands", "events", "fields", "records", "snapshot_rows"}
"""Their types are read at run time, and mypyc drops the options of msgspec's structs."""

CONSUMERS = {"all", "any", "dict", "list", "max", "min", "next", "set", "sorted", "sum", "tuple", "join"}


def test_the_engine_the_vocabulary_and_the_state_machine_are_marked_for_compiling():
    modules = [*PROJECT_ROOT.glob("raftbook/engine/**/*.py"), *PROJECT_ROOT.glob("raftbook/vocabulary/*.py")]
    plain = {module.stem for module in modules if str(module.relative_to(PROJECT_ROOT)) not in SOURCES}
    assert plain == {*DECLARATIONS, "yielding", "by_symbol", "stamps", "__init__"}, (
        f"begin the file with {hatch_build.MARK!r}"
    )
    assert "raftbook/state_machine.py" in SOURCES


def test_the_build_finds_every_file_that_has_a_mypyc_marker_comment():
    files = [*PROJECT_ROOT.glob("raftbook/**/*.py"), *PROJECT_ROOT.glob("cli/**/*.py")]
    marked = [file for file in files if re.search(r"(?im)^# *compiled with mypyc\W*$", file.read_text())]
    assert sorted(str(file.relative_to(PROJECT_ROOT)) for file in marked) == sorted(SOURCES)


def test_either_all_marked_modules_are_compiled_and_up_to_date_or_none_is():
    for source in SOURCES:
        module = importlib.import_module(source.removesuffix(".py").removesuffix("/__init__").replace("/", "."))
        if is_compiled():
            assert Path(module.__file__).suffix == ".so"
            changed_at = (PROJECT_ROOT / source).stat().st_mtime
            assert changed_at <= compiled_at(), f"{source} has changed: run `make compiled` or `make interpreted`"
        else:
            assert module.__file__ == str(PROJECT_ROOT / source)


def compiled_at():
    (library,) = PROJECT_ROOT.glob("raftbook__mypyc*.so")
    return library.stat().st_mtime


def lines_of_lazy_generators(source):
    nodes = nodes_of(parse(PROJECT_ROOT / source))
    consumed = {
        id(call.args[0])
        for call in nodes
        if isinstance(call, ast.Call) and call.args
        if getattr(call.func, "id", getattr(call.func, "attr", None)) in CONSUMERS
    }
    return [node.lineno for node in nodes if isinstance(node, ast.GeneratorExp) and id(node) not in consumed]


def test_compiled_modules_have_no_generator_expressions_that_must_stay_lazy():
    """mypyc makes a list of a generator expression, except where it knows the function that consumes it."""
    lazy = [f"{source}:{line}" for source in SOURCES for line in lines_of_lazy_generators(source)]
    assert lazy == [], "write a function with yield, or a list"


def test_no_compiled_class_inherits_from_an_uncompiled_class():
    """mypyc compiles such a class without a word, and the process may crash when it frees an instance."""
    trees = [parse(PROJECT_ROOT / source) for source in SOURCES]
    classes = [node for tree in trees for node in nodes_of(tree) if isinstance(node, ast.ClassDef)]
    bases = {ast.unparse(base).partition("[")[0] for node in classes for base in node.bases}
    supported = {"Enum", "IntEnum", "StrEnum", "Exception", "NamedTuple", "Protocol", "Generic", "dict"}
    assert bases - {node.name for node in classes} - supported == set()


def requirements_of_a_build():
    return WheelBuilder(str(PROJECT_ROOT)).config.dependencies


def initialize(root=PROJECT_ROOT, version="standard"):
    """What the hook changes about a wheel of Python modules."""
    build_data = {}
    metadata = WheelBuilder(str(PROJECT_ROOT)).metadata
    hatch_build.CompiledHook(str(root), {}, None, metadata, "", "wheel").initialize(version, build_data)
    return build_data


def test_a_build_needs_mypyc_and_the_types_that_the_compiled_modules_import(monkeypatch):
    monkeypatch.delenv(hatch_build.SWITCH, raising=False)
    monkeypatch.setenv("CC", "true")  # It passes for a compiler, also in hatchling's own copy of hatch_build.
    needed = {re.match(r"[\w-]+", requirement)[0] for requirement in requirements_of_a_build()}
    assert {"mypy", "cbor2", "msgspec", "sortedcontainers"} <= needed
    assert not {"textual", "uvloop"} & needed


@pytest.mark.parametrize(
    ("variable", "value", "reason"),
    [
        (hatch_build.SWITCH, "0", "RAFTBOOK_COMPILED=0"),
        ("CC", "false", "C compiler"),
        ("CC", "no-such-cc", "C compiler"),
    ],
)
def test_the_wheel_is_pure_python_if_compiling_is_off_or_there_is_no_compiler(
    monkeypatch, capfd, variable, value, reason
):
    monkeypatch.delenv(hatch_build.SWITCH, raising=False)
    monkeypatch.setenv(variable, value)
    assert requirements_of_a_build() == []
    assert initialize() == {}
    told = capfd.readouterr().err
    assert "installing the Python modules as they are, because" in told
    assert reason in told


def test_the_wheel_is_pure_python_on_windows(monkeypatch, capfd):
    monkeypatch.delenv(hatch_build.SWITCH, raising=False)
    monkeypatch.setattr(hatch_build, "find_compiler", lambda: "clang")
    monkeypatch.setattr(hatch_build, "sys", SimpleNamespace(**vars(sys) | {"platform": "win32"}))
    assert initialize() == {}
    assert "not compiled on Windows" in capfd.readouterr().err


def test_the_wheel_is_pure_python_if_compiling_fails(monkeypatch, capfd, tmp_path):
    monkeypatch.delenv(hatch_build.SWITCH, raising=False)
    monkeypatch.setattr(hatch_build, "find_compiler", lambda: "cc")
    (tmp_path / "hatch_build.py").write_text("raise MemoryError")
    assert initialize(tmp_path) == {}
    assert "installing the Python modules as they are, because compiling" in capfd.readouterr().err


def test_a_build_that_requires_compiling_fails_without_a_compiler(monkeypatch, capfd):
    monkeypatch.setenv(hatch_build.SWITCH, "1")
    monkeypatch.setenv("CC", "false")
    with pytest.raises(SystemExit):
        initialize()
    assert "RAFTBOOK_COMPILED=1 requires a compiled engine, but there is no" in capfd.readouterr().err


@pytest.mark.parametrize("step", [requirements_of_a_build, initialize])
def test_a_python_that_is_too_old_is_refused_before_anything_is_compiled(monkeypatch, capfd, step):
    monkeypatch.setenv(hatch_build.SWITCH, "0")
    monkeypatch.setattr(sys, "version_info", (3, 14, 8))
    with pytest.raises(SystemExit):
        step()
    assert "raftbook needs 3.15 or newer" in capfd.readouterr().err


def test_an_editable_install_is_never_compiled(monkeypatch):
    monkeypatch.setenv(hatch_build.SWITCH, "1")
    assert initialize(version="editable") == {}


def test_an_invalid_value_of_the_compile_environment_variable_is_refused(monkeypatch):
    monkeypatch.setenv(hatch_build.SWITCH, "yes")
    with pytest.raises(ValueError, match="set it to 1"):
        initialize()
