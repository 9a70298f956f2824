"""A test's tier is written in its file."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.tiers import TIERS

TESTS = Path(__file__).parent
FILE_MARKER = re.compile(rf"^pytestmark = (\[[^]]*)?pytest\.mark\.({'|'.join(TIERS)})\b", re.MULTILINE)


@pytest.mark.parametrize(
    "folder",
    ["binance/clients", "browser", "cluster/replication/pysyncobj_faults", "examples", "sandbox/running", "system"],
)
def test_a_file_among_slow_tests_names_its_tier(folder):
    """A new file in these folders must not become quick by mistake."""
    files = sorted((TESTS / folder).rglob("test_*.py"))
    assert files, f"tests/{folder} has no tests; name its new place here"
    unmarked = [str(file.relative_to(TESTS)) for file in files if not FILE_MARKER.search(file.read_text("utf-8"))]
    assert unmarked == [], "add `pytestmark = pytest.mark.system` to these files, or name another tier"


@pytest.mark.campaign
class TestInAnotherTier:
    @pytest.mark.quick
    def test_only_the_nearest_marker_counts(self, request):
        assert [marker.name for marker in request.node.iter_markers() if marker.name in TIERS] == ["quick"]
