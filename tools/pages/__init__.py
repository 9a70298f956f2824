"""The linter and the type check of the pages: `make check-pages`."""
