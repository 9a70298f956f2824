"""Strict parsing of requests, shared by HTTP and the stream."""
