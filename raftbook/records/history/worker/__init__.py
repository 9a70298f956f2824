"""The child process that stores a node's history, and answers its queries.

confirmation.py  how much of a file belongs to this node's log
joint_scan.py    looks for trades that are missing outside the recorded gaps
gap_fill.py       fills a gap, in a copy of the file
quarantine.py         keeps damaged data until it is restored
adopted.py       fills a gap from a backup that the operator supplies
searches.py      answers queries, a step at a time
limits.py        keeps the files within their limits
spool.py         an on-disk queue of messages
messages.py      the messages between the node and this process
process.py       the process

Only the operator's limits delete past trades. The table lists all code that deletes or replaces history data:

| place | why nothing else is lost |
|---|---|
| `Limits.enforce`, and a copy that exceeds `max_bytes` | they apply the operator's limits, and report each removal |
| `_reconcile` removes what is not shown to match the Raft log | that part is set aside, until it is shown to match |
| `_lose_block`, `_rebuilding` | the damaged bytes are set aside, until their entries are restored |
| `_replace_file` | the copy has all items of the file, and is on the disk |
| `Store.inherit` | the file has no items |
| the spool, the node's unsent messages | the log keeps these entries until the history has them on the disk |
| SQLite drops the end of a write-ahead file | the log has these entries, or `keep_write_ahead` sets the file aside |
| the node compacts its log (`_may_compact`) | its history or a peer's has the entries, or `prefer_trading` is set |
"""
