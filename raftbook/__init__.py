"""raftbook: a highly available exchange for small venues. Every node has the whole live order book.

`raftbook.connect(url)` returns a client for scripts and notebooks. `raftbook.RaftbookClient` is the asynchronous one.
`raftbook.Instance(url)` runs your own instance of the order book, and `raftbook.in_memory()` returns an exchange inside
your program. All are loaded on first use, since nodes need none.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from raftbook.client import RaftbookClient, SyncClient, connect
    from raftbook.instance.handle import Instance
    from raftbook.sandbox.memory.exchange import in_memory

__version__ = "0.11.0"

__all__ = ["Instance", "RaftbookClient", "SyncClient", "__version__", "connect", "in_memory"]


def __getattr__(name: str) -> object:
    if name == "Instance":
        from raftbook.instance.handle import Instance  # noqa: PLC0415 (see above)

        return Instance
    if name == "in_memory":
        from raftbook.sandbox.memory.exchange import in_memory  # noqa: PLC0415 (see above)

        return in_memory
    if name == "sandbox":
        from importlib import import_module  # noqa: PLC0415 (see above)

        return import_module("raftbook.sandbox")
    if name in __all__:
        from raftbook import client  # noqa: PLC0415 (see above)

        return getattr(client, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
