"""raftbook is not on PyPI. Installing it by name could fetch a stranger's package."""

import re

import pytest

from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER

BY_NAME = re.compile(r"""(?:pipx?|uv tool) install\s+(?:-\S+\s+)*["'`]?raftbook|raftbook\[""")


@pytest.mark.wide
def test_nothing_says_to_install_raftbook_by_name():
    folders = ("docs", "deploy", "examples", "cli", "raftbook")
    suffixes = (".md", ".py", ".yml")
    files = [path for folder in folders for path in (PROJECT_FOLDER / folder).rglob("*") if path.suffix in suffixes]
    assert [path for path in (*files, *PROJECT_FOLDER.glob("*.md")) if BY_NAME.search(path.read_text())] == []
