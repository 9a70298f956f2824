"""raftbook: a highly available exchange for small venues. Every node has the whole live order book.

`raftbook.connect(url)` returns a client for scripts and notebooks. `raftbook.RaftbookClient` is the asynchronous one.
`raftbook.Instance(url)` runs your own instance of the order book, and `raftbook.in_memory()` returns an exchange inside
your program. All are loaded on first use, since nodes need none.
"""

import warnings
from typing import TYPE_CHECKING

lazy from raftbook import sandbox as sandbox
lazy from raftbook.basics.references import stored_reference
lazy from raftbook.client import RaftbookClient, SyncClient, connect
lazy from raftbook.client.values.refusals import accepted
lazy from raftbook.errors import RaftbookError, RefusedError
lazy from raftbook.extras.sandbox.memory.exchange import MemoryExchange, in_memory
lazy from raftbook.instance.handle import Instance

__version__ = "0.17.0"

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


def _missing(name: str) -> object:
    hint = "; use raftbook.connect(url), or raftbook.RaftbookClient(url) with asyncio" if "Client" in name else ""
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}{hint}")


if not TYPE_CHECKING:  # A type checker would take this for a promise that every name exists.
    __getattr__ = _missing
