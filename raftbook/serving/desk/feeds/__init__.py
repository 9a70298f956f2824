"""Sends the feeds to connections."""
