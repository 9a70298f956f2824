"""The offsets of a schedule give the same local time as the time zone database."""

from datetime import UTC, datetime
from importlib.resources import files

import pytest

from raftbook import time_zones
from raftbook.engine import Offset, SetSchedule
from raftbook.errors import InvalidCommandError
from raftbook.time_zones import with_offsets
from raftbook.vocabulary.types import DAY_S, SECOND_NS


@pytest.mark.parametrize(
    ("name", "year"),
    [("Australia/Lord_Howe", 2027), ("Africa/Casablanca", 2012), ("Asia/Kathmandu", 1985), ("Pacific/Apia", 2010)],
)
def test_schedule_offsets_match_the_time_zone_database_for_ten_years(name, year):
    zone, now_s = time_zones._newest_rules(name), int(datetime(year, 1, 1, tzinfo=UTC).timestamp())
    offsets = with_offsets(SetSchedule("ACME", name), now_s * SECOND_NS).offsets
    assert len(offsets) > 1
    ends = [*(offset.from_s for offset in offsets[1:]), now_s + 3_652 * DAY_S]
    for (begin, offset_s), end in zip(offsets, ends, strict=True):
        seconds = (*range(begin, end, DAY_S), end - 1)
        assert {datetime.fromtimestamp(second, zone).utcoffset().total_seconds() for second in seconds} == {offset_s}


def test_explicit_offsets_are_not_overwritten():
    command = SetSchedule("ACME", "Asia/Tokyo", offsets=(Offset(0, 60),))
    assert with_offsets(command, 0) == command


@pytest.mark.parametrize("name", ["berlin", "Europe/Berln"])
def test_the_error_for_an_unknown_zone_suggests_the_closest_name(name):
    with pytest.raises(InvalidCommandError, match="did you mean Europe/Berlin"):
        with_offsets(SetSchedule("ACME", name), 0)


@pytest.mark.parametrize(("version", "offset_h"), [("2001a", 9), ("unknown", 9), ("2999a", 4)])
def test_the_newer_of_the_system_database_and_the_tzdata_package_is_used(version, offset_h, tmp_path, monkeypatch):
    (tmp_path / "Asia").mkdir()
    (tmp_path / "Asia/Tokyo").write_bytes(files("tzdata").joinpath("zoneinfo/Asia/Dubai").read_bytes())
    (tmp_path / "tzdata.zi").write_text(f"# version {version}\n")
    monkeypatch.setattr("zoneinfo.TZPATH", (str(tmp_path),))
    monkeypatch.setattr(time_zones, "_offsets", time_zones._offsets.__wrapped__)
    (offset,) = with_offsets(SetSchedule("ACME", "Asia/Tokyo"), 18 * 10**17).offsets
    assert offset.offset_s == offset_h * 3_600
