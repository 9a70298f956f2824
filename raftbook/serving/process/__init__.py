"""Assembles and runs a node or a shard gateway."""
