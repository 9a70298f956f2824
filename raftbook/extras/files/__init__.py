"""Reads orders and prices from the files that people have."""
