"""The releases of raftbook, as the manual's table lists them. The changelog gives a date to those that are released."""

import re
from pathlib import Path
from typing import NamedTuple

_ROOT = Path(__file__).resolve().parents[2]
TABLE = "docs/reference/older-venues.md"


class Release(NamedTuple):
    version: str
    feature_level: int
    peer_protocol: int


_ROWS = re.findall(r"^\| (\d+\.\d+\.\d+) \| (\d+) \| (\d+) \|", (_ROOT / TABLE).read_text(), re.MULTILINE)
RELEASES = [Release(version, int(level), int(protocol)) for version, level, protocol in _ROWS]
"""The oldest first. The last one is this checkout."""

DATES: dict[str, str] = dict(re.findall(r"^## \[(.+)\] - (.+)$", (_ROOT / "CHANGELOG.md").read_text(), re.MULTILINE))
"""By version: the day of the release, or "unreleased"."""

RELEASED_LEVEL = max(one.feature_level for one in RELEASES if DATES.get(one.version, "unreleased") != "unreleased")
