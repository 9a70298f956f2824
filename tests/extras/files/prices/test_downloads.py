"""Candles in the layouts of the usual sources, also as a spreadsheet saves them. All values are made up."""

from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest

from raftbook.errors import ConfigError, PriceFileError
from raftbook.extras.files.prices.recording import read_recording
from raftbook.extras.files.prices.times import TimeReader
from raftbook.extras.sandbox.options import Options
from raftbook.extras.sandbox.plan import plan_of
from tests.support.number_cases import NO_NUMBERS, READ

DAY_S = 86_400
CANDLES = (
    (141.125, 143.375, 140.625, 142.875),
    (142.875, 144.125, 139.375, 139.625),
    (139.625, 140.125, 138.875, 139.875),
)
HEAD = "Date,Open,High,Low,Close\n"


@pytest.fixture
def read(tmp_path):
    def read(text):
        (tmp_path / "a.csv").write_text(text, encoding="utf-8")
        return read_recording(tmp_path / "a.csv", tmp_path / "spool")

    return read


def rows(form, step_s, order=1):
    """`form` has a row's time as at, ms, serial, part and clock, and its prices as p, or as o, h, l and c."""
    lines = []
    for number, prices in enumerate(CANDLES):
        at = datetime(2024, 3, 12, tzinfo=UTC) + timedelta(seconds=number * step_s)
        serial = 45363 + number * step_s / DAY_S
        times = {"at": at, "ms": int(at.timestamp() * 1000), "serial": serial, "part": serial % 1}
        values = {"p": ",".join(map(str, prices)), **dict(zip("ohlc", prices, strict=True))}
        lines.append(form.format(**values, **times, clock=int(f"{at:%H%M%S}")))
    return "".join(f"{line}\n" for line in lines[::order])


def opens(recording):
    return list(recording.points())[::4]


INVESTING = '"{at:%m/%d/%Y}","{c}","{o}","{h}","{l}","1.25K","0.10%"'
EUROPEAN = rows(INVESTING.replace("m/%d", "d/%m"), DAY_S, -1).replace(".", ",").replace("/", ".")
CRYPTO = "https://example.com\nunix,date,symbol,open,high,low,close,Volume BTC\n"
MT5 = "<DATE>,<TIME>,<OPEN>,<HIGH>,<LOW>,<CLOSE>,<TICKVOL>,<VOL>,<SPREAD>\n"
LAYOUTS = {
    "Yahoo": (DAY_S, "Date,Open,High,Low,Close,Adj Close,Volume\n" + rows("{at:%F},{p},1,7", DAY_S)),
    "Investing.com": (DAY_S, '"Date","Price","Open","High","Low","Vol.","Change %"\n' + rows(INVESTING, DAY_S, -1)),
    "Investing.com in German": (DAY_S, "Datum,Zuletzt,Eröffn.,Hoch,Tief,Vol.,+/- %\n" + EUROPEAN),
    "Investing.com in Spanish": (DAY_S, "Fecha,Último,Apertura,Máximo,Mínimo,Vol.,% var.\n" + EUROPEAN),
    "Investing.com in French": (DAY_S, "Date,Dernier,Ouv.,Plus Haut,Plus Bas,Vol.,Variation %\n" + EUROPEAN),
    "MetaTrader 4": (60, rows("{at:%Y.%m.%d,%H:%M},{p},7", 60)),
    "MetaTrader 4 from a spreadsheet": (60, rows("{at:%m/%d/%Y,%I:%M:%S %p},{p},7", 60)),
    "MetaTrader 4 with serial numbers": (60, rows("45363,{part:.9f},{p},7", 60)),
    "MetaTrader 5": (60, (MT5 + rows("{at:%Y.%m.%d,%T},{p},7,0,2", 60)).replace(",", "\t")),
    "MetaTrader 5 without leading zeros": (3600, MT5 + rows("{at:%Y%m%d},{clock},{p},7,0,2", 3600)),
    "CryptoDataDownload": (3600, CRYPTO + rows("{ms},{at:%F %T},BTC/USD,{p},7", 3600, -1)),
    "CryptoDataDownload with rounded times": (3600, CRYPTO + rows("{ms:.5E},{at:%m/%d/%Y %H:%M},BTC/USD,{p},7", 3600)),
    "CryptoDataDownload with hours": (3600, HEAD + rows("{at:%F %I-%p},{p}", 3600, -1)),
    "Kaggle": (60, "Timestamp,Open,High,Low,Close,Volume_(BTC)\n" + rows("{at:%s}.0,{p},7", 60)),
    "a time of day called timestamp": (60, "Date,Timestamp,Open,High,Low,Close\n" + rows("{at:%Y%m%d,%T},{p}", 60)),
    "units": (DAY_S, "Date,Open in CHF,High CHF,Low [CHF],Close (CHF)\n" + rows("{at:%F},{p}", DAY_S)),
    "dates that end with T": (DAY_S, rows("{at:%Y%m%d}T,{p},7", DAY_S)),
    "blanks": (60, "# date time open high low close\n" + rows(" {at:%F %T}  {o}0 {h} {l} {c} \r", 60)),
    "blanks without names": (60, rows('"{at:%F %T}" {o}0 {h} {l} {c}', 60)),
    "serial numbers": (60, HEAD + rows("{serial:.5f},{p}", 60)),
    "serial numbers without names": (DAY_S, rows("{serial:.0f},{p}", DAY_S)),
    **{
        f"dates as {form}": (DAY_S, HEAD + rows(f'"{{at:{form}}}",{{p}}', DAY_S))
        for form in ("%d%b%Y", "%d/%b/%y", "%a %b %d %Y", "%Y-%b-%d", "%d. März %Y", "%d. %m. %Y", "%Y年%m月%d日")
    },
}


