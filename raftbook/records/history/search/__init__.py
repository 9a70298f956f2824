"""Runs the queries defined in lookups.py.

The index (sections.py) names the blocks that have matches, so a search reads hardly any others. It yields now and then,
so that other searches can run.

    scan.py       which history blocks a search reads
    filters.py    which of their items match a query
    orders.py     the events of given orders
    acts.py       what a key did, and which keys sent an order or a payment
    pages.py      pages of items and of ledger lines
    candles.py    aggregates, candles and the figures of tickers
    balances.py   the balances just before a time
    totals.py     the total fees and net transfers
    room.py       how full the history is, and how fast it grows
    copies.py     items and checksums for other nodes
    stretches.py  all rows of a range of the log, for copies in a database
    answering.py  dispatches each query to its search function
"""
