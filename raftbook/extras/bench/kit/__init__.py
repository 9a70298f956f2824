"""Shared parts of the benchmarks: the load generator, processes, and the figures of a result."""
