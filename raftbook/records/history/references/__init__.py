"""The index of the payments of the last 30 days, by account and reference. The engine keeps only the newest ones.

The index is filled from the history. Retention can make it the only record, so it is the venue's data, and no cache.

1. A reference is in the engine's table while it is new, in the history until retention removes it, and in the index.
2. Before retention removes a payment, the index has read it.
3. "Not found" is true for the log indexes that the index covers. Only entries that it has never read make a *hole*.
4. "Found" is true, since an index counts only for a log that holds all its entries.
5. Each read is checked against a checksum that is kept apart, so an older copy of a page is damage too.
6. A damaged index is set aside until a complete one has replaced it.
7. A node fills a hole from its history, from a peer's index, or from a backup's. Two indexes merge.
8. A node that cannot search its own index asks its peers. If none can answer, it takes no payment.
9. A waiver names the holes that all members had at that time. It covers no later loss.
10. The index forgets by the days on which the log has run, so a clock that jumps purges nothing.

    coverage.py  which log indexes an index covers, and which holes are waived
    entries.py   the stored layout of an entry and of a bucket
    payments.py  turns the payments among the history's items into entries
    buckets.py   the file: a hash table on the disk
    note.py      what the file says about itself
    transfer.py  copies an index, a page at a time
    index.py     fills the file, answers searches, and merges it with another index
"""
