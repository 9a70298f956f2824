"""raftbook: a highly available exchange for small venues. Every node has the whole live order book.

`raftbook.connect(url)` returns a client for scripts and notebooks. `raftbook.RaftbookClient` is the asynchronous one.
`raftbook.Instance(url)` runs your own instance of the order book, and `raftbook.in_memory()` returns an exchange inside
your program. All are loaded on first use, since nodes need none.
"""

from __future__ import annotations

import warnings
from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from raftbook.basics.references import stored_reference
    from raftbook.client import RaftbookClient, SyncClient, connect
    from raftbook.client.values.refusals import accepted
    from raftbook.errors import RaftbookError, RefusedError
    from raftbook.extras.sandbox.memory.exchange import MemoryExchange, in_memory
    from raftbook.instance.handle import Instance

__version__ = "0.16.0"

# Compiled code throws into what it awaits in a deprecated way. As an error, this warning would replace the exception.
warnings.filterwarnings("ignore", r"the \(type, exc, tb\) signature of throw", DeprecationWarning)

__all__ = [
    "Instance",
    "MemoryExchange",
    "RaftbookClient",
    "RaftbookError",
    "RefusedError",
    "SyncClient",
    "__version__",
    "accepted",
    "connect",
    "in_memory",
    "stored_reference",
]

_MODULES = {
    "Instance": "instance.handle",
    "MemoryExchange": "extras.sandbox.memory.exchange",
    "RaftbookError": "errors",
    "RefusedError": "errors",
    "accepted": "client.values.refusals",
    "in_memory": "extras.sandbox.memory.exchange",
    "stored_reference": "basics.references",
}


def _load(name: str) -> object:
    if name == "sandbox":
        return import_module("raftbook.sandbox")
    if name in __all__:
        return getattr(import_module(f"raftbook.{_MODULES.get(name, 'client')}"), name)
    hint = "; use raftbook.connect(url), or raftbook.RaftbookClient(url) with asyncio" if "Client" in name else ""
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}{hint}")


if not TYPE_CHECKING:  # A type checker would take this for a promise that every name exists.
    __getattr__ = _load
