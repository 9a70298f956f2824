"""The endpoints of a node. forwarding.py has those that an instance and a shard gateway share."""
