"""Lets callers without `await` use the asynchronous classes. sync_client.py builds SyncClient from these parts.

greenlets.py    lets gevent's greenlets wait for the client's thread
runner.py       runs coroutines on an event loop in a thread
wrapping.py     makes blocking methods from asynchronous ones, with the same arguments
streams.py      SyncFeed, SyncBook and SyncSession
"""
