# Compiled with mypyc.
"""Reads encoded commands and events in place, for code that cannot afford to build objects.

cursor.py           the fields of an event or an order
main_fields.py      the fields that the history needs of every event
long_reports.py     shortens a report with very many events
encoded_orders.py   checks the bytes of a new order, a cancel or a replace
"""
