"""Import the sources even of what is compiled: Python takes the extension module first.

python -m tests.support.from_sources MODULE …      runs a module as `python -m` does, interpreted
"""

from __future__ import annotations

import runpy
import sys
from importlib import import_module

if __name__ == "__main__":
    import_module("cli.from_sources")
    from raftbook.engine import is_compiled  # Only now: it is to come from its source.

    assert not is_compiled()
    del sys.argv[0]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
