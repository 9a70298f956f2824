"""A FIX 4.4 acceptor, on a node's `fix_address`.

acceptor.py     listens while the node is ready, and decides about each Logon
connection.py   runs a FIX session on a socket
market_data.py  connects a market data session to the node's subscriptions
trading.py      connects a trading or drop copy session to the node's commands and events
protocol/       the protocol logic, without I/O
codec/          FIX messages, and the commands that they mean
"""
