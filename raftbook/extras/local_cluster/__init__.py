"""Tests with real processes: a local cluster, traders that use its APIs, and a check of its logs."""
