"""Columns that are not read, and prices in fixed point. The layouts are real, and the values are made up."""

import re
import shlex

import pyarrow as pa
import pytest
from pyarrow import parquet

from raftbook.errors import PriceFileError
from raftbook.extras.files.prices.recording import read_recording
from raftbook.extras.files.prices.table import Table
from tests.extras.files.orders.made_workbooks import workbook


@pytest.fixture
def read(tmp_path):
    def read(names, rows, columns=()):
        """The rows stand six times, with 1 to 6 in place of #."""
        (tmp_path / "a.csv").write_text("\n".join([names, *(rows.replace("#", digit) for digit in "123456"), ""]))
        return read_recording(tmp_path / "a.csv", tmp_path / "spool", columns)

    return read


@pytest.mark.parametrize(
    ("names", "rows", "cause"),
    [
        ("time,coin,price", "2024-03-13 12:0#,bit coin,60#\n2024-03-13 12:0#,ether,3#", "'coin' separates"),
        ("time,permno,price", "2024-03-13 12:0#,17,60#\n2024-03-13 12:0#,18,3#", "'permno' separates"),
        ("time,sym,price", "2024-03-13 12:0#,A,60#\n2024-03-13 12:0#,C,60#.5", "'sym' separates"),
        ("time,instrument_id,price", "2024-03-13 12:0#,5,60#\n2024-03-13 12:0#,7,60#.5", "separates"),
        ("time,area,price", "2024-03-13 12:0#,North,60#\n2024-03-13 12:0#,South,60#.5", "'area' separates"),
        ("time,zone,volume,price", "2024-03-13 12:0#,1,5,60#\n2024-03-13 12:0#,2,5,60#", "'zone' separates"),
        ("time,symbol,price", "2024-03-13 12:0#,A,60#\n2024-03-13 12:0#,C,3#", "the symbol is 'C'"),
        ("DATE,TIME_M,PRICE", "2024-03-13,12:0#:00.100200300,60#", "'TIME_M' seems"),
        ("date,seen,price", "2024-03-13,2024-03-13 12:0#,60#", "'seen' seems"),
        ("date,at,root,price", "20240313,12:0#,A,60#\n20240313,12:0#,C,3#", "'at' seems"),
    ],
)
def test_an_unread_column_that_matters_causes_an_error_with_working_options(read, names, rows, cause):
    with pytest.raises(PriceFileError, match=cause) as refusal:
        read(names, rows)
    columns = shlex.split(" ".join(re.findall("`(.*?)`", str(refusal.value))))[1::2]
    assert list(read(names, rows, columns).points()) == [(60 * step, 601 + step) for step in range(6)]


def test_unused_columns_are_listed_and_a_wide_spread_is_not_mistaken_for_two_markets(read):
    (note,) = read("time,side,cents,price", "2024-03-13 12:0#,buy,60,0.6\n2024-03-13 12:0#,sell,40,0.4").notes
    assert note.endswith("columns left out: 'side', 'cents'")


def test_an_error_does_not_suggest_a_column_mapping_that_would_also_fail(read):
    table = "date,hour,price", "2024-03-0#,1,50\n2024-03-0#,2,50"
    with pytest.raises(PriceFileError, match=r"'hour' seems[^`]*also failed: line 2[^`]*$"):
        read(*table)
    assert not read(*table, ["skip=hour"]).notes


@pytest.mark.parametrize("price", ["5012000000000", "5012.000000000", "5012"])
def test_the_prices_of_databento_are_scaled(read, price):
    assert read("ts_event,open,high,low,close", "17000000#0000000000" + f",{price}" * 4).first_price == 5012


@pytest.mark.parametrize(
    ("time", "price"), [("171740000#000000000", "530#250000000"), ("2024-06-03T07:00:0#.000000000Z", "530#.250000000")]
)
def test_databento_trades_are_read_as_prices_but_book_data_is_refused(read, time, price):
    names = "ts_recv,ts_event,rtype,publisher_id,instrument_id,action,side,depth,price,size"
    trades = f"{time},{time},0,1,5,T,A,0,{price},1"
    assert list(read(names, trades).points()) == [(step, 5301.25 + step) for step in range(6)]
    with pytest.raises(PriceFileError, match="not a file of prices"):
        read(names, trades.replace(",0,1,5,", ",10,1,5,"))


@pytest.mark.parametrize(("other", "price"), [("volume", "95000000"), ("rtype", "0.095")])
def test_a_price_below_a_billion_is_scaled_only_if_databento_columns_are_present(read, other, price):
    rows = "17000000#0000000000" + ",95000000" * 4 + ",32"
    assert float(read(f"ts_event,open,high,low,close,{other}", rows).first_price) == float(price)


@pytest.mark.parametrize(
    ("names", "rows"),
    [
        ("", "2024010# 00:00,136300,162500,135000,162500,900"),
        ("time,type,order_id,size,price,direction", "2024-03-13 12:0#,4,#,5,136300,1"),
    ],
)
def test_other_fixed_point_layouts_are_refused(read, names, rows):
    with pytest.raises(PriceFileError, match=r"units of 1/10,000.*if 136300 is the true price"):
        read(names, rows)


