"""Trials with real processes: a local cluster, traders at its doors, and a check of its logs."""
