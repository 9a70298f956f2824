"""The external formats of commands, events and prices: all formats except the bytes of the log."""
