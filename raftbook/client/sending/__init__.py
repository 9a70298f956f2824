"""Sends each command so that it runs exactly once. SENDING.md explains how.

own_account.py          fills in the account where a call names none
repeats.py              PURE: what is safe for commands without a stamp
numbering.py            PURE: the source of stamps
outgoing.py             PURE: a command on its way, with its time limit and its state
rules.py                PURE: the table from each kind of answer to the next step
sender.py               PURE: the queue, which stamps the commands and takes those steps
planner.py              PURE: plans the requests of a call or a pipeline
call.py                 PURE: the commands of one call; a lone one mostly needs no planner
order_connection.py     one WebSocket for commands: its writes, its timer, and the node's silence
call_connection.py      the order connection that plain calls share
submitting.py           runs a call, over that connection or over HTTP
pending.py              keeps the order between the calls of a client
orphans.py              PURE: the orders of canceled calls, which `cancel_all` cancels too
pipelining.py           submits any number of commands in order, without waiting for each answer
guard.py                a session's `cancel_on_disconnect`
driver.py               runs a sender over order connections: reconnects, fails over, and ends each wait
session.py              what a user calls for order entry over a WebSocket
"""
