"""FIX 4.4 without I/O: no clock, socket or desk.

tags.py         the names of tags
kinds.py        the names of message types
codec.py        bytes -> messages, and back
logon.py        what a Logon asks for
service.py      what a session needs from the rest: a service for its requests, and the numbers of its messages
session.py      the rules of a session
orders.py       requests about orders -> commands or refusals
reports.py      events and refusals -> reports
market.py       books, trades and instruments -> market data
"""
