"""FIX sessions. Pure: no clock, socket or desk. formats/fix/ has the messages and their meaning.

logon.py        what a Logon asks for
service.py      what a session needs from the rest: a service for its requests, and the numbers of its messages
session.py      the rules of a session
requests.py     requests about orders -> steps of the session, or refusals
notes.py        refusals -> the text that the log keeps of them
executions.py   the bytes of an order's report -> its ExecutionReport
reports.py      all reports of an outbox -> messages
status.py       questions about orders -> their answers
steps.py        the commands that a connection puts into the log
numbers.py      the outgoing numbers of a session in the log
logged.py       a trading or drop copy session
market.py       books, trades and instruments -> market data
"""
