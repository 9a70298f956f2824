"""The endpoints of a node."""
