"""Endpoints whose answers a node signs."""
