"""Serves the exchange to its clients. README.md explains the design."""
