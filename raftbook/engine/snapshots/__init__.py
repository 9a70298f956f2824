# Compiled with mypyc.
"""Snapshots of the whole state, and the invariants that a restored state must meet."""
