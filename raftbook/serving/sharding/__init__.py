"""Several Raft groups behind one address: a gateway that knows which shard an instrument belongs to, and nothing else.

A shard is an ordinary raftbook cluster with its own configuration, processes and log. The gateway is one more client
of each: it holds no state that matters, so any number of them may run side by side, and one that dies takes nothing
with it. What it promises is what each shard promises; between shards there is no order and no atomicity.

    shard_map       PURE: which shard has which symbol; commands split by shard, and reports put back in their places
    map_file        the TOML file that says which shards there are
    shards          the clients of all shards: commands on their way there, and reports back
    endpoints       HTTP: the endpoints of a node, as far as they mean something across shards
    stream          the WebSocket /v1/stream
    gateway         the application, whose map may change while it runs, and its process
"""
