"""The command `raftbook`, and `python -m raftbook`."""

import os
import sys

# `python -m` looks in the working folder first, where a user may have a `cli.py` or a `signal.py`. Import nothing
# before that folder is gone. Python has loaded `os` already, but not `pathlib`.
_OWN = os.path.dirname(os.path.dirname(__file__))  # noqa: PTH120
if __name__ == "__main__" and not sys.flags.safe_path and sys.path[0] != _OWN:
    del sys.path[0]

# With `PYTHONPATH=src`, a user's `cli` would come before that of raftbook.
for _place, _folder in enumerate(sys.path):
    if _folder == _OWN:
        break
    if any(os.path.exists(f"{_folder or '.'}/{name}") for name in ("cli.py", "cli/__init__.py")):  # noqa: PTH110
        sys.path.insert(_place, _OWN)
        break

# In a container, raftbook is process 1. Linux drops a signal that process 1 does not handle, so imitate the default
# action. Commands that stop gracefully replace this handler.
if os.getpid() == 1:
    import signal

    signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))

from cli.main import app  # noqa: E402

if __name__ == "__main__":
    app(prog_name="raftbook")
