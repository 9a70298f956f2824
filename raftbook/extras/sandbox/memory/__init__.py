"""An exchange inside the caller's thread, with a clock of its own: `raftbook.in_memory`.

    blocking client ──▶ link ──▶ /v1 API ──▶ exchange service ──▶ service.py ──▶ engine, feed, history database

The client, the API and the exchange service are a real cluster's. HTTP, retries and Raft are left out.

    exchange.py     `in_memory`, and the methods that it has besides those of the blocking client
    link.py         passes the client's requests and streams to the API, without sockets
    calls.py        calls the API's handlers without HTTP
    market.py       lets the traders of the sandbox act
    service.py      executes each command at once, in place of a node; copies are made by replaying its log
    history.py      the history database, without a separate process or a file
    loop.py         an event loop that runs only during a call, and never waits
"""
