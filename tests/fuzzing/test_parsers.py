"""Whatever bytes a parser gets, it returns a result or raises its documented error. Any other exception fails a test.

Random bytes rarely get past the first check, so these tests edit valid input, and correct its checksums. Commands,
entries, the engine's snapshots and the messages of peers have such tests beside their other tests.
"""

import gzip
import json
import re
from contextlib import suppress
from datetime import date
from io import BytesIO
from zipfile import ZipFile

import pytest
from hypothesis import given, note
from hypothesis import strategies as st

from raftbook.cluster.replication.storage.log_records import Record, RecordKind, SegmentReader, encode_record
from raftbook.cluster.replication.storage.snapshot_store import SnapshotStore
from raftbook.cluster.replication.storage.write_ahead_log import WriteAheadLog
from raftbook.errors import (
    DamagedLogError,
    DataFolderError,
    InvalidCommandError,
    InvalidNoteError,
    PriceFileError,
    SnapshotError,
)
from raftbook.extras.files.orders.lines import with_decided_numbers
from raftbook.extras.files.orders.reader import OrderFileReader
from raftbook.extras.files.prices.recording import read_recording
from raftbook.extras.fix.codec.codec import FieldError, GarbledError, Reader, TooLongError, framed_bytes
from raftbook.extras.fix.codec.orders import ORDER_KINDS, RefusedError, translated
from raftbook.extras.simulator.world.disk import SimulatedDisk
from raftbook.formats.binary.requests import encode_request, messages_of, read_requests
from raftbook.formats.json import command_from_json, command_to_json, dumps
from raftbook.formats.json.decimals import Decimals
from raftbook.notary.checkpoints import Checkpoint, checkpoint_text
from raftbook.notary.receipts import balance_text, check_receipt
from raftbook.notary.voters import Voters
from raftbook.vocabulary import decode_command, encode_command
from raftbook.vocabulary.codes import NONE
from tests.extras.files.orders.made_workbooks import workbook, zipped
from tests.support.cluster.storage import N1, log_names, reopen, small_log, with_header
from tests.support.files.orders import ALICE, BOB, BUY, JSON_LINES, MESSAGES, TABLE, log_of
from tests.support.files.prices import CANDLE_FILES, TRADE_FILES
from tests.support.signers import CLUSTER_ID, signed, voters
from tests.support.strategies import commands

WORDS = (
    *("", "0", "-1", "-0", "0.0", ".", "1e999", "1e-999", "1e99999999999999999999", "nan", "inf", "1,500", "1_0", "5%"),
    *(str(2**63), "9" * 30, "9" * 400, "9" * 5_000, "0." + "0" * 400 + "1", "²", "٣", "é", "\\ud800", "null", "true"),
    *(
        "00000000",
        "99991231",
        "0001-01-01",
        "9999-12-31T23:59:59-23:59",
        "24:00",
        "2021-02-30",
        "[]",
        "{}",
        "[" * 2_000,
    ),
    *"\"',;|=:<\\ \t\r\n\x00\x01",
)
"""Values at which parsers go wrong, and the characters that separate values."""
PIECE = re.compile(rb"[\w.]+|.", re.DOTALL)

new_pieces = st.sampled_from(WORDS).map(str.encode) | st.binary(max_size=3) | st.integers(0, 999)
edit_lists = st.lists(st.tuples(st.integers(0, 9_999), st.sampled_from((1, 1, 0, 3)), new_pieces), max_size=3)


def edited(sample: bytes | str, edits) -> bytes:
    """Each edit has a place, how many pieces it removes there, and what it inserts. A number names a piece to copy."""
    pieces = PIECE.findall(sample.encode() if isinstance(sample, str) else sample) or [b""]
    original = list(pieces)
    for place, removed, new in edits:
        at = place % len(pieces)
        pieces[at : at + removed] = [original[new % len(original)] if isinstance(new, int) else new]
    data = b"".join(pieces)
    note(f"input: {data!r:.500}")
    return data


def assert_fits_the_log(command) -> None:
    assert decode_command(encode_command(command)) == command


# --- What clients send -----------------------------------------------------------------------------------------------

FIX_BODIES = [
    f"{text}|".replace("|", "\x01")
    for text in (*MESSAGES, f"{BUY}|59=6|126=20300101-10:00:00.5", f"{BUY}|59=6|432=20300101|111=2|354=3|355=a|b")
]


