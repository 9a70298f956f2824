"""`make mutants` drops each single condition and term, and can take whole folders."""

import ast
import subprocess
import sys
from pathlib import Path

import pytest

from tests.tiers import needs_linux
from tools.mutants import FOLDERS, may_be_named, mutants_of

pytestmark = pytest.mark.wide
PROJECT_FOLDER = Path(__file__).parent.parent


@pytest.fixture
def drops_of(tmp_path, monkeypatch):
    """Returns a function that lists what the drops make of a statement."""
    (tmp_path / "pyproject.toml").write_text((PROJECT_FOLDER / "pyproject.toml").read_text())
    monkeypatch.chdir(tmp_path)

    def drops_of(statement: str) -> list[str]:
        Path("sample.py").write_text(f"def sample():\n    {statement}\n")
        texts = [mutant.make_text() for mutant in mutants_of("sample", ["*"]) if mutant.is_drop]
        return sorted(ast.unparse(ast.parse(text).body[0].body[0]) for text in texts)

    return drops_of


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("a and b and c", ["a and b", "a and c", "b and c"]),
        ("a or (b and c)", ["a", "a or b", "a or c", "b and c"]),
        ("not (a or b)", ["not a", "not b"]),
        ("(a\n and b.c\n .d)", ["a", "b.c.d"]),
        ("a <= b < c", ["a <= b", "b < c"]),
        ("[a for a in b if c]", ["[a for a in b]"]),
        ("a - b + c", ["-b + c", "a + c", "a - b"]),
        ("a * (b + c * d)", ["a * (c * d)", "a * b"]),
        ("max(a, b)", ["a", "b"]),
        ("a in (b, c)", ["a in (b,)", "a in (c,)"]),
        ("return a, b", ["return (a,)", "return (b,)"]),
        ("[a, *b]", ["[*b]", "[a]"]),
    ],
)
def test_each_drop_leaves_out_exactly_one_condition_or_term(drops_of, statement, expected):
    assert drops_of(statement) == expected


@pytest.mark.parametrize("statement", ["a, b = c, d", "assert a and b", "a * b", "a < b", "max(a, key=b)"])
def test_unpackings_assertions_and_single_terms_have_no_drops(drops_of, statement):
    assert drops_of(statement) == []


@pytest.mark.parametrize(
    ("part", "module"),
    [("engine", "engine.trading.triggers"), ("member", "cluster.member.proposer"), ("service", "serving.service.keys")],
)
def test_a_folder_has_its_modules_and_each_of_its_patterns_finds_tests(part, module):
    assert module in FOLDERS[part].code
    assert [pattern for pattern in FOLDERS[part].tests if not any(PROJECT_FOLDER.glob(pattern))] == []


def test_a_module_is_skipped_only_if_no_name_can_fit_it():
    assert may_be_named("engine.funds", [])
    assert may_be_named("engine.funds", ["triggers.start:1", "funds.*"])
    assert may_be_named("engine.funds", ["*.units_of:*"])
    assert not may_be_named("engine.funds", ["triggers.start:1"])


@pytest.mark.interpreted
def test_a_run_names_the_test_that_catches_a_drop():
    needs_linux("forks and limits of memory")
    test = "tests/engine/test_first_lives.py::test_engine_matches_oracle_where_two_features_meet[1-live_through_phases]"
    options = ["triggers.first_reached:*", "--parts", "engine", "--drops", "--count", "1", "--tests", test]
    command = [sys.executable, "-m", "tools.mutants", *options]
    result = subprocess.run(command, cwd=PROJECT_FOLDER, capture_output=True, text=True, check=True)
    assert f"caught by {test}" in result.stdout
