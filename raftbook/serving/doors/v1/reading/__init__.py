"""Strict reading of what a request says. HTTP and the stream share it."""
