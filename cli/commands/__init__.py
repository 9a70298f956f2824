"""The commands. They import OPTIONAL code only when they run, so `raftbook --help` works without it."""
