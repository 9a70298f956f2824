"""Puts a node or a shard gateway together, and runs it."""
