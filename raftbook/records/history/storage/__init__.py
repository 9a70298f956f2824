"""The parts of a `Store` (store.py), bottom first.

sqlite_file.py  the connection, and the space that the file takes
block_table.py  writes the blocks, and keeps their index and the candles in step
head.py         the log indexes that the file covers, and the transactions that change it
retention.py    removes the oldest items
upkeep.py       short steps that complete the index, and bring the file of an earlier release up to date
"""
