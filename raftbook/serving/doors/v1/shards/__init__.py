"""The endpoints of a shard gateway."""
