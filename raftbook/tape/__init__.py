"""The tape: the public part of the log, which anybody can check. Pure: no clock, I/O or randomness.

The engine writes the tape of each entry. Rules 55 to 57 of engine/SEMANTICS.md have its bytes.

    records.py   the records of the tape, and the snapshot of the books from which a reader starts
    blocks.py    the hashes over the tape, and their tree
    mirror.py    checks the tape by replaying it with the real engine
"""
