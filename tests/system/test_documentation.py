"""The commands of the documentation run as they stand on their pages, against real nodes."""

import itertools
import re
import shutil

import pytest
from anyascii import anyascii

from raftbook.extras.classroom.owners import key_name
from raftbook.extras.classroom.roster import read_roster
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from tests.support.documented_commands import reader, steps_of

pytestmark = pytest.mark.system

NODE_READY = "curl -sf http://127.0.0.1:8101/readyz"
NODES_READY = "for port in 8101 8102 8103; do curl -sf http://127.0.0.1:$port/readyz; done"
INSTANCE_READY = "for port in 8100 {}; do curl -sf http://127.0.0.1:$port/readyz; done"
PAGES = {
    ("README.md",): NODES_READY,
    (
        "docs/quick-start.md",
        "docs/python-client.md",
        "docs/retries.md",
        "docs/reference/websocket.md",
        "docs/reference/binary.md",
        "docs/reference/stamps.md",
        "docs/order-files.md",
        "docs/instances.md",
        "docs/check-the-venue.md",
    ): NODES_READY,
    ("docs/money.md", "docs/binance/index.md", "docs/linked-orders.md"): NODE_READY,
    ("docs/group.md",): NODE_READY,
    ("docs/schedules.md", "docs/contracts.md"): NODE_READY,
    ("docs/prediction-market.md", "docs/corrections.md", "docs/operating/daily-work.md", "docs/account-limits.md"): (
        NODE_READY
    ),
    ("docs/power.md",): NODE_READY,
    ("docs/sandbox.md",): NODE_READY,
}
"""Those of one row are read one after the other, by the same reader. The command succeeds when the nodes are ready."""
LONG = ("docs/money.md", "docs/schedules.md", "docs/prediction-market.md", "docs/power.md")
"""The rows that begin with these pages are in the tier `long`."""
RUN_ELSEWHERE = {
    ("docs/operating/rolling-upgrade.md", "run"): "tests/system/test_rolling_upgrade.py",
    ("docs/sandbox.md", "pytest"): "tests/examples/test_examples.py",
    ("docs/engine.md", "pycon"): "tests/engine/test_library.py",
    ("docs/in-memory.md", "pycon"): "tests/extras/sandbox/memory/test_exchange.py",
    ("docs/market-maker.md", "pycon"): "tests/examples/test_market_maker.py",
}
"""The test that runs a page's blocks of one kind. `make test-deploy` checks its own markers."""


@pytest.mark.quick
def test_every_marked_block_of_the_docs_is_run_by_a_test():
    marked = set()
    for pattern in ("*.md", "docs/**/*.md", "deploy/*.md", "raftbook/**/*.md"):
        for page in PROJECT_FOLDER.glob(pattern):
            kinds = ["pytest" if step.how == "pytest" else "run" for step in steps_of(page)]
            kinds += re.findall("```(pycon)", page.read_text(encoding="utf-8"))
            marked |= {(page.relative_to(PROJECT_FOLDER).as_posix(), kind) for kind in kinds}
    assert marked == {(page, "run") for pages in PAGES for page in pages} | RUN_ELSEWHERE.keys()
    for (page, _), test in RUN_ELSEWHERE.items():
        assert page.rpartition("/")[2] in (PROJECT_FOLDER / test).read_text(encoding="utf-8")


@pytest.mark.parametrize(
    ("pages", "ready"),
    [
        pytest.param(pages, ready, id=pages[0], marks=pytest.mark.long if pages[0] in LONG else ())
        for pages, ready in PAGES.items()
    ],
)
def test_the_documented_commands_run_and_print_the_documented_output(pages, ready, tmp_path):
    if shutil.which("curl") is None:
        pytest.skip("the pages' examples use curl; install it (on Debian: apt-get install curl)")
    steps = {page: steps_of(PROJECT_FOLDER / page) for page in pages}
    for page, found in steps.items():
        assert found, f"{page} has no marked block; were its markers lost?"
    with reader(tmp_path / "reader") as reading:
        for how, following in itertools.groupby(itertools.chain(*steps.values()), lambda step: step.how):
            if how != "in the background":
                reading.follow_all(list(following))
                continue
            for step in following:
                reading.follow(step)
                ports = " ".join(re.findall(r"--listen \S+:(\d+)", step.text))
                of_nodes = NODE_READY if "--config single" in step.text else ready
                reading.wait_until(INSTANCE_READY.format(ports) if "instance start" in step.text else of_nodes)
    if pages == ("docs/group.md",):
        check_that_the_node_has_no_names(tmp_path / "reader")


def check_that_the_node_has_no_names(folder):
    """Searches all files of the node for the people of the roster, and for the hashes that anybody could make."""
    (roster,) = folder.rglob("people.csv")
    stored = b"".join(file.read_bytes() for file in (roster.parent / "data").rglob("*") if file.is_file()).lower()
    accounts = re.findall(r"<b>(trader-\w+)</b>", roster.with_name("people-cards.html").read_text(encoding="utf-8"))
    for person, account in zip(read_roster(roster.read_bytes(), {}, []).people, accounts, strict=True):
        assert f"roster:{account}@".encode() in stored, "the search can read the files"
        keys = person.key_name, key_name(account, person.name, person.detail, "")
        marks = [key.partition("@")[2] for key in keys]
        words = [word for word in (*person.name.split(), *anyascii(person.name).split()) if len(word.encode()) > 4]
        texts = (person.name, person.detail, person.account, *words, *marks)
        assert [text for text in texts if text.lower().encode() in stored] == []
