"""Clusters under faults: simulated ones, and real processes."""
