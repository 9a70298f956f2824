"""A test's tier is written in its file."""

from pathlib import Path

import pytest

from tests.tiers import FILE_MARKER, OPTIONAL, TIERS, may_have_quick_tests

TESTS = Path(__file__).parent


@pytest.mark.parametrize(
    "folder",
    [
        "extras/binance/clients",
        "browser",
        "cluster/replication/pysyncobj_faults",
        "examples",
        "extras/sandbox/running",
        "system",
    ],
)
def test_every_test_file_in_a_slow_folder_declares_its_tier(folder):
    """A new file in these folders must not become quick by mistake."""
    files = sorted((TESTS / folder).rglob("test_*.py"))
    assert files, f"tests/{folder} has no tests; name its new place here"
    unmarked = [str(file.relative_to(TESTS)) for file in files if not FILE_MARKER.search(file.read_text("utf-8"))]
    assert unmarked == [], "add `pytestmark = pytest.mark.system` to these files, or name another tier"


@pytest.mark.campaign
class TestTierMarkerOnAClass:
    @pytest.mark.quick
    def test_a_marker_on_the_method_overrides_the_marker_on_the_class(self, request):
        assert [marker.name for marker in request.node.iter_markers() if marker.name in TIERS] == ["quick"]


@pytest.mark.wide
@pytest.mark.parametrize("tier", ["wide", pytest.param("long", marks=pytest.mark.long)])
def test_a_marker_on_a_parameter_overrides_the_marker_on_the_test(request, tier):
    assert [marker.name for marker in request.node.iter_markers() if marker.name in TIERS] == [tier]


def test_every_path_listed_as_optional_exists():
    assert [path for path in OPTIONAL if not (TESTS.parent / path).exists()] == []


@pytest.mark.parametrize(
    ("file", "is_read"),
    [
        ("test_codec.py", True),
        ("system/test_failover.py", True),
        ("system/test_partitions.py", True),
        ("system/test_storm.py", False),
        ("extras/maker/test_maker.py", False),
    ],
)
def test_make_test_collects_only_files_that_may_contain_quick_tests(file, is_read):
    assert may_have_quick_tests(TESTS.parent, TESTS / file) is is_read
