"""The formats in which commands, events and prices come and go, besides the bytes of the log."""
