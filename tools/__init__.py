"""What developers run. It is no part of the package."""
