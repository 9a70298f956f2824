"""FIX 4.4 as a format. The door and the reader of FIX logs both use it.

tags.py     the names of tags
kinds.py    the names of message types
codec.py    bytes -> messages, and back
orders.py   requests about orders -> commands
fields.py   what becomes of each field of a request about orders
echoes.py   what answers repeat of a request, and an order does not have
"""
