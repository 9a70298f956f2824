"""The shard gateway: it puts several clusters behind one address, and routes commands by their instrument.

A shard is an ordinary cluster with its own configuration, processes and log. The gateway is a client of each shard.
It keeps no lasting state, so several gateways may run side by side, and a crash loses nothing. Each shard's guarantees
hold through the gateway. Between shards there is no order and no atomicity.

    shard_map       PURE: maps symbols to shards, splits commands by shard, and merges the reports
    map_file        the TOML file that lists the shards
    shards          sends commands to the shards, and joins their reports
    service         forwards the commands and subscriptions of each connection
    endpoints, api  the gateway's /v1
    gateway         its process
"""
