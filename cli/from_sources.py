"""`python -m cli.from_sources` is the command `raftbook` in plain Python, even if the engine is compiled.

Importing this module changes all later imports. Processes that `multiprocessing` starts import it first, too.
"""

import sys
from importlib.machinery import EXTENSION_SUFFIXES, SOURCE_SUFFIXES, ExtensionFileLoader, FileFinder, SourceFileLoader

_SOURCES_FIRST = FileFinder.path_hook((SourceFileLoader, SOURCE_SUFFIXES), (ExtensionFileLoader, EXTENSION_SUFFIXES))
sys.path_hooks.insert(0, _SOURCES_FIRST)
sys.path_importer_cache.clear()

if __name__ == "__main__":
    from cli.main import app

    app(prog_name="raftbook")
