"""`raftbook top`: a cluster and its markets on one screen, second by second."""
