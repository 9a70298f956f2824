"""A simulated market for testing trading programs: real nodes, traders, past prices, play money and injected faults.

A sandbox runs real nodes, with middleware in front of their APIs, which are unaware of it. The middleware makes
requests fail on demand, and gives new accounts play money. One more process, the director, owns the prices and the
faults, and can kill a node.

The traders are pure: they read a view of the market and return ordinary orders. So any node can act for them, and so
can an exchange in memory, or a client of any cluster.

Past trades are generated before the nodes start: the last day through the engine, and older ones only as candles. The
result is a snapshot and a history database per node. A reset opens a fresh copy of both in the same process.

    options.py        what a user can ask for
    market/           what is traded, the prices, the traders and the past
    faults.py         which request goes wrong
    weights.py        what each request weighs at Binance
    hosts.py          Binance's host names
    plan.py           reads and checks the options
    beginning.py      the folders from which the nodes start, also after a reset
    link.py           the calls between the director and a node
    nodes/            the process of a node, and the middleware in front of its APIs
    cluster.py        these processes, as the director sees them
    director.py       drives the market, and carries out requests to /sandbox
    guests.py         runs the simulated traders as clients of any cluster
    handle.py         `Sandbox`: starts and steers one from Python
    __main__.py       the process that `Sandbox` starts
    pytest_plugin.py  the fixture
    enclosure/        `raftbook sandbox run`: a command in a network that has only the sandbox
    memory/           `raftbook.in_memory`: client, API and engine in the caller's thread, without network and log
"""