def read_fix(data: bytes) -> None:
    reader = Reader()
    reader.feed(data)
    for _ in range(len(data) + 1):
        with suppress(GarbledError, FieldError, RefusedError):
            if (message := reader.read()) is None:
                return
            if message.kind in ORDER_KINDS:
                assert_fits_the_log(translated(message, "alice").command)
    pytest.fail("the reader does not move on")


@given(edit_lists)
def test_mutated_fix_messages_never_crash_the_parser(edits):
    for body in FIX_BODIES:
        with suppress(TooLongError):
            read_fix(framed_bytes(edited(body, edits)) + edited(framed_bytes(body.encode()), edits))


@given(
    st.lists(st.tuples(st.integers(0, 2**32), st.none() | st.integers(0, 60_000), st.binary()), min_size=1), edit_lists
)
def test_mutated_binary_requests_round_trip_or_are_rejected(requests, edits):
    data = edited(messages_of([encode_request(*request) for request in requests])[0], edits)
    with suppress(InvalidCommandError):
        read = [
            (one.request_id, None if one.wait_ms == NONE else one.wait_ms, one.command) for one in read_requests(data)
        ]
        assert messages_of([encode_request(*request) for request in read]) == [data]


@given(commands, st.lists(edit_lists, min_size=5, max_size=5))
def test_mutated_json_commands_fit_the_log_or_are_rejected(command, several):
    for edits in several:
        with suppress(InvalidCommandError):
            assert_fits_the_log(command_from_json(edited(dumps(command_to_json(command)), edits), decimals=Decimals()))


# --- Files that people bring -----------------------------------------------------------------------------------------

ORDER_FILES = (
    JSON_LINES,
    json.dumps([ALICE, BOB], indent=1),
    TABLE,
    TABLE.encode("utf-16"),
    gzip.compress(TABLE.encode(), mtime=0),
    "Symbol;Side;Qty;Price;TIF;Expire Time;Date\nACME;Buy;1.500;99,5;GTD;2030-01-01T10:00:00Z;2029-12-31\n",
    log_of(*MESSAGES[:4]),
    "34200.1,1,7,10,995000,1\n34200.2,2,7,3,995000,1\n34200.3,4,7,2,995000,1\n",
    "row,op,id,side,price,qty,maker,kind\n1,new,7,buy,995000,10,,\n2,reduce,7,buy,995000,3,,\n",
    "ts_event,action,side,price,size,order_id\n1,A,B,99000000000,5,1\n2,T,A,99.0,2,0\n2,F,B,99.0,2,1\n3,M,B,98.5,3,1\n",
)


def read_orders(data: bytes, chunk_bytes: int, *, is_live: bool) -> None:
    reader = OrderFileReader({"symbol": "ACME"}, is_live=is_live, today=date(2030, 1, 1))
    try:
        lines = [line for at in range(0, len(data), chunk_bytes) for line in reader.feed(data[at : at + chunk_bytes])]
        lines += reader.finish()
    except InvalidCommandError:
        return
    for line in (with_decided_numbers(line, Decimals()) for line in lines):
        assert line.text is not None or line.fault
        with suppress(InvalidCommandError):
            assert_fits_the_log(command_from_json(line.text or b"", generate_client_order_id=lambda: "x"))


@given(edit_lists, st.sampled_from((1 << 16, 50)), st.booleans())
def test_mutated_order_files_never_crash_the_reader(edits, chunk_bytes, is_live):
    for sample in ORDER_FILES:
        read_orders(edited(sample, edits), chunk_bytes, is_live=is_live)


def test_an_order_id_of_thousands_of_digits_refuses_only_its_row():
    reader = OrderFileReader({"symbol": "ACME"})
    rows = b"op,account,order_id\ncancel,alice,%s\ncancel,alice,7\n" % (b"9" * 5_000)
    faults = [line.fault for line in (*reader.feed(rows), *reader.finish())]
    assert faults[0] == "order_id: expected at most 64 digits; got 5000"
    assert not faults[1]


