"""The history of an exchange: trades, fills, ended orders, transfers, payouts and candles, while there is room.

A node hands the events of its log to a process of its own (worker/), which keeps them in an SQLite database and
answers questions. The database is derived from the log. It always has what happened up to one log index, so nodes that
have come to the same index give the same answers.

    money/           what trades and transfers do to balances
    items.py         what is kept of an entry
    selection.py     finds these items among events
    extent.py        which log indexes a history covers
    joints.py        finds missing trades by their ids
    candle_rows.py   a candle as a row of the database
    checksums.py     checks the rows of the database
    candle_table.py  keeps the candles in step with the trades
    postings.py      in which blocks each account, symbol and order occurs
    sections.py      the index: a tree of these notes
    folding.py       turns the sums of the index into sums by asset
    remains.py       what outlives the limits: daily candles, and totals
    conversion.py    the files of earlier releases
    blocks.py        packs, finds and checks the blocks of items
    proofs.py        shows which log a file belongs to
    store.py         the database
    salvage.py       reads what is sound in a damaged file
    recovered.py     reads what is sound in the output of SQLite's .recover
    ledger.py        the changes of an account's balances, and the balance after each
    questions.py     what can be asked, and the answers
    search/          finds the answers
    worker/          the process
"""
