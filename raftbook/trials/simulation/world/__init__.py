"""A cluster in virtual time: its nodes, disks and network, and what must hold in it."""
