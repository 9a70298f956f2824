"""The nodes, and how they agree on one log. README.md explains the design."""
