# Compiled with mypyc.
"""How an order is checked, matched and paid for."""
