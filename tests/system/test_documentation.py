"""The commands of the documentation run as they stand on their pages, against real nodes."""

from __future__ import annotations

import itertools
import shutil

import pytest

from raftbook.trials.processes.local_cluster import PROJECT_FOLDER
from tests.support.documented_commands import reader, steps_of

pytestmark = pytest.mark.system

NODES_READY = "for port in 8101 8102 8103; do curl -sf http://127.0.0.1:$port/readyz; done"
INSTANCE_READY = "curl -sf http://127.0.0.1:8100/readyz"
PAGES = {
    ("README.md",): NODES_READY,
    (
        "docs/quick-start.md",
        "docs/python-client.md",
        "docs/reference/websocket.md",
        "docs/reference/binary.md",
        "docs/order-files.md",
        "docs/check-the-venue.md",
    ): NODES_READY,
    ("docs/money.md", "docs/binance/index.md", "docs/linked-orders.md"): "curl -sf http://127.0.0.1:8101/readyz",
    ("docs/group.md",): "curl -sf http://127.0.0.1:8101/readyz",
    ("docs/schedules.md", "docs/contracts.md"): "curl -sf http://127.0.0.1:8101/readyz",
    ("docs/prediction-market.md", "docs/operating/daily-work.md", "docs/account-limits.md"): (
        "curl -sf http://127.0.0.1:8101/readyz"
    ),
    ("docs/power.md",): "curl -sf http://127.0.0.1:8101/readyz",
    ("docs/sandbox.md",): "curl -sf http://127.0.0.1:8101/readyz",
}
"""Those of one row are read one after the other, by the same reader. The command succeeds when the nodes are ready."""


@pytest.mark.parametrize(("pages", "ready"), PAGES.items(), ids=[pages[0] for pages in PAGES])
def test_pages_do_what_they_say(pages, ready, tmp_path):
    if shutil.which("curl") is None:
        pytest.skip("the pages' examples use curl; install it (on Debian: apt-get install curl)")
    steps = {page: steps_of(PROJECT_FOLDER / page) for page in pages}
    for page, found in steps.items():
        assert found, f"{page} has no marked block; were its markers lost?"
    with reader(tmp_path / "reader") as reading:
        for how, following in itertools.groupby(itertools.chain(*steps.values()), lambda step: step.how):
            reading.follow_all(alike := list(following))
            if how == "in the background":
                reading.wait_until(INSTANCE_READY if "instance start" in alike[0].text else ready)
