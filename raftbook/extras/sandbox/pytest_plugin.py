"""The fixture `raftbook_sandbox`. Every run of pytest imports this file, so it avoids slow imports."""

import contextlib
import sys
import warnings
from collections.abc import Generator, Iterator
from typing import Any

import pytest

from raftbook.errors import RaftbookError
lazy from raftbook.extras.sandbox.handle import Sandbox

# Stop pytest from rewriting the assertions in our packages, as it does for every package with a plugin. It would
# recompile most of raftbook into slower code. There is no public way to opt out.
for _finder in sys.meta_path:
    getattr(_finder, "_must_rewrite", set()).difference_update(("raftbook", "cli"))


@pytest.fixture(scope="session")
def raftbook_sandbox_options() -> dict[str, object]:
    """The parameters of the sandbox. Override this fixture in conftest.py to get other markets, or three nodes."""
    return {}


@pytest.fixture(scope="session")
def _raftbook_sandbox_process(raftbook_sandbox_options: dict[str, object]) -> Iterator[Sandbox]:
    with Sandbox(**raftbook_sandbox_options) as sandbox:  # type: ignore[arg-type]
        yield sandbox


@pytest.fixture
def raftbook_sandbox(_raftbook_sandbox_process: Sandbox) -> Iterator[Sandbox]:
    """A sandbox whose prices stand still, reset before each test. All tests of a process share it.

    It warns if a fault of the test has affected no request.
    """
    _raftbook_sandbox_process.reset()
    yield _raftbook_sandbox_process
    _raftbook_sandbox_process.close_clients()
    with contextlib.suppress(RaftbookError):  # If the sandbox has ended, the next reset says so.
        for fault in _raftbook_sandbox_process.unused_faults():
            text = f"the fault {fault} affected no request; check its path and method, or call end_faults()"
            warnings.warn(pytest.PytestWarning(text), stacklevel=1)


@pytest.hookimpl(hookwrapper=True)  # pluggy 1.0 lacks the newer `wrapper`, and pytest would not start.
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    """Adds the sandbox's last orders and refusals to the report of a failed test."""
    outcome = yield
    sandbox = (getattr(item, "funcargs", None) or {}).get("raftbook_sandbox")
    if outcome.excinfo is not None or not hasattr(sandbox, "report"):
        return
    report = outcome.get_result()
    if report.failed and report.when != "teardown":
        try:
            told = sandbox.report()  # type: ignore[union-attr]
        except RaftbookError as error:
            told = str(error)
        report.sections.append(("raftbook sandbox", told))
