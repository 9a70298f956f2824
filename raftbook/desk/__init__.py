"""The rules that hold at every door."""
