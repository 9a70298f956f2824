"""What commands print: tables, lines, CSV, and errors with their exit codes."""
