# Compiled with mypyc.
"""The exchange's data structures: books, orders and accounts, and the current command with its events."""
