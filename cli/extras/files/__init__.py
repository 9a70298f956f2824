"""Orders from files: reading them, sending them, and trying them out."""
