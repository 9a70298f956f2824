"""The command `raftbook`, and `python -m raftbook`."""

import os
import sys

# `python -m` puts the working folder first in `sys.path`, and a user may have a `cli.py` or a `signal.py` there. So
# import nothing until that folder is removed from the path. `os` is safe since Python has loaded it already, but
# `pathlib` is not.
_OWN = os.path.dirname(os.path.dirname(__file__))  # noqa: PTH120
if __name__ == "__main__" and not sys.flags.safe_path and sys.path[0] != _OWN:
    del sys.path[0]

# With `PYTHONPATH=src`, a user's module `cli` could hide raftbook's own. If so, put raftbook's folder before it.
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
