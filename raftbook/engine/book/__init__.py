# Compiled with mypyc.
"""Orders, books and accounts: the data structures below the state."""
