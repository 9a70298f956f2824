"""FIX 4.4 as a format.

fields.py   what becomes of each field of a request about orders
echoes.py   what answers repeat of a request, and an order does not have
"""
