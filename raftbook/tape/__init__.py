"""The tape: the public part of the log, which anybody can check. Pure: no clock, I/O or randomness.

The engine writes the tape of each entry. Rules 55 to 57 of engine/SEMANTICS.md have its bytes.

    records.py   what the tape says, and the books with which a reader begins
    blocks.py    the hashes over the tape, and their tree
    mirror.py    books that follow the tape with the real engine, and so check it
"""
