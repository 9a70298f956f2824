"""The client without `await`, for scripts and notebooks.

    import raftbook

    with raftbook.connect("http://127.0.0.1:8101") as client:
        report = client.buy("ACME", 5, price="100.25", account="alice")
        for message in client.feed("trades", "ACME"):
            ...

Every call runs on RaftbookClient, on an event loop in a thread of its own, and waits for the result. Several threads
may use one client, and a forked process gets its own thread.

greenlets.py    lets gevent's greenlets wait for the client's thread
runner.py       runs coroutines on an event loop in a thread
wrapping.py     makes blocking methods from those of the asynchronous classes, with the same arguments
streams.py      SyncFeed, SyncBook and SyncSession
client.py       SyncClient and `connect`
"""
