"""The benchmarks of `raftbook bench`.

| module | holds |
|---|---|
| kit/ | what a benchmark is given, sends and returns; nodes and other processes; the load generator; PySyncObj |
| cluster | orders through three nodes, etcd and the original PySyncObj |
| engine, attacks, large_books | the matching engine alone |
| recovery, feed, shards, neighbours | failures and restarts, subscribers, several clusters, large requests |
| binance, fix, client | the API for Binance's clients, FIX, the Python client |
| history, following | the history of a node, and its copy in a database |
| age | a venue after years |
"""
