"""Reads the raw rows of a file: zip, gzip, delimited text, JSON, workbook, Feather or Parquet."""

import csv
import json
import re
import zlib
from collections.abc import Callable, Generator, Iterator
from functools import partial
from itertools import chain, islice, product
from pathlib import Path, PurePosixPath
from typing import IO, Any, Final, NamedTuple
from zipfile import BadZipFile, ZipFile

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.rows import MOST_ROWS_BEFORE_NAMES, decoded, unfenced
from raftbook.extras.files.orders.streams import CHUNK_BYTES
from raftbook.extras.files.orders.unpacking import ZIP, Unpacker, check_size, may_be_workbook
from raftbook.extras.files.prices.batches import Batch, FaultError, unknown_form
lazy from raftbook.extras.files.orders.unseen import PERCENT, UNCLEAR_PERCENT
lazy from raftbook.extras.files.orders.workbooks import OF_DAMAGE, Workbook, percent

Batches = Generator[Batch]

_FEATHER: Final = b"ARROW1"
_PARQUET: Final = b"PAR1"
_BATCH_ROWS: Final = 4096
_MAX_ROW_BYTES: Final = 1 << 20
_DELIMITERS: Final = "\t;|,"
"""The delimiters in order of preference. The comma is last, since it may be a decimal mark."""
_JSON: Final = re.compile(rb'\s*(?:(?P<array>\[)\s*[\[{\]]|\{|\[\s*["0-9])')
_BETWEEN_VALUES: Final = re.compile(r"[\s,]*")
_NO_DATA: Final = re.compile(r"(.*/)?\..*|.*/|.*\.CHECKSUM")
"""Matches the archive entries to ignore: hidden files, folders, and Binance's checksums."""
_IN_PERCENT: Final = re.compile(r"(?i)^[^0-9]*%|\(%\)|percent|(\b|_)pct\b")
_AGAIN: Final = "fetch or copy it again"


class Source(NamedTuple):
    """A table to read. `batches()` starts from the first row. `name` is its sheet name, or file name in a zip."""

    batches: Callable[[], Batches]
    name: str = ""


def sources_of(path: Path) -> list[Source]:
    """Returns the file's table, or one per visible sheet. Both this and reading raise FaultError and OSError."""
    if path.exists() and not path.is_file():
        raise FaultError("this is a folder or a pipe; name a file")
    with path.open("rb") as file:
        head = file.read(len(_FEATHER))
    if head.startswith((_FEATHER, _PARQUET)):
        return [Source(partial(_of_arrow, path, is_feather=head == _FEATHER))]
    if not may_be_workbook(head):
        return [Source(partial(_of_file, path))]
    if not head.startswith(ZIP):
        return _sheets(path)
    try:
        with ZipFile(path) as archive:
            names = archive.namelist()
    except (BadZipFile, ValueError, RuntimeError) as error:
        raise FaultError(f"the zip archive is damaged or incomplete; {_AGAIN}") from error
    if "[Content_Types].xml" in names or "content.xml" in names or "_rels/.rels" in names:
        return _sheets(path)
    names = [name for name in names if not _NO_DATA.fullmatch(name)]
    if len(names) != 1:
        raise FaultError(f"the zip archive holds {len(names)} files; unpack it, and name one of them")
    return [Source(partial(_of_archive, path, names[0]), PurePosixPath(names[0]).name)]


def _of_file(path: Path) -> Batches:
    with path.open("rb") as file:
        yield from _of_stream(file)


def _of_archive(path: Path, name: str) -> Batches:
    try:
        with ZipFile(path) as archive, archive.open(name) as file:
            yield from _of_stream(file)
    # zipfile raises RuntimeError if a file is encrypted, or packed in an unknown way.
    except (BadZipFile, zlib.error, EOFError, RuntimeError, UnicodeError) as error:
        raise FaultError(f"the zip archive is damaged or encrypted; {_AGAIN}") from error


