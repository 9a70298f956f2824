"""What a node keeps for its readers: recent changes in the feed, and the past in the history."""