def two_blocks(folder, second):
    rows = [f"{1700000001 + step},{'btc,60000' if step < 6 else second}\n" for step in range(12)]
    (folder / "a.csv").write_text("".join(["time,what,price\n", *rows]))
    return read_recording(folder / "a.csv", folder / "spool")


@pytest.mark.parametrize("cut", [1, 5, 6, 7])
def test_a_file_with_two_concatenated_markets_is_refused_however_it_is_split_into_batches(tmp_path, monkeypatch, cut):
    batches = Table._batches

    def split(*arguments):
        for batch in batches(*arguments):
            places = list(range(len(batch.rows)))
            yield from map(batch.only, filter(None, (places[:cut], places[cut:])))

    monkeypatch.setattr(Table, "_batches", split)
    with pytest.raises(PriceFileError, match=r"line 8: column 'what' separates.*only=2:btc"):
        two_blocks(tmp_path, "eth,3000")


@pytest.mark.parametrize("second", ["late,45000", "btc,3000", ",3000"])
def test_a_price_gap_or_crash_is_not_mistaken_for_a_second_market(tmp_path, second):
    assert two_blocks(tmp_path, second).first_price == 60000


@pytest.mark.parametrize(("name", "cell"), [("ms_of_day", "3420#000"), ("Minute", "57#"), ("hour", "#")])
def test_a_column_with_a_numeric_time_of_day_is_refused(read, name, cell):
    with pytest.raises(PriceFileError, match=f"time of day.*--column skip={name}"):
        read(f"date,{name},price", f"2024-03-13,{cell},60#")


def test_the_json_of_databento_is_read(read):
    head = '{"ts_event":"171740000#000000000","rtype":0,"instrument_id":5}'
    trade = f'{{"ts_recv":"171740000#000000000","hd":{head},"action":"T","price":"530#250000000"}}'
    assert list(read("", trade).points()) == [(step, 5301.25 + step) for step in range(6)]


def test_a_zstandard_file_is_refused_with_advice_to_unpack_it(tmp_path):
    (tmp_path / "a.zst").write_bytes(b"\x28\xb5\x2f\xfd\x20\0\x01\0\0")
    with pytest.raises(PriceFileError, match="unpack it with `zstd -d"):
        read_recording(tmp_path / "a.zst", tmp_path / "spool")


@pytest.mark.parametrize("contracts", ["555777", "557755"])
def test_a_contract_roll_is_accepted_even_if_the_earlier_contract_returns(tmp_path, contracts):
    rows = [f"2024-03-0{day},{contract},60{contract}\n" for day, contract in enumerate(contracts, 1)]
    (tmp_path / "a.csv").write_text("".join(["time,instrument_id,price\n", *rows]))
    assert len(list(read_recording(tmp_path / "a.csv", tmp_path / "spool").points())) == 6


def test_trades_that_share_their_times_are_one_market(read):
    assert read("time,venue,size,price", "2024-03-13 12:0#,N,1,60#\n2024-03-13 12:0#,Q,2,60#.5").first_price == 601


def test_one_series_after_another_is_refused_with_the_option_that_chooses_one(tmp_path):
    rows = [f"{land},2024-03-0{day},{50 + day}" for land in ("Austria", "Belgium") for day in range(1, 8)]
    (tmp_path / "a.csv").write_text("\n".join(["Country,Date,Price", *rows]))
    with pytest.raises(PriceFileError, match='--column "only=1:Austria"'):
        read_recording(tmp_path / "a.csv", tmp_path / "spool")


@pytest.mark.parametrize("kind", [pa.duration("ns"), pa.time64("ns"), pa.timestamp("us"), pa.list_(pa.duration("ns"))])
def test_an_unused_column_that_python_cannot_hold_does_not_stop_a_parquet_file(tmp_path, kind):
    value = [1234] if pa.types.is_list(kind) else 2**62 if pa.types.is_timestamp(kind) else 1234
    table = pa.table({"time": [1767225600, 1767225660], "price": [5.0, 6.0], "other": pa.array([value] * 2, kind)})
    parquet.write_table(table, tmp_path / "a.parquet")
    assert read_recording(tmp_path / "a.parquet", tmp_path / "spool").first_price == 5


@pytest.mark.parametrize(("name", "price"), [("Price", "0.65"), ("Yield (%)", "65")])
def test_a_percent_cell_counts_as_it_shows_only_in_a_column_of_percents(tmp_path, name, price):
    rows = [["time", name], *([f"2024-03-0{day}", b'<c s="1"><v>0.65</v></c>'] for day in (1, 2))]
    (tmp_path / "a.xlsx").write_bytes(workbook({"A": rows}, number_format="0%"))
    assert str(read_recording(tmp_path / "a.xlsx", tmp_path / "spool", [f"price={name}"]).first_price) == price
