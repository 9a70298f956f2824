"""A FIX 4.4 acceptor, on a node's `fix_address`.

door.py         listens while the node is ready, and decides about each Logon
connection.py   runs a session on a socket
market_data.py  serves a market data session through the desk
trading.py      serves a trading or drop copy session through the desk
protocol/       all that needs no I/O
"""