@pytest.mark.parametrize("name", LAYOUTS)
def test_each_layout_gives_the_same_candles(name, read):
    step_s, text = LAYOUTS[name]
    recording = read(text)
    assert opens(recording) == [(number * step_s, prices[0]) for number, prices in enumerate(CANDLES)]
    assert {price for _, price in recording.points()} == {price for prices in CANDLES for price in prices}


SOUND = HEAD + rows("{at:%F},{p}", DAY_S)


@pytest.mark.parametrize(
    ("row", "note"),
    [
        *((f"2024-03-15{f',{cell}' * 4}", "a price is missing") for cell in ("null", "", "-", "#N/A", "0", "-3")),
        ("2024-03-15,0,140,139,140", "a price is missing"),
        ("2024-03-15,NaN,NaN,NaN,NaN", "NaN instead of prices"),
        ("2024-03-13,142.875,144.125,139.375,139.625", "the same candle again"),
        ("2024-03-14,139.5,141,138,140", "a second candle for the same time"),
        ("2024-03-15,140,139,141,140", "the prices are far outside"),
        ("2024-03-15,140,141,139,1400", "the prices are far outside"),
        ("2024-03-15,0.25 Dividend", "a dividend"),
        *((row, "no time") for row in ("Total,9,9,9,9", ",9,9,9,9", "Highest: 144.1,Lowest: 138.8", "As of 2024")),
    ],
)
def test_an_invalid_or_duplicate_row_is_skipped_with_a_note(row, note, read):
    expected = list(read(SOUND).points())
    recording = read(f"{SOUND}{row}\n")
    assert list(recording.points()) == expected
    (written,) = recording.notes
    assert f"a.csv: 1 row skipped: {note}" in written
    assert written.endswith("(line 5)")


def test_a_candle_is_widened_if_its_open_is_just_outside_its_range(read):
    recording = read(f"{SOUND}2024-03-15,138.5,141,139,140\n")
    assert [price for _, price in recording.points()][-4:] == [138.5, 138.5, 141, 140]
    assert "1 row mended" in recording.notes[0]


@pytest.mark.parametrize("cells", ["null,null,null,null", "NaN,NaN,NaN,NaN", "140,139,141,140", "138.5,141,139,140"])
def test_a_file_that_is_mostly_damaged_is_refused(cells, read):
    with pytest.raises(PriceFileError, match=r"line 5: the .*; too many rows are damaged \(4 of 7\)"):
        read(SOUND + "".join(f"2024-03-{day},{cells}\n" for day in range(15, 19)))


