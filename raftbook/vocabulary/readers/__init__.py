# Compiled with mypyc.
"""Reads commands and events where their bytes stand, for code that has no time to make objects of them.

cursor.py           the fields of an event or an order
main_fields.py      the fields that the history needs of every event
long_reports.py     shortens a report with very many events
encoded_orders.py   checks the bytes of a new order, a cancel or a replace
"""
