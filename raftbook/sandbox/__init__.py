"""A market that lives, for testing trading programs: real nodes, traders, a past, play money, and faults on request.

One process directs, and each node has a process of its own. The engine and the doors know nothing of all this.

    options.py        what a user can ask for
    market/           what is traded, the prices, the traders and the past
    faults.py         which request goes wrong
    plan.py           reads and checks the options
    beginning.py      the folders from which the nodes start, also after a reset
    link.py           the calls between the director and a node
    nodes/            the process of a node, and the layer before its doors
    cluster.py        these processes, as the director sees them
    director.py       lets the market live, and does what /sandbox asks
    guests.py         the traders as clients of any cluster
    handle.py         `Sandbox`: starts and steers one from Python
    pytest_plugin.py  the fixture
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from raftbook.sandbox.handle import Sandbox

__all__ = ["Sandbox"]


def __getattr__(name: str) -> object:
    if name in __all__:
        from raftbook.sandbox import handle  # noqa: PLC0415 (every run of pytest imports this package)

        return getattr(handle, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
