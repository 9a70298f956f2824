"""The benchmarks of `raftbook bench`.

| module | holds |
|---|---|
| kit/ | shared parts: options and results, test orders, processes, the load generator, a PySyncObj node |
| cluster | orders through three nodes, etcd and the original PySyncObj |
| engine, attacks, large_books | the matching engine alone |
| recovery, feed, shards, neighbours | failures and restarts, subscribers, several clusters, large requests |
| binance, fix, client | the API for Binance's clients, FIX, the Python client |
| history, following | a node's history database, and copying it into an external database |
| age | a venue after years |
"""
