"""The command that ARCHITECTURE.md names for its ratios measures each of them."""

import re

import pytest

from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from tools import libraries

pytestmark = pytest.mark.campaign


def test_architecture_md_has_a_row_for_each_library_comparison(capsys):
    libraries.main(rounds=1)
    measured = re.findall(r"^(.+?) +[\d.]+ µs", capsys.readouterr().out, re.MULTILINE)
    page = (PROJECT_FOLDER / "raftbook/ARCHITECTURE.md").read_text()
    assert measured
    assert re.findall(r"^\| [^|]+ \| ([^|]+) \| [\d.]+ \|", page, re.MULTILINE) == measured
