"""The maintenance operations on a node: join, rebuild, recover and restore."""
