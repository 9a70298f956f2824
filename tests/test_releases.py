"""The version tells which feature level and which peer protocol a node knows."""

from raftbook import __version__
from raftbook.cluster.replication.network.messages import PROTOCOL_VERSION
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.support.releases import DATES, RELEASES, TABLE, Release


def test_a_new_feature_level_or_protocol_needs_a_new_version() -> None:
    if DATES.get(__version__) == "unreleased":
        advice = f"correct the last row of the table of releases in {TABLE}"
    else:
        advice = (
            f"a released version keeps its feature level and protocol. Raise `__version__`, add its row to {TABLE}, "
            "and begin its section in CHANGELOG.md with `## [VERSION] - unreleased`"
        )
    assert RELEASES[-1] == Release(__version__, NEWEST_LEVEL, PROTOCOL_VERSION), advice


def test_the_changelog_matches_the_release_table_and_only_the_newest_may_be_unreleased() -> None:
    versions = [release.version for release in RELEASES]
    assert versions == list(reversed(DATES))
    assert versions == sorted(versions, key=lambda version: [int(part) for part in version.split(".")])
    assert "unreleased" not in [DATES[version] for version in versions[:-1]]
