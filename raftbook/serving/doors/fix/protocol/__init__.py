"""FIX 4.4 without I/O: no clock, socket or desk.

tags.py         the names of tags
kinds.py        the names of message types
codec.py        bytes -> messages, and back
logon.py        what a Logon asks for
service.py      what a session needs from the rest: a service for its requests, and the numbers of its messages
session.py      the rules of a session
orders.py       requests about orders -> commands or refusals
notes.py        refusals -> the text that the log keeps of them
executions.py   the bytes of an order's report -> its ExecutionReport
reports.py      all reports of an outbox -> messages
status.py       questions about orders -> their answers
steps.py        the commands that a connection puts into the log
numbers.py      the outgoing numbers of a session in the log
logged.py       a trading or drop copy session
market.py       books, trades and instruments -> market data
"""
