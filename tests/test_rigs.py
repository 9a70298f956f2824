"""Tests share their rigs through `tests/support`, or through a module of their own folder that holds no test."""

import re
from collections import Counter

import pytest

from tests.support.sources import ROOT

IMPORT_OF_TESTS = re.compile(r"^ *(?:from|import) tests\b(?:[\w.]*\.|[\w.]* import (?:\w+, )*)test_\w+", re.MULTILINE)
PLAIN_CLASS = re.compile(r"^class (Node|Nodes|Venue|Network)\b", re.MULTILINE)


@pytest.fixture(scope="module")
def texts():
    files = [*(ROOT / "tests").rglob("*.py"), *(ROOT / "tools").rglob("*.py")]
    return {file.relative_to(ROOT).as_posix(): file.read_text("utf-8") for file in files}


def test_nothing_imports_from_a_file_of_tests(texts):
    assert [name for name, text in texts.items() if IMPORT_OF_TESTS.search(text)] == [], "move it to tests/support"


@pytest.mark.parametrize(
    "line", ["from tests.cli.test_follow import PAST", "from tests.cli import test_follow", "import tests.test_codec"]
)
def test_the_check_sees_each_form_of_import(line):
    assert IMPORT_OF_TESTS.search(line)
    assert not IMPORT_OF_TESTS.search(line.replace("test_", ""))


def test_no_two_rigs_share_a_plain_name(texts):
    counts = Counter(name for text in texts.values() for name in PLAIN_CLASS.findall(text))
    assert max(counts.values(), default=0) <= 1, f"name each rig for what it is: {counts}"
