"""The documents that nodes return. The Python client and the OpenAPI document both use these types.

At run time they are plain dicts. Prices and quantities are decimal strings. Times are nanoseconds since the epoch.

    values.py       the types of single fields, with their JSON Schema
    records.py      orders, events and other types that are generated, and their parts
    markets.py      books, candles, tickers and timetables
    accounts.py     reports, fills and money of accounts, and their ranking
    settlements.py  questions, payouts and dry runs
    operations.py   the cluster, its FIX sessions and its alerts
"""

# ruff: noqa: F403
from raftbook.formats.json.documents.accounts import *
from raftbook.formats.json.documents.markets import *
from raftbook.formats.json.documents.operations import *
from raftbook.formats.json.documents.records import *
from raftbook.formats.json.documents.settlements import *
from raftbook.formats.json.documents.values import *
