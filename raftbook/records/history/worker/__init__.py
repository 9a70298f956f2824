"""The child process that stores a node's history, and answers its queries.

process.py             chooses the next slice of work, and hands each message to one of the jobs below
history_file.py        the open file, and what is not yet known about it: the one state that the jobs share
reports.py             sends the messages to the node (messages.py)
limits.py              keeps the files within their limits

entries.py             stores the node's entries, spools those that must wait (spool.py), and fetches missed ones
confirmation.py        sets aside what does not belong to this node's log (unconfirmed_tail.py finds where that begins)
checkpoints.py         makes the file durable for the node's snapshots
repair.py              repairs damage, and keeps damaged data until it is restored (quarantine.py)
gaps.py                fills gaps in a copy of the file (gap_fill.py), from peers or a backup (adopted.py)
maintenance.py         completes the index, scans for missing trades, and converts the file of an earlier release
searches.py            answers queries, a step at a time
reference_searches.py  keeps the index of references, and answers its queries

Only the operator's limits delete past trades. The table lists all code that deletes or replaces history data:

| place | why nothing else is lost |
|---|---|
| `Limits.enforce`, and a copy that exceeds `max_bytes` | they apply the operator's limits, and report each removal |
| `Confirmer` removes what is not shown to match the log | that part is set aside, until it is shown to match |
| `Repair` | the damaged bytes are set aside, until their entries are restored |
| `HistoryFile.replace_by_copy` | the copy has all items of the file, and is on the disk |
| `Store.inherit` | the file has no items |
| the spool, the node's unsent messages | the log keeps these entries until the history has them on the disk |
| SQLite drops the end of a write-ahead file | the log has these entries, or `keep_write_ahead` sets the file aside |
| the node compacts its log (`HistoryGuard`) | its history or a peer's has the entries, or `prefer_trading` is set |
"""
