"""Sends each command so that it runs exactly once. SENDING.md explains how.

own_account.py          fills in the account where a call names none
outgoing.py             PURE: a command on its way, with its time limit and its stamp
sender.py               PURE: decides which commands are sent again, and to which node (SENDING.md)
batch_sender.py         PURE: a sender that plans HTTP requests
submitting.py           sends batches of commands over HTTP
pending.py              keeps the order between the calls of a client
strays.py               PURE: the orders of canceled calls, which `cancel_all` cancels too
pipelining.py           submits any number of commands in order, without waiting for each answer
session.py              order entry over a WebSocket
order_lines.py          sends commands over a WebSocket, for sessions and single orders
"""