def test_a_file_is_accepted_even_if_most_minutes_have_no_trades(read):
    lines = (f"{1710201600 + 60 * n},{'NaN,NaN,NaN,NaN' if n % 10 else '5,6,4,5'}\n" for n in range(20))
    recording = read(HEAD + "".join(lines))
    assert [time for time, _ in recording.points()][3:5] == [59.999, 600]
    assert recording.notes[0].endswith("18 rows skipped: NaN instead of prices (line 3, line 4, line 5, …)")


def test_two_different_candles_for_the_same_time_are_refused(read):
    with pytest.raises(PriceFileError, match="line 5: two candles have the time '2024-03-12'; use a file for each"):
        read(f"{SOUND}2024-03-12,5,6,4,5\n")


@pytest.mark.parametrize(
    ("dates", "days"),
    [
        pytest.param("11/01/24 12/01/24 01/02/24", 21, id="only one reading is sorted"),
        pytest.param("03/04/24 03/05/24 03/06/24", 2, id="days follow each other"),
        pytest.param("04/01/24 05/01/24 08/01/24", 4, id="a weekend"),
        pytest.param("11/01/23 12/01/23 01/01/24", 61, id="months follow each other"),
        pytest.param("11.04.2024 12.04.2024", 1, id="points"),
        pytest.param("04.11.2024 04.12.2024 04/13/2024", 2, id="a spreadsheet has changed some"),
        pytest.param("29-04-13 30-04-13 01-05-13", 2, id="the year is last"),
        pytest.param("13-04-29 13-04-30 13-05-01", 2, id="the year is first"),
        pytest.param("04-29-13 04-30-13", 1, id="the month is first"),
        pytest.param("24/03/08 24/03/11 24/03/12", 4, id="trading days, not years with a gap"),
        pytest.param("13/03/24 14/03/24 20/03/24", 7, id="days with a gap, not years"),
        pytest.param("31/12/19 31/12/20 31/12/21", 731, id="the ends of years"),
        pytest.param("240328 240329 240401", 4, id="no marks"),
    ],
)
def test_the_order_of_day_and_month_is_inferred_from_the_whole_column(dates, days, read):
    assert opens(read(HEAD + "".join(f"{date},5,6,4,5\n" for date in dates.split())))[-1][0] == days * DAY_S


def test_an_ambiguous_date_format_is_resolved_so_that_the_days_are_consecutive(read):
    lines = "".join(f"24/03/{day} 09:3{minute},5,6,4,5\n" for day in (12, 13) for minute in range(3))
    assert opens(read(HEAD + lines))[-1][0] == DAY_S + 120


TIMES = {
    "2024-01-02 09:30:00": (
        *("02-01-24 09:30", "20240102-09:30:00.000", "20240102 093000000", "20240102 093000 0000000"),
        *("20240102T093000Z", "2024-01-02 09-30-00", "2024-01-02_09-30-00", "2024-01-02 09.30.00", "02.01.2024 9h30"),
        *("Tue Jan  2 09:30:00 2024", "Tue Jan 02 04:30:00 EST 2024", "January 2nd, 2024 at 9:30 AM", "02/01/24 0930"),
        *("2 de enero de 2024 09:30", "/Date(1704187800000)/", "2024년 01월 02일 09:30", "2024.01.02 09:30:00:000"),
        *("20240102  04:30:00 US/Eastern", "01/02/2024 4:30 AM ET", "2024-01-02 04:30:00 -0500 EST"),
        *("02.01.2024 10:30 GMT+1", "2024-01-02 15:00 UTC+5:30", "2024-01-02T10:30+01:00[Europe/Paris]"),
        "Tue Jan 02 2024 10:30:00 GMT+0100 (Central European Standard Time)",
    ),
    "2024-02-01": ("2024-01-31 24:00", "02/2024", "2024/02", "2024M02", "2024-02-01 UTC", "Feb/01/2024"),
}


