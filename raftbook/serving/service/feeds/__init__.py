"""Delivers the feeds' snapshots and updates to subscribed connections."""
