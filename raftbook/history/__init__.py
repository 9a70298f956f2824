"""The history of an exchange: trades, fills, ended orders, transfers and candles, for as long as there is room.

A node hands the events of its log to a process of its own (process.py), which keeps them in an SQLite database and
answers questions. The database is derived from the log. It always has what happened up to one log index, so nodes that
have come to the same index give the same answers.

    items.py      what is kept of an entry
    selection.py  finds these items among events
    store.py      the database
    questions.py  what can be asked, and how it is found
    messages.py   what a node and its process say to each other
    process.py    the process
"""
