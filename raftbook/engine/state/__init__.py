# Compiled with mypyc.
"""The replicated state above the books: its tables, and the current command with its events."""
