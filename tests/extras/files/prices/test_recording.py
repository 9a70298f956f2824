"""Each form gives the same path, and each fault one sentence."""

import gzip
import sys
import tracemalloc
from decimal import Decimal
from itertools import groupby, pairwise
from random import Random

import pyarrow as pa
import pytest
from pyarrow import parquet

from raftbook.errors import PriceFileError
from raftbook.extras.files.prices import sources
from raftbook.extras.files.prices.recording import is_price_file, read_recording
from raftbook.extras.files.prices.symbols import assets_of
from tests.extras.files.orders.made_workbooks import workbook, zipped
from tests.support.files.prices import CANDLE_FILES, CANDLES, HEAD, JSON, KLINES, NAMES, START, TRADE_FILES, text

CANDLE_PATH = [
    *[(0, 10.5), (20, 10), (40, 12.25), (59.999, 11)],
    *[(60, 11), (80, 11.5), (100, 9), (119.999, 9.5)],
    *[(240, 9.5), (260, 9.5), (280, 9.5), (299.999, 9.5)],
]
TRADE_PATH = [(0, 10.5), (0.25, 12.25), (0.5, 9), (0.875, 10.2), (1, 10.3)]


@pytest.fixture
def read(tmp_path):
    def read(data, name="prices.csv"):
        (tmp_path / name).write_bytes(data.encode() if isinstance(data, str) else data)
        return read_recording(tmp_path / name, tmp_path / "spool")

    return read


@pytest.mark.parametrize(
    ("data", "path"),
    [pytest.param(data, CANDLE_PATH, id=f"candles: {name}") for name, data in CANDLE_FILES.items()]
    + [pytest.param(data, TRADE_PATH, id=f"trades: {name}") for name, data in TRADE_FILES.items()],
)
def test_each_file_format_gives_the_same_price_path(data, path, read, tmp_path):
    recording = read(data)
    assert list(recording.points()) == list(recording.points()) == path
    assert recording[:4] == (None, None, Decimal("10.5"), 2)
    assert is_price_file(tmp_path / "prices.csv")


@pytest.mark.parametrize("order", [1, -1])
def test_trades_are_reduced_to_the_open_high_low_and_close_of_each_second_across_chunks(order, read, monkeypatch):
    monkeypatch.setattr(sources, "CHUNK_BYTES", 300)
    random = Random(1)
    trades = [(START + random.randrange(8000) / 8, random.randint(90, 99)) for _ in range(4000)]
    trades.sort(key=lambda trade: trade[0])
    expected = []
    for _, group in groupby(trades, lambda trade: int(trade[0])):
        second = [price for _, price in group]
        places = {0, second.index(min(second)), second.index(max(second)), len(second) - 1}
        expected += [second[place] for place in sorted(places)]
    recording = read("".join(f"{time},{price}\n" for time, price in trades[::order]))
    times, prices = zip(*recording.points(), strict=True)
    assert list(prices) == expected
    assert all(one < other for one, other in pairwise(times))
    assert times[-1] == pytest.approx(trades[-1][0] - trades[0][0], abs=1e-5)


@pytest.mark.parametrize("form", ["{},5\n", "[{},5],"])
def test_memory_does_not_grow_with_the_file(form, tmp_path, monkeypatch):
    monkeypatch.setattr(sources, "CHUNK_BYTES", 1000)
    peaks = []
    for count in (500, 4000):
        (tmp_path / "a").write_text("".join(form.format(START * 1000 + n) for n in range(count)))
        tracemalloc.start()
        try:
            read_recording(tmp_path / "a", tmp_path / "spool")
            peaks.append(tracemalloc.get_traced_memory()[1])
        finally:
            tracemalloc.stop()
    assert peaks[1] < 2 * peaks[0]


def test_a_trade_with_a_slightly_earlier_timestamp_keeps_its_position_in_the_file(read):
    recording = read(text("{ms},{p}", [(START, 5), (START + 2, 6), (START + 1.75, 7), (START + 3, 8)]))
    assert list(recording.points()) == [(0, 5), (2, 6), (2.000001, 7), (3, 8)]


