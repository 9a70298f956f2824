"""Market data is refused as what it is, without advice that would turn it into orders."""

import gzip

import pytest

from raftbook.errors import InvalidCommandError
from tests.extras.files.orders.made_workbooks import workbook, zipped
from tests.support.files.orders import TABLE, read

CANDLES = "1700000000000,10.5,12.0,10.0,11.0,3.5,1700000059999,40.1,7,1.5,16.2,0\n"
FILES = {
    "candles without names": (CANDLES * 60, "holds candles"),
    "candles of six columns": ("1700000000,10,12,9,11,1\n", "holds candles"),
    "candles below a title": ("BTC\nDate,Open,High,Low,Close\n2026-01-05,10,12,9,11\n", "holds candles"),
    "candles with symbols": ("symbol,open,high,low,close,amount\nA,10,12,9,11,5\n", "holds candles"),
    "candles in JSON": ('[\n [\n  1700000000000,\n  "10", "12", "9", "11", "1"\n ]\n]', "holds candles"),
    "candles in a zip": (zipped({"BTC-1m.csv": CANDLES}), "holds candles"),
    "candles in a workbook": (workbook({"A": [["Open", "High", "Low", "Close"], [2, 3, 1, 2]]}), "holds candles"),
    "trades without names": ("1700000000,90.5,1.25\n", "holds a list of trades"),
    "trades with sides": ("symbol,timestamp,id,side,price,amount\nA,1,x,sell,8.5,2\n", "trades or of past orders"),
    "trades as arrays": (gzip.compress(b'[[1700000000000,"1",null,"sell",0.5,23.0]]'), "holds a list of trades"),
    "trades as objects": ('[{"id":1,"price":"4","qty":"1","isBuyerMaker":true}]', "holds a list of trades"),
    "trades as lines": ('{"trade_id":1,"symbol":"A","side":"buy","price":"4"}\n', "holds a list of trades"),
    "prices": ("Time (UTC),Price\n2026-01-05,10\n", "holds prices"),
    "prices with symbols": ("date,symbol,price\n2026-01-05,A,10\n", "holds prices"),
    "prices without names": ("1700000000,90.5\n", "holds prices"),
    "prices by date": ("2026-01-05 10:00,90.5\n", "holds prices"),
    "a record": ("timestamp,side,price,amount\n1700000000,buy,5,1\n", "a record of trades"),
    "prices as lines": ('{"time":1700000000,"price":4}\n', "holds prices"),
    "quotes": ("symbol,size,bid_price,ask_price\nA,1,2,3\n", "holds quotes"),
    "levels of a book": ("995100,5,995000,7,995200,1,994900,2\n", "holds market data"),
    "an exchange": ('{\n"serverTime": 1,\n"symbols": [{}]\n}', "holds the description of an exchange"),
    "feather": (b"ARROW1\0\0\xff\xff\n", "is a Feather file"),
    "parquet": (b"PAR1\x15\x04", "is a Parquet file"),
}


@pytest.mark.parametrize("name", FILES)
@pytest.mark.parametrize("is_live", [False, True])
def test_market_data_is_refused_with_an_error_that_names_its_kind(name, is_live):
    data, words = FILES[name]
    with pytest.raises(InvalidCommandError, match=words) as refusal:
        read(data, is_live=is_live, symbol="ACME")
    assert not any(advice in str(refusal.value) for advice in ("delete", "column names", "save", "unpack"))
    has_prices = name not in ("quotes", "levels of a book", "an exchange")
    assert ("`raftbook sandbox --prices FILE`" in str(refusal.value)) == has_prices


def test_a_zip_archive_is_refused_with_advice_to_unpack_it():
    with pytest.raises(
        InvalidCommandError, match="a zip archive, not a workbook; if it holds a file of orders, unpack"
    ):
        read(zipped({"orders.csv": TABLE}))
