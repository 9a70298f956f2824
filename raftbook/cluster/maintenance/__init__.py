"""What an operator does with a node: join, rebuild, recover and restore."""