def test_a_later_date_in_the_file_resolves_the_order_of_day_and_month(read, monkeypatch):
    monkeypatch.setattr(sources, "CHUNK_BYTES", 100)
    rows = [(START - 17 * 86400 + hour * 3600, 5) for hour in range(300)]
    for form in ("{at:%d/%m/%Y %H:%M},{p}", "{at:%m/%d/%Y %H:%M},{p}"):
        assert [*read(text(form, rows)).points()][-1][0] == 299 * 3600


def test_a_single_candle_ends_at_its_close_time(read):
    assert list(read(KLINES.splitlines()[0]).points()) == CANDLE_PATH[:4]


@pytest.mark.parametrize(
    ("cells", "first", "decimals"),
    [
        ("0.0014134200000001;0.0014", "0.00141342", 8),
        ("129.41000366210938;130", "129.41", 2),
        ("42800.00000000;42900.00000000", "42800", 0),
        ("1.2E-05;0.000013", "0.000012", 6),
        ("42.850;42.849,5", "42850", 1),
        ("42.850;42.8", "42.85", 2),
        ("$42,849.78;$42,850", "42849.78", 2),
    ],
)
def test_prices_are_parsed_despite_float_noise_exponents_and_separators(cells, first, decimals, read):
    recording = read("".join(f"{START + n};{cell}\n" for n, cell in enumerate(cells.split(";"))))
    assert (str(recording.first_price), recording.decimals) == (first, decimals)
    assert next(recording.points()) == (0, float(first))


