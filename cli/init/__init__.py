"""`raftbook init`: a secured venue in a folder."""
