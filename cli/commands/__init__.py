"""The commands. Those in this folder need no cluster."""
