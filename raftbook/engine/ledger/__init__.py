# Compiled with mypyc.
"""The rules of assets, payments and holds."""