def test_each_supported_time_format_is_parsed():
    for meant, texts in TIMES.items():
        for text in texts:
            other = "01/13/2024" if text.startswith("01/") else "13-01-24"
            reader = TimeReader(lambda cells=(text, other): cells, takes_serials=True)
            assert reader.seconds(text) == datetime.fromisoformat(meant).replace(tzinfo=UTC).timestamp(), text


@pytest.mark.parametrize(("clocks", "seconds"), [("0930 0931 1000", 1800), ("0 100 5900 10000", 3600)])
def test_hhmm_or_hhmmss_is_inferred_from_the_whole_column(clocks, seconds, read):
    lines = "".join(f"240312,{clock},5,6,4,5\n" for clock in clocks.split())
    assert opens(read(f"<DATE>,<TIME>,<OPEN>,<HIGH>,<LOW>,<CLOSE>\n{lines}"))[-1][0] == seconds


@pytest.mark.parametrize(
    ("times", "words"),
    [
        ("24-03-12,24-03-20", "can begin or end with the year"),
        ("01-02-24,01-06-24", "can begin with the day or with the month"),
        ("15/06/19,15/06/20,15/06/21", "can begin or end with the year.*write dates as"),
        ("24/03/14,24/03/13,24/03/12", "can begin or end with the year"),
        ("12-01-03,12-01-04", "can begin or end with the year"),
        ("Jan-24,Feb-24", "lacks the day or the year"),
        ("09:30,09:31", "has no date"),
        ("30:00.0,31:00.0", "a spreadsheet has cut it"),
        ("2024-01-02 09:30 IST,2024-01-02 09:31 IST", "'IST' is unknown, or has several meanings"),
    ],
)
def test_an_ambiguous_or_incomplete_time_is_refused_with_the_reason(times, words, read):
    with pytest.raises(PriceFileError, match=f"line 2: .*{words}"):
        read(HEAD + "".join(f"{time},5,6,4,5\n" for time in times.split(",")))


@pytest.mark.parametrize(("head", "form"), [(HEAD, "{},{},9,4,5\n"), ("time,price\n", "{},{}\n")])
@pytest.mark.parametrize("first", ["00:45", "01:00"])
def test_the_repeated_hour_at_the_end_of_dst_is_refused_with_working_advice(head, form, first, read):
    def text(zones, day="03"):
        times = (f"2024-11-{day} {clock} {zone}" for clock, zone in zip((first, "01:45", "01:00"), zones, strict=True))
        return (
            head
            + "".join(map(form.format, times, (5, 5, 5.1), strict=False))
            + form.format(f"2024-11-{day} 02:00 EST", 5)
        )

    with pytest.raises(PriceFileError, match=r"line 4: .*01:00.* hour that US/Eastern repeats.* -0400 .* -0500"):
        read(text(["US/Eastern"] * 3))
    assert not read(text(["-0400", "-0400", "-0500"])).notes
    if first == "00:45":
        with pytest.raises(PriceFileError, match="sort the rows by time"):
            read(text(["US/Eastern"] * 3, day="04"))


def test_common_number_notations_are_parsed_in_price_files(read):
    for text, number in READ.items():
        recording = read(f"time;price\n1710201600;{text}\n1710201601;7\n1710201602;7\n")
        assert recording.first_price == (Decimal(number) if Decimal(number) > 0 else 7), text
    for text in filter(str.isascii, NO_NUMBERS):
        with pytest.raises(PriceFileError, match="line 2: the price is"):
            read(f"time;price\n1710201600;{text}\n1710201601;7\n1710201602;7\n")


@pytest.mark.parametrize("text", ["time,Price (EUR)\n1710201600,50000\n", "time,price\n1710201600,€50000\n"])
def test_the_currency_of_the_prices_must_fit_the_symbol(text, tmp_path):
    (tmp_path / "a.csv").write_text(text, encoding="utf-8")
    assert plan_of(Options(prices=(f"BTC/EUR={tmp_path}/a.csv",)), tmp_path).prices["BTCEUR"] == 50_000
    with pytest.raises(ConfigError, match="which does not fit USDT"):
        plan_of(Options(prices=(f"BTCUSDT={tmp_path}/a.csv",)), tmp_path)
