"""`python -m raftbook`: the same as the command `raftbook`."""

import os
import sys

# `python -m` looks in the working folder first, where a user may have a `cli.py` or a `signal.py`. Import nothing
# before that folder is gone. Python has loaded `os` already, but not `pathlib`.
if not sys.flags.safe_path and sys.path[0] != os.path.dirname(os.path.dirname(__file__)):  # noqa: PTH120
    del sys.path[0]

from cli.main import app

app(prog_name="raftbook")
