"""FIX session logic. Pure: no clock, socket or direct access to the node. Message formats are in extras/fix/codec/.

logon.py        parses a Logon
service.py      the interfaces that a session depends on
session.py      the session layer: sequence numbers, resends and heartbeats
requests.py     order requests -> commands for the Raft log, or refusals
notes.py        refusals -> the text that stores them in the Raft log
executions.py   the bytes of an order's report -> its ExecutionReport
reports.py      the reports that the engine stores for a session -> messages
status.py       order status requests -> their answers
steps.py        the queue of commands that a connection submits to the Raft log
numbers.py      assigns the outgoing MsgSeqNums of a replicated session
logged.py       a trading or drop copy session, replicated through the Raft log
market.py       books, trades and instruments -> market data
"""