PRICES = f"time,price\n{START},42849.78\n"
FAULTS = {
    "empty": ("\n", ": the file is empty"),
    "only names": (HEAD, ": the file has column names, but no prices"),
    "only names that are not the usual ones": ("Year,Close Price\n", ": the file has column names, but no prices"),
    "years": ("Year,Price\n2019,10.5\n2020,11\n", r": no column has a date or a time; .*'Year' \(such as '2019'\)"),
    "prose": ("Dear Sir,\nhello\n", ": this is not a file of prices; .*Binance.*time,price"),
    "binary": (bytes(range(256)), ": this is not a file of prices"),
    "other JSON": ('{"serverTime": 1, "symbols": []}', ": this is not a file of prices"),
    "quotes": (f"time,bid,ask\n{START},1,2\n", ", line 1: no column has a known name for the price"),
    "a book": (f"timestamp,is_snapshot,side,price\n{START},true,bid,2\n", ": this is not a file of prices"),
    "a damaged first row": ("16213x" + KLINES[13:], ", line 1: the time is '16213x'"),
    "an id is no price": (f'[[{START},"7",null,"x",0.5,2,1]]', ", row 1: .*--column price=5"),
    "no low": ("date,open,high,close\n", ", line 1: the column 'low' is missing"),
    "two prices": ("time,price,price\n", ", line 1: two columns have the name 'price'"),
    "two times": ("Time (UTC),Time (Local),price\n", ", line 1: two columns mean the same, .*UTC.* and .*Local"),
    "a cut row": (KLINES[:-20], ", line 3: the row has 7 cells instead of 12"),
    "a cut price": (f"{PRICES}{START + 1},4284", ", line 3: the file seems to break off at '4284'"),
    "a split price": (f"{PRICES}{START + 1},42,849.78\n", ", line 3: the row has 3 cells instead of 2"),
    "a first row without its date": ("5,6,4,5\n2024-01-02,5,7,4,6\n", ", line 1: the row has 4 cells instead of 5"),
    "a gap between blanks": (f"time price size\n{START} 7\n", ", line 2: the row has 2 cells instead of 3"),
    "a blank in a cell": ("time price\n2024-03-13 09:30 7\n", ", line 2: the row has 3 .* put quotes"),
    "a clock between blanks": ("20240313 0930 9.5\n20240313 0931 9.6\n", ", line 1: there is no row with the column"),
    "an open quote": (f'{PRICES}{START + 1},"42\n', ", line 3: a quote is opened"),
    "cut JSON": (JSON[:-1], ", row 4: the JSON is damaged or incomplete"),
    "damaged JSON": (JSON.replace("11.5", "x"), ", row 2: the JSON is damaged"),
    "cut gzip": (gzip.compress(KLINES.encode())[:-4], ": the file ends in the middle of its gzip data"),
    "a cut zip": (zipped({"a.csv": KLINES})[:-30], ": the zip archive is damaged"),
    "two files": (zipped({"a.csv": KLINES, "b.csv": KLINES}), ": the zip archive holds 2 files"),
    "cut Feather": (CANDLE_FILES["Feather"][:-9], ": the Feather file is damaged"),
    "cut Parquet": (CANDLE_FILES["Parquet"][:-9], ": the Parquet file is damaged"),
    "two sheets": (workbook({name: [NAMES, *map(list, CANDLES)] for name in "AB"}), ": the sheets 'A', 'B' all"),
    "a far value": (workbook({"A": [[b'<c r="XFD1048576"><v>1</v></c>'], NAMES]}), ": cell XFD1048576 of the sheet"),
    "rounded times": (text("{ms:.2E},{p}", CANDLES), r", line 1: the time is '1.62E\+12', so a spreadsheet"),
    "rounded times in full": ("1621380000000,5\n1621380000000,6\n", ", line 2: the time .* is too round"),
    "ambiguous dates": ("date,price\n01/02/2024,5\n01/03/2024,6\n", ", line 2: '01/02/2024' can begin with the day"),
    "no such day": ("date,price\n2024-02-30,5\n", ", line 2: the time is '2024-02-30'; expected"),
    "times without a unit": ("time,price\n0,5\n60,6\n", ", line 2: the time is '0'; expected"),
    "no times": (f"{PRICES}nan,5\nnan,6\n", ", line 3: the time is 'nan'"),
    "ambiguous prices": (f"time;price\n{START};1.085\n", ", line 2: the price '1.085' can mean 1085 or 1.085"),
    "two marks": (f"time;price\n{START};1.5\n{START};1,5\n", ", line 3: the price is '1,5', but other numbers"),
    **{
        f"the price {cell}": (f"{PRICES}{START},{cell}\n", ", line 3: the price is .*; expected a number above zero")
        for cell in ("0", "-1", "nan", "inf", "", "#N/A")
    },
    "true": (f"[[{START},1],[{START},true]]", ", row 2: the price is 'True'"),
    "unsorted": (text("{s},{p}", [*CANDLES, (START + 120, 9, 9, 9, 9)]), ", line 4: the time '1621382520' is out of"),
    "one candle": (text("{s},{p}", CANDLES[:1]), ": the file has only one candle"),
    "two symbols": (f"time,symbol,price\n{START},A,1\n{START},B,2\n", ", line 3: the symbol is 'B', but earlier"),
}


@pytest.mark.parametrize("name", FAULTS)
def test_each_invalid_file_gives_a_one_line_error_with_the_file_name(name, read):
    data, sentence = FAULTS[name]
    with pytest.raises(PriceFileError, match=r"prices\.csv" + sentence) as refusal:
        read(data)
    assert "\n" not in str(refusal.value)


def test_a_missing_file_and_a_folder_are_refused(tmp_path):
    for path, sentence in ((tmp_path / "a.csv", r"a\.csv: no such file"), (tmp_path, "a folder")):
        assert not is_price_file(path)
        with pytest.raises(PriceFileError, match=sentence):
            read_recording(path, tmp_path / "spool")


def test_without_pyarrow_the_error_names_the_extra_to_install(read, monkeypatch):
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    with pytest.raises(PriceFileError, match="a Feather file needs raftbook's extra `parquet`"):
        read(CANDLE_FILES["Feather"])


