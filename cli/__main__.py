"""`python -m cli`: the same as the console script `raftbook`."""

from cli.main import app

app(prog_name="raftbook")
