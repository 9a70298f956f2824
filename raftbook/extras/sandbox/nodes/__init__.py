"""A sandbox's node: a real node with middleware for faults and play money in front of its APIs."""