@pytest.mark.campaign
@given(edit_lists)
def test_mutated_workbooks_never_crash_the_reader(edits):
    rows = [["Symbol", "Side", "Qty", "Price"], ["ACME", "Buy", 100, b'<c r="D2" s="1"><v>99.5</v></c>'], ["ACME"]]
    with ZipFile(BytesIO(workbook({"Orders": rows}, "B2:B3", number_format="0.00"))) as archive:
        files = {name: archive.read(name) for name in archive.namelist()}
    for name, text in files.items():
        read_orders(zipped(files | {name: edited(text, edits)}), 1 << 16, is_live=False)


PRICE_FILES = [sample for sample in (*CANDLE_FILES.values(), *TRADE_FILES.values()) if isinstance(sample, str)]
"""Libraries read the binary forms."""


@pytest.mark.campaign
@given(samples=st.lists(st.sampled_from(PRICE_FILES), min_size=4, max_size=4), edits=edit_lists)
def test_mutated_price_files_give_valid_prices_or_are_rejected(tmp_path_factory, samples, edits):
    folder = tmp_path_factory.getbasetemp()
    for sample in samples:
        (folder / "prices").write_bytes(edited(sample, edits))
        with suppress(PriceFileError):
            points = list(read_recording(folder / "prices", folder / "spool").points())
            assert all(0 < price < float("inf") for _, price in points)


VOTERS = voters("n1 n2 n3")
RECEIPT = signed(balance_text(CLUSTER_ID, "alice", 7, {"USD": "1.50"}), "n1 n2")
CHECKPOINT = signed(checkpoint_text(CLUSTER_ID, 4, bytes(32), voters=1), "n1 n2")


@given(edit_lists)
def test_mutated_signed_notes_never_crash_a_parser_or_forge_a_receipt(edits):
    with suppress(InvalidNoteError):
        assert check_receipt(edited(RECEIPT.format(), edits), VOTERS.format()).text == RECEIPT.text
    with suppress(InvalidNoteError):
        Checkpoint.parse(edited(CHECKPOINT.format(), edits))
    with suppress(InvalidNoteError):
        Voters.parse(edited(VOTERS.format(), edits))


# --- The files of a node ---------------------------------------------------------------------------------------------


@given(st.integers(0, 9), edit_lists)
def test_a_damaged_segment_is_refused_or_loses_only_the_end_of_the_log(place, edits):
    disk, whole = small_log()
    name = log_names(disk)[place % len(log_names(disk))]
    disk.put(name, edited(disk.contents()[name], edits))
    with suppress(DamagedLogError):
        kept = reopen(disk).entries[:8]  # The later ones were replaced once.
        assert kept == whole.entries[: len(kept)]
        assert len(kept) == 8 or name == log_names(disk)[-1]


small = st.integers(0, 4)
records = st.builds(Record, st.sampled_from(RecordKind), small | st.just(2**64 - 1), small, st.binary(max_size=2))


@given(st.just([]) | edit_lists, st.lists(records, max_size=6))
def test_random_records_with_valid_checksums_load_as_a_gapless_log_or_are_refused(edits, later):
    disk = SimulatedDisk()
    WriteAheadLog.open(disk, N1)
    (name,) = log_names(disk)
    header = next(iter(SegmentReader(disk.contents()[name], None)))
    data, crc = b"", 0
    for record in (header._replace(body=edited(header.body, edits)), *later):
        encoded, crc = encode_record(record, crc, len(data), len(data))
        data += encoded
    disk.put(name, data)
    with suppress(DamagedLogError, DataFolderError):
        log = reopen(disk)
        assert [index - log.base_index for index, _, _ in log.entries] == list(range(1, len(log.entries) + 1))


@given(edit_lists, st.booleans())
def test_a_mutated_snapshot_file_loads_intact_or_is_refused(edits, has_right_checksum):
    disk, body = SimulatedDisk(), b"the whole book"
    store = SnapshotStore(disk, N1)
    store.write(5, 2, body)
    store.adopt(5, 2)
    ((name, data),) = disk.contents().items()
    header = data[len(with_header(b"")) : -len(body)]
    disk.put(name, with_header(edited(header, edits)) + body if has_right_checksum else edited(data, edits))
    with suppress(SnapshotError, DataFolderError):
        store = SnapshotStore(disk, N1)
        assert store.load(store.latest()) == body
        assert disk.contents()[name] == data
