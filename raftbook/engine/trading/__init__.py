# Compiled with mypyc.
"""The validation, matching and settlement of orders."""
