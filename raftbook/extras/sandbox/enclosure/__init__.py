"""`raftbook sandbox run`: runs a command in an isolated network, where Binance's host names lead to the sandbox.

this process ──▶ starts the sandbox and the relay, which stay in the machine's network
──▶ enters a network of its own, listens there, and hands the sockets to the relay
──▶ starts a second relay there, if ports are published
──▶ starts the command, which has this network too

namespace.py   enters the network, and hides what leads out of it
trust.py       a temporary CA, and the environment and the files through which programs trust it
trust_hook.py  makes certifi trust the CA in Python environments that trust.py did not find
relay.py       the process that passes connections from one network to the other
command.py     runs the command, and ends what it leaves behind
"""