@pytest.mark.parametrize(
    "orders",
    [
        "time,symbol,side,quantity,price\n2026-01-05 10:00,A,buy,5,10\n",
        f'{{"op":"new","timestamp":{START},"price":"5"}}\n',
        "34200.017459617,1,11885113,21,2238100,1\n",
        "8=FIX.4.4|35=D|55=A|54=1|38=5|44=10|\n",
    ],
)
def test_an_order_file_is_not_detected_as_a_price_file(orders, tmp_path):
    (tmp_path / "a").write_text(orders)
    assert not is_price_file(tmp_path / "a")


@pytest.mark.parametrize(
    ("name", "symbol", "assets"),
    [
        ("BTCUSDT-aggTrades-2021-05 (1).zip", "BTCUSDT", ("BTC", "USDT")),
        ("1000SATSUSDT-1m.csv", "1000SATSUSDT", ("1000SATS", "USDT")),
        ("BTC_USDT_USDT-1h-futures.json.gz", "BTCUSDT", ("BTC", "USDT")),
        ("WBTC_ETH-5m.json", "WBTCETH", ("WBTC", "ETH")),
        ("bitmex_trades_2020-03-01_XBTUSD.csv", "XBTUSD", ("XBT", "USD")),
        ("KRAKEN_BTC_USD_60.CSV", "BTCUSD", ("BTC", "USD")),
        ("ethbtc.csv", "ETHBTC", ("ETH", "BTC")),
        ("AAPL_daily.csv", "AAPL", None),
        ("my_btc_industry.csv", None, None),
        ("DATA.CSV", None, None),
    ],
)
def test_the_symbol_is_inferred_from_the_file_name(name, symbol, assets, read):
    assert read(KLINES, name)[:2] == (symbol, assets)


def test_the_symbol_comes_from_a_column_then_the_file_name_then_the_zip_member(read):
    assert read(f"time,pair,price\n{START},sol/xyz,1\n", "BTCUSDT.csv")[:2] == ("SOLXYZ", ("SOL", "XYZ"))
    archive = zipped({"ETHBTC-1m.csv": KLINES})
    assert [read(archive, name).symbol for name in ("BTCUSDT.zip", "download.zip")] == ["BTCUSDT", "ETHBTC"]


def test_a_symbol_is_split_into_base_and_quote_assets():
    assert {assets_of(one) for one in ("XRP/ETH", "XRP_ETH", "xrpeth", "XRP/ETH:ETH", "X:XRPETH")} == {("XRP", "ETH")}
    assert [assets_of(one)[1] for one in ("DOTUSD", "BTCTUSD", "BNBUSD", "ABCFDUSD")] == ["USD", "TUSD", "USD", "FDUSD"]
    assert {assets_of(one) for one in ("ACME", "USDT", "BUSD", "ABCTUSD", "A-B-C", "")} == {None}


@pytest.mark.parametrize("kind", [pa.binary(), pa.large_binary(), pa.binary(7), pa.dictionary(pa.int8(), pa.binary())])
def test_a_parquet_file_may_have_text_as_bytes_and_a_time_of_day_in_nanoseconds(tmp_path, monkeypatch, kind):
    monkeypatch.setitem(sys.modules, "pandas", None)  # pyarrow would read nanoseconds with it.
    columns = {
        "date": [b"2026-01-02"] * 3,
        "time": pa.array([(36_000 + 60 * step) * 10**9 + 123_456_789 for step in range(3)], pa.time64("ns")),
        "symbol": pa.array([b"ETHUSDT"] * 3, kind),
        "price": [b"100", b"101", b"102"],
    }
    parquet.write_table(pa.table(columns), tmp_path / "prices.parquet")
    recording = read_recording(tmp_path / "prices.parquet", tmp_path / "spool")
    assert (recording.symbol, list(recording.points())) == ("ETHUSDT", [(0, 100), (60, 101), (120, 102)])