def _of_stream(file: IO[bytes]) -> Batches:
    chunks = _unpacked(file)
    head = b"".join(islice(chunks, 2))  # Read two chunks, so that a short truncated file fails here.
    if start := _JSON.match(head):
        yield from _of_json(chain([head[max(start.end("array"), 0) :]], chunks), is_array=bool(start["array"]))
    else:
        yield from _of_text(chain([head], chunks), _delimiter(head))


def _unpacked(file: IO[bytes]) -> Iterator[bytes]:
    unpacker = Unpacker()
    try:
        while chunk := file.read(CHUNK_BYTES):
            yield from unpacker.feed(chunk)
        yield from unpacker.feed(b"", is_last=True)
    except InvalidCommandError as error:
        raise FaultError(str(error)) from error


def _delimiter(head: bytes) -> str:
    lines = [line for line in head.split(b"\n", 2 * MOST_ROWS_BEFORE_NAMES)[: 2 * MOST_ROWS_BEFORE_NAMES] if line]
    below_titles = lines[max(len(lines) // 2 - 1, 0) :]
    best = max(_DELIMITERS, key=lambda delimiter: sum(delimiter.encode() in line for line in below_titles))
    return best if any(best.encode() in line for line in lines if not line.startswith(b"#")) else " "


def _of_text(chunks: Iterator[bytes], delimiter: str) -> Batches:
    number, rest = 1, b""
    for chunk in chunks:
        rest += chunk
        whole, line_feed, unfinished = rest.rpartition(b"\n")
        if len(unfinished) > _MAX_ROW_BYTES:
            raise unknown_form() if number == 1 else FaultError("the line is far too long", f"line {number}")
        # A cell in quotes may have several lines.
        if line_feed and (b'"' not in whole or whole.count(b'"') % 2 == 0 or len(whole) > _MAX_ROW_BYTES):
            yield _split(decoded(whole), number, delimiter)
            number, rest = number + whole.count(b"\n") + 1, unfinished
    if rest:
        yield _split(decoded(rest), number, delimiter)._replace(may_be_cut=not rest.endswith(b"\n"))


def _split(text: str, first: int, delimiter: str) -> Batch:
    lines = unfenced(text).split("\n")
    if delimiter == " ":
        lines = [re.sub("^# +", "#", line.strip()) for line in lines]  # In `# time price`, the # is not a column.
    elif '"' not in text:
        return Batch(range(first, first + len(lines)), [line.split(delimiter) for line in lines], delimiter)
    reader = csv.reader(lines, delimiter=delimiter, skipinitialspace=True, strict=True)
    numbers, rows = [first], []
    try:
        for row in reader:
            rows.append(row)
            numbers.append(first + reader.line_num)
    except csv.Error as error:
        if first == 1 and len(rows) < 2:
            raise unknown_form() from error
        raise FaultError("a quote is opened but not closed; correct the line", f"line {numbers[-1]}") from error
    return Batch(numbers[:-1], rows, delimiter)


def _of_json(chunks: Iterator[bytes], *, is_array: bool) -> Batches:
    """Yields the batches of a JSON file. The keys of the first object are the column names."""
    number = 1
    names: list[str] = []
    for values in _json_values(chunks, is_array=is_array):
        for value in values:
            if isinstance(value, dict) and isinstance(value.get("hd"), dict):  # The header of a record of Databento.
                value.update(value.pop("hd"))
        if number == 1 and isinstance(values[0], dict):
            names = list(values[0])
            yield Batch([0], [names])
        rows = [list(map(value.get, names)) if isinstance(value, dict) else value for value in values]
        yield Batch(range(number, number + len(rows)), rows)
        number += len(rows)


def _json_values(chunks: Iterator[bytes], *, is_array: bool) -> Iterator[list[Any]]:
    """Yields the rows (JSON arrays or objects) in batches, up to the end of the enclosing array or the file."""
    decode = json.JSONDecoder().raw_decode
    count, rest = 0, ""
    for chunk in chunks:
        text, at, values = rest + chunk.decode("latin-1"), 0, []
        try:
            while text.startswith(("[", "{"), at := _BETWEEN_VALUES.match(text, at).end()):  # type: ignore[union-attr]
                value, at = decode(text, at)
                values.append(value)
        except ValueError, RecursionError:
            pass  # The next chunk may complete the value.
        count, rest = count + len(values), text[at:]
        if values:
            yield values
        if len(rest) > _MAX_ROW_BYTES:
            break
    if rest.strip() != ("]" if is_array else ""):
        if not (count or is_array):
            raise unknown_form()
        raise FaultError(f"the JSON is damaged or incomplete; {_AGAIN}", f"row {count + 1}")


def _sheets(path: Path) -> list[Source]:
    try:
        check_size(path.stat().st_size)
        book = Workbook(path.read_bytes())
        visible = [sheet for sheet in book.sheets if sheet.is_visible]
        for name, rows, _, _ in visible:
            # In a column such as `Yield (%)`, a cell that shows 5% means 5, though it holds 0.05.
            top = rows[:MOST_ROWS_BEFORE_NAMES]
            places = {at for row in top for at, cell in enumerate(row) if _IN_PERCENT.search(str(cell))}
            for number, codes in book.unseen(name).formats.items() if places else ():
                for row, at in product(rows[number - 1 : number], places):
                    if codes.get(at) == PERCENT and type(row[at]) in (int, float):
                        row[at] = float(percent(row[at]))
                    elif codes.get(at) == UNCLEAR_PERCENT:
                        row[at] = "a % without the format of a percentage"
        return [Source(partial(_of_sheet, sheet.table), sheet.name) for sheet in visible]
    except InvalidCommandError as error:
        raise FaultError(str(error)) from error
    except OF_DAMAGE as error:
        raise FaultError("this is not a workbook, or it is damaged; save the sheet as CSV") from error


def _of_sheet(rows: list[list[Any]]) -> Batches:
    yield Batch(range(1, len(rows) + 1), rows)


def _of_arrow(path: Path, *, is_feather: bool) -> Batches:
    kind = "Feather" if is_feather else "Parquet"
    try:
        import pyarrow as pa  # noqa: PLC0415 (it is optional)
        from pyarrow import parquet  # noqa: PLC0415
    except ImportError as error:
        raise FaultError(f"a {kind} file needs raftbook's extra `parquet`; run `pip install pyarrow`") from error

    def values(column: Any) -> Any:
        if pa.types.is_dictionary(column.type):
            column = column.dictionary_decode()
        if pa.types.is_timestamp(column.type):  # In UTC. Nanoseconds would need pandas.
            column = column.cast(pa.timestamp("us"), safe=False)
        elif pa.types.is_time64(column.type):
            column = column.cast(pa.time64("us"), safe=False)
        try:
            cells = column.to_pylist()
        except ValueError, OverflowError:  # Python lacks such a value. That matters only if the column is used.
            cells = [_python_value(cell) for cell in column]
        if pa.types.is_primitive(column.type):
            return cells
        # Some writers store text as plain bytes.
        return [cell.decode(errors="replace") if isinstance(cell, bytes) else cell for cell in cells]

    with path.open("rb") as file:
        try:
            if is_feather:
                reader = pa.ipc.open_file(file)
                names, parts = reader.schema.names, map(reader.get_batch, range(reader.num_record_batches))
            else:
                reader = parquet.ParquetFile(file)
                names, parts = reader.schema_arrow.names, reader.iter_batches(_BATCH_ROWS, use_threads=False)
            yield Batch([0], [names])
            number = 1
            for part in parts:
                part.validate(full=True)
                for start in range(0, len(part), _BATCH_ROWS):
                    rows = list(zip(*map(values, part.slice(start, _BATCH_ROWS).columns), strict=True))
                    yield Batch(range(number, number + len(rows)), rows)
                    number += len(rows)
        except (pa.ArrowException, OSError, ValueError, OverflowError) as error:
            raise FaultError(f"the {kind} file is damaged or incomplete; {_AGAIN}") from error


def _python_value(cell: Any) -> Any:
    try:
        return cell.as_py()
    except ValueError, OverflowError:
        return str(cell.type)
