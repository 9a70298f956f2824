# Compiled with mypyc.
"""Corrections of trades and settlements, and dividends."""
