"""Parses and writes FIX 4.4 messages, for both the FIX acceptor and the reader of FIX log files.

tags.py     the names of tags
kinds.py    the names of message types
codec.py    bytes -> messages, and back
orders.py   requests about orders -> commands
fields.py   which fields of an order request are used, ignored or refused
echoes.py   stores request fields that reports echo, but that orders have no field for
"""
