"""Finds the answers to the questions in questions.py.

The index (sections.py) names the blocks that have answers, so a search reads hardly any others. It yields now and then,
so that other searches have their turn.

    scan.py       which history blocks a search reads
    filters.py    which of their items a question wants
    orders.py     the past of given orders
    pages.py      pages of items and of ledger lines
    candles.py    aggregates, candles and the figures of tickers
    copies.py     items and checksums for other nodes
    stretches.py  all rows of a stretch of the log, for copies in a database
    answering.py  gives each question to its search
"""
