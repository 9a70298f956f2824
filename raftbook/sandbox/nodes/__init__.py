"""A node of a sandbox: a real one, with a thin layer before its doors."""
