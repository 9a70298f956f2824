"""What all tests share: their tiers, how Hypothesis runs, where the real order flow is, and the option `--rewrite`."""

import asyncio
import gc
import logging
import os
import random
import time
from pathlib import Path
from urllib.request import getproxies_environment

import pytest
from hypothesis import HealthCheck, settings

from raftbook.cluster.replication.syncobj import use_clock
from raftbook.engine import is_compiled
from raftbook.errors import NodeRemovedError
from tests.support.effort import IS_LONG, tries
from tests.support.memory_node import halts
from tests.support.prepared_processes import prepare_histories
from tests.support.virtual_loop import VirtualLoop
from tests.tiers import NEEDS_LINUX, PLAIN_TIERS, leave_one_tier_each, may_have_quick_tests, mixed, tier_of

PROJECT_ROOT = Path(__file__).resolve().parent.parent

IN_VIRTUAL_TIME = (
    *(f"tests/{folder}/" for folder in ("client", "instance")),
    *(f"tests/extras/{folder}/" for folder in ("binance", "fix", "maker", "shards")),
    *(f"tests/serving/{folder}/" for folder in ("api", "interfaces", "server", "service")),
    *(f"tests/cli/test_{name}.py" for name in ("dry_run", "live_ladder", "watch")),
    *(f"tests/cluster/node/test_{name}.py" for name in ("feed_updater", "lone_orders", "publisher", "service")),
    "tests/cluster/node/test_leader_transfers.py",
)

# A busy machine makes single examples slow without making them wrong. Only a long run or a seed draws new examples.
settings.register_profile(
    "raftbook",
    deadline=None,
    derandomize=not IS_LONG,
    max_examples=tries(30),
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("raftbook")

prepare_histories()
gc.disable()  # Until the tests are collected.


def pytest_addoption(parser: pytest.Parser) -> None:
    # Declared here because pytest reads options before it reads the folders below.
    parser.addoption(
        "--rewrite",
        action="store_true",
        help="write the answers of tests/engine/scripts and the digests of an unreleased level; read the diff",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "real_loop: needs real time, for its threads, processes or sockets")
    # A developer's proxy must neither get the tests' requests, nor change the messages of failed connections.
    os.environ["no_proxy"] = f"127.0.0.1,localhost,{getproxies_environment().get('no', '')}"
    if config.getoption("--hypothesis-seed") is not None:  # With fixed examples, Hypothesis would ignore the seed.
        settings.register_profile("seeded", settings.default, derandomize=False)
        settings.load_profile("seeded")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if config.option.markexpr == "quick" and collection_path.match("test_*.py"):
        return not may_have_quick_tests(PROJECT_ROOT, collection_path.resolve()) or None
    return None


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]):
    """Marks each test with its tier, before `-m` selects, and gives the quick or wide tests of a file to one process.

    The file's fixtures are then made once. And xdist's work grows with the square of the number of groups, where each
    test without a group counts as one.
    """
    leave_one_tier_each(items)
    for item in items:
        if tier_of(item) in PLAIN_TIERS and item.get_closest_marker("xdist_group") is None:
            item.add_marker(pytest.mark.xdist_group(item.nodeid.partition("::")[0]))
    yield
    if "system" in config.option.markexpr:
        items[:] = mixed(items)


def pytest_asyncio_loop_factories(item: pytest.Item):
    """Tests in `IN_VIRTUAL_TIME` run in virtual time, unless they are marked `system`, `long` or `real_loop`."""
    is_virtual = item.nodeid.startswith(IN_VIRTUAL_TIME) and tier_of(item) in (*PLAIN_TIERS, "campaign")
    if is_virtual and item.get_closest_marker("real_loop") is None:
        return {"virtual": _seeded_virtual_loop}
    return {"real": asyncio.new_event_loop}


def _seeded_virtual_loop() -> VirtualLoop:
    random.seed(0)  # Node and client draw some of their pauses.
    return VirtualLoop()


def pytest_runtest_setup(item: pytest.Item) -> None:
    gc.set_threshold(20_000, 10, 10)  # Anew for each test, since some commands tune the collector.
    if _needs_sources(item):
        pytest.skip("it replaces or traces Python code; run `make interpreted` first")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item):
    """`make test` is the same on every Linux machine, so a quick test that skips has failed."""
    report = yield
    has_skipped = report.skipped and not hasattr(report, "wasxfail") and NEEDS_LINUX not in report.longrepr[2]
    if has_skipped and tier_of(item) in PLAIN_TIERS and not _needs_sources(item):
        report.outcome = "failed"
        report.longrepr = f"{report.longrepr[2]}. A quick or wide test may not skip: mark it `system`."
    return report


def _needs_sources(item: pytest.Item) -> bool:
    return is_compiled() and item.get_closest_marker("interpreted") is not None


def pytest_collection_finish() -> None:
    """The garbage collector need not look again and again at thousands of tests, which stay until the end.

    No test may call `gc.unfreeze`: each later collection would take half a second.
    """
    gc.freeze()
    gc.enable()


@pytest.fixture(autouse=True, scope="module")
def without_earlier_garbage():
    """Frees the garbage of earlier files. What remains, such as caches and reports, is never scanned again."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def logs_as_they_were():
    """A node that starts in a test's process logs to wherever standard error leads then, and not beyond the test."""
    root = logging.getLogger()
    handlers, level = list(root.handlers), root.level
    yield
    for handler in list(root.handlers):
        if handler not in handlers:
            root.removeHandler(handler)
    root.setLevel(level)


@pytest.fixture(autouse=True)
def nodes_in_memory():
    """None of them may halt, unless it was removed."""
    yield
    use_clock(time.monotonic)
    errors, halts[:] = [one for one in halts if not isinstance(one, NodeRemovedError)], []
    if errors:
        raise errors[0]


@pytest.fixture(scope="session")
def recordings_folder() -> Path:
    """The place of the recorded markets, which may not exist."""
    return Path(os.environ.get("RAFTBOOK_TEST_DATA") or PROJECT_ROOT.parent / "shared" / "data")


@pytest.fixture(scope="session")
def order_flow_data(recordings_folder: Path) -> Path:
    """The folder with the recorded markets. A test skips only if no folder is named and the usual one is absent."""
    named, folder = os.environ.get("RAFTBOOK_TEST_DATA"), recordings_folder
    if not named and not folder.exists():
        pytest.skip("no recorded markets; set RAFTBOOK_TEST_DATA")  # The scripts in .ci look for this.
    if not (folder / "AMZN_flow_5.csv.gz").is_file():
        pytest.fail(f"{folder} lacks AMZN_flow_5.csv.gz: put it there, or name its folder in RAFTBOOK_TEST_DATA")
    return folder


@pytest.fixture
def without_stamps(monkeypatch):
    """The nodes of this process take no stamps, as below feature level 8."""
    monkeypatch.setattr("raftbook.cluster.node.service.NodeService.takes_stamps", False)
