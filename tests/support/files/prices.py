"""The same prices in each form of file."""

import gzip
import json
from datetime import UTC, datetime

import pyarrow as pa
from pyarrow import feather, parquet

from tests.extras.files.orders.made_workbooks import workbook, zipped

START = 1621382400
CANDLES = [(START, 10.5, 12.25, 10.0, 11.0), (START + 60, 11.0, 11.5, 9.0, 9.5), (START + 240, 9.5, 9.5, 9.5, 9.5)]
TRADES = [(START + n / 8, price) for n, price in enumerate([10.5, 11.0, 12.25, 11.0, 9.0, 10.0, 10.1, 10.2, 10.3])]
NAMES = ["date", "open", "high", "low", "close"]


def text(form, rows, head=""):
    """`form` has a row's times as s, ms, us and at, and its prices as p."""
    return head + "".join(
        form.format(s=s, ms=int(s * 1e3), us=int(s * 1e6), at=datetime.fromtimestamp(s, UTC), p=",".join(map(str, p)))
        + "\n"
        for s, *p in rows
    )


def arrow(write):
    rows = [dict(zip(NAMES, (datetime.fromtimestamp(s, UTC), *prices), strict=True)) for s, *prices in CANDLES]
    sink = pa.BufferOutputStream()
    write(pa.Table.from_pylist(rows), sink)
    return sink.getvalue().to_pybytes()


KLINES = text("{ms},{p},3.5,1621382459999,40.1,7,1.5,16.2,0", CANDLES)
HEAD = "date,open,high,low,close\n"
TABLE = text("{at},{p}", CANDLES, HEAD)
JSON = json.dumps([[s * 1000, *prices, 1.0] for s, *prices in CANDLES])
CANDLE_FILES = {
    "Binance": KLINES,
    "Binance in a zip": zipped({"a.csv": KLINES, "__MACOSX/._a.csv": "x"}),
    "Binance with names": text("{us},{p},1,2", CANDLES, "open_time,open,high,low,close,volume,close_time\n"),
    "two units": text("{ms},{p}", CANDLES[:1]) + text("{us},{p}", CANDLES[1:]),
    "Kraken": text("{s},{p},1.5,7", CANDLES),
    "freqtrade": JSON,
    "freqtrade in gzip": gzip.compress(JSON.encode()),
    "Feather": arrow(feather.write_feather),
    "Parquet": arrow(parquet.write_table),
    "objects": json.dumps([dict(zip("tohlc", row, strict=True)) for row in CANDLES], indent=1),
    "newest first": text("{at},{p}", CANDLES[::-1], HEAD),
    "titles and gaps": "Prices, by minute\n\n" + TABLE + ",,,,\n\n",
    "joined files": text("{at},{p}", CANDLES[:1], HEAD) + text("{at},{p}", CANDLES[1:], HEAD),
    "decimal commas": TABLE.replace(",", ";").replace(".", ",").replace("\n", "\r\n").encode("utf-16"),
    "American dates": text('"{at:%m/%d/%y %I:%M %p}",{p}', CANDLES, HEAD),
    "British dates": text("{at:%d/%m/%Y %H:%M},{p}", CANDLES, HEAD),
    "names of months": text('"{at:%b %d, %Y %H:%M}",{p}', CANDLES, HEAD),
    "date and time apart": text("{at:%Y%m%d,%H%M%S},{p}", CANDLES, "<DATE>,<TIME>,<OPEN>,<HIGH>,<LOW>,<CLOSE>\n"),
    "pandas": TABLE.removeprefix("date"),
    "numpy": text("{ms:.18e},{p}", CANDLES),
    "yfinance": text("{at},{p}", CANDLES, "Price,Open,High,Low,Close\nTicker,A,A,A,A\nDate,,,,\n"),
    "a workbook": workbook({"Notes": [["by minute"]], "A": [NAMES, *map(list, CANDLES)]}),
}
TRADE_FILES = {
    "Binance": text("1621382400,{p},2.0,21.0,{us},True,True", TRADES),
    "Binance with names": text("7,{p},2,21,{ms},true", TRADES, "id,price,qty,quote_qty,time,is_buyer_maker\n"),
    "aggTrades": text("7,{p},2.0,8,9,{ms},FALSE,TRUE", TRADES),
    "Kraken": text("{s},{p},1.5", TRADES),
    "Tardis": text("x,1,{us},sell,{p}", TRADES, "exchange,timestamp,local_timestamp,side,price\n"),
    "freqtrade": json.dumps([[int(s * 1000), "1", None, "sell", price, 2.0, 21.0] for s, price in TRADES]),
    "JSON lines": text('{{"info": {{"a": [1]}}, "timestamp": {ms}, "price": "{p}"}}', TRADES),
    "newest first": text("{at},{p}", TRADES[::-1], "Time (UTC),Price (USD)\n"),
}
