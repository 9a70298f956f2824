"""An exchange inside the caller's thread, with a clock of its own: `raftbook.in_memory`.

    blocking client ──▶ link ──▶ the door /v1 ──▶ desk ──▶ service ──▶ engine, feed, history

Client, door and desk are those of a cluster. Only HTTP, retries and the replicated log are left out.

    exchange.py     `in_memory`, and the methods that it has besides those of the blocking client
    link.py         passes the client's requests and streams to the door, without sockets
    calls.py        calls the door's handlers without HTTP
    market.py       lets the traders of the sandbox act
    service.py      executes each command at once, in place of a node; its log makes copies
    history.py      the history without its process and its file
    loop.py         an event loop that runs only during a call, and never waits
"""
