"""A node's data for readers: the feed has recent changes, and the history has the past."""
