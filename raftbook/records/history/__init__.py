"""The history of an exchange: trades, fills, ended orders, transfers, payouts and candles, within a size limit.

A node sends applied events to a child process (worker/), which stores them in SQLite and answers queries. The database
is derived from the log and always ends at one log index, so nodes at the same index give the same answers.

An *item* is one stored record, usually an event. A *block* is a compressed run of items; *fresh* items are not in a
block yet. A *gap* is a range of log entries that the history lacks. *Retention* removes the oldest items.

    money/              what trades do to balances, and the sums of all changes
    items.py            the records stored for a log entry
    selection.py        finds these items among events
    extent.py           which log indexes a history covers
    boundaries.py       finds missing trades by their ids
    candle_rows.py      a candle as a row of the database
    busts.py            finds the busted trades
    checksums.py        checks the rows of the database
    candle_table.py     keeps the candles in step with the trades
    postings.py         in which blocks each account, symbol and order occurs
    sections.py         the index: a tree of these postings
    folding.py          turns the sums of the index into sums by asset
    retained_totals.py  the daily candles and totals that outlive retention
    conversion.py       rewrites the large blocks of earlier releases (the *old layout*) as small, indexed blocks
    blocks.py           packs, finds and checks the blocks of items
    ledger_lines.py     the balance changes among items, and their JSON
    proofs.py           shows which log a file belongs to
    sqlite_file.py      the connection, and the space that the file takes
    block_table.py      writes the blocks, and keeps their index and the candles in step
    head.py             what the file covers, and the transactions that change it
    retention.py        removes the oldest items
    upkeep.py           completes the index, and brings the file of an earlier release up to date
    store.py            the database, made of the five files above
    salvage.py          reads the intact parts of a damaged file
    recovered.py        reads the intact parts of the output of SQLite's .recover
    past_amounts.py     what accounts had at the end of a block
    ledger.py           the changes of an account's balances, and the balance after each
    lookups.py          the query and result types
    search/             runs the queries
    references/         the index of the last 30 days' payments, by their references
    worker/             the process
"""
