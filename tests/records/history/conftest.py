from types import SimpleNamespace

import pytest

from tests.records.history.story import Story
from tests.support.virtual_loop import VirtualLoop


def pytest_asyncio_loop_factories():
    return {"virtual": VirtualLoop}


@pytest.fixture
def tiny_blocks(monkeypatch):
    """A block has four items. A removal or a page has two blocks."""
    for name, value in {
        "block_table.ITEMS_PER_BLOCK": 4,
        "retention.BLOCKS_REMOVED_AT_ONCE": 2,
        "sqlite_file._PAGE_BYTES": 1_024,
        "sections.BLOCKS_PER_SECTION": 4,
        "sections.CHILDREN": 2,
        "search.copies.PAGE_ITEMS": 8,
        "salvage._ITEMS_PER_STEP": 8,
        "proofs._ENTRIES_PER_PART": 10,
    }.items():
        monkeypatch.setattr(f"raftbook.records.history.{name}", value)


@pytest.fixture
def disk(tmp_path, monkeypatch):
    """The test sets the free bytes of its folder."""
    usage = SimpleNamespace(free=1 << 40)
    monkeypatch.setattr("shutil.disk_usage", lambda folder: {str(tmp_path): usage}[str(folder)])
    return usage


@pytest.fixture
def story(request):
    yield (story := Story())
    file = request.path.with_name("stories") / f"{request.path.stem.removeprefix('test_')}.txt"
    story.compare(file, request.node.name.partition("@")[0], rewrite=request.config.getoption("--rewrite"))
