"""The HTTP endpoints of a node. The endpoints of an instance and a shard gateway are in forwarding.py."""
