"""Reads recorded prices from the files that people download: candles and trades.

    recording = read_recording(Path("BTCUSDT-1m-2021-05-19.zip"), spool)
    for seconds, price in recording.points(): ...

The format is recognised by the content, never by the file's name:

| format | |
|---|---|
| Binance | klines, trades and aggTrades, with or without column names |
| freqtrade | candles and trades, as JSON, Feather or Parquet |
| Tardis, Kraken | trades, and Kraken's OHLCVT |
| Yahoo, Investing.com, MetaTrader, HistData, CryptoDataDownload, Kaggle | candles |
| any table | a time and open, high, low, close; or a time and a price |

A file may be packed with zip or gzip, or saved by a spreadsheet. It is read as a stream, except for a workbook.
Irregular rows are skipped or repaired, and `Recording.notes` counts them.
"""
