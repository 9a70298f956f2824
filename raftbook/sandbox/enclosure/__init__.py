"""`raftbook sandbox run`: a command in a network that has nothing but the sandbox, under Binance's host names.

this process ──▶ starts the sandbox and the relay, which stay in the machine's network
──▶ enters a network of its own, listens there, and hands the sockets to the relay
──▶ starts a second relay there, if ports are published
──▶ starts the command, which has this network too

namespace.py   enters the network, and hides what leads out of it
trust.py       a temporary CA, and the environment and the files through which programs trust it
trust_hook.py  makes a certifi trust it whose file was not found
relay.py       the process that passes connections from one network to the other
command.py     runs the command, and ends what it leaves behind
"""
