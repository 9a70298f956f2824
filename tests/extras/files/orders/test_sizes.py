"""What is read whole has a limit. Streams need none, and commands come in batches of limited size."""

import gzip

import pytest

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders import unpacking, unseen
from raftbook.extras.files.orders.lines import MAX_LINE_BYTES
from raftbook.extras.files.orders.reader import OrderFileReader
from tests.extras.files.orders.made_workbooks import workbook

NAMES, ROW = b"symbol,side,quantity,price\n", b"ACME,buy,1,100\n"
OBJECT = b'{"op":"new","symbol":"ACME","side":"buy","quantity":"1","price":"100"}\n'


def batches(data):
    return list(OrderFileReader().batches(data, is_last=True))


@pytest.fixture
def small_limit(monkeypatch):
    monkeypatch.setattr(unpacking, "MAX_WHOLE_BYTES", 1 << 20)


@pytest.mark.usefixtures("small_limit")
@pytest.mark.parametrize(("head", "row"), [(NAMES, ROW), (b"[", OBJECT)])
def test_a_gzip_file_is_refused_as_soon_as_it_has_unpacked_to_the_limit(head, row):
    with pytest.raises(InvalidCommandError, match="more than 1 MiB"):
        batches(gzip.compress(head + row * 200_000) + b"damage that is never reached")


@pytest.mark.usefixtures("small_limit")
def test_a_packed_stream_has_no_limit_and_comes_in_pieces():
    sizes = [*map(len, batches(gzip.compress(OBJECT * 20_000)))]
    assert (sum(sizes), max(sizes) < 5_000) == (20_000, True)


def test_the_commands_of_a_table_come_in_batches():
    assert [len(batch) for batch in batches(NAMES + ROW * 1_500) if batch] == [1_000, 500]


def test_an_overlong_row_or_object_is_refused():
    long = b"1" * MAX_LINE_BYTES
    with pytest.raises(InvalidCommandError, match="line 3: the line is longer than"):
        batches(NAMES + ROW + b"ACME,buy,1," + long)
    assert "the object is longer than" in batches(b'[{"op":"new","label":"' + long + b'"}]')[-1][0].fault


def test_endless_empty_lines_are_refused():
    with pytest.raises(InvalidCommandError, match="megabytes of empty lines"):
        batches(gzip.compress(b"\n" * 4_000_000))


def test_a_workbook_that_unpacks_to_too_much_is_refused(monkeypatch):
    monkeypatch.setattr(unseen, "_MOST_UNPACKED_BYTES", 1 << 20)
    with pytest.raises(InvalidCommandError, match="unpacks to more than 1 MiB"):
        batches(workbook({"Orders": [["a" * (1 << 20)]]}))
