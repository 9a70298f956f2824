"""Reads orders from the files that people have: spreadsheets, FIX logs, JSON and recorded order flow.

    reader = OrderFileReader()
    lines = [*reader.feed(data), *reader.finish()]

Each Line holds one command, as a JSON object with raftbook's field names, and the number of its line in the file. The
reader recognises the format by the content, never by the file's name:

| format | |
|---|---|
| packed and encoded | gzip; UTF-8 with or without a byte-order mark, UTF-16, Windows-1252 in tables |
| JSON | one object per line, an array, or objects over several lines |
| tables | column names, then one order or payment per row; with comma, semicolon, tab or `|`; Excel workbooks |
| FIX logs | messages D, F and G |
| recorded order flow | LOBSTER, Databento MBO, raftbook's own |

A number such as `1,500` keeps its comma if the file does not show what it means. `with_decided_numbers` then uses the
decimals of the instrument. Market data is refused.

Pure: bytes in, values out.
"""
