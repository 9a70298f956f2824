"""Defines, reads and validates the TOML files that configure a cluster."""
