"""Starts the process of a sandbox's node."""

from raftbook.serving.process.imports import quick_imports

if __name__ == "__main__":
    with quick_imports():
        from raftbook.extras.sandbox.nodes.process import main

    main()
