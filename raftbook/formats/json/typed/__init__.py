"""Numbers, times and words as people type them."""
