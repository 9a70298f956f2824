"""A cluster in virtual time: its nodes, disks, network and invariants."""
