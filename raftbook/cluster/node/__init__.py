"""Runs a member as a node on one asyncio loop, with its disk, snapshots, history and metrics."""
