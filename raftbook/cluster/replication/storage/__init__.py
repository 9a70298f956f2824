"""Stores the write-ahead log and the snapshots on disk."""
