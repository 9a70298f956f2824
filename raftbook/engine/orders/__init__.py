# Compiled with mypyc.
"""The commands for orders, order lists and replaces."""
