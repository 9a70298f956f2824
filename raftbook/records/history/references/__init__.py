"""The index of the payments of the last 30 days, by account and reference. The engine keeps only the newest ones.

The index is derived from the history, but has a file of its own, so retention does not shorten it.

    buckets.py  the file: a hash table on the disk
    index.py    fills it from the history, and says how far it can be trusted
"""
