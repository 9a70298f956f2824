"""What the extras add to a node. A node finds them only here, and loads a protocol only if it is switched on."""

from __future__ import annotations

# ruff: noqa: PLC0415
from importlib.util import find_spec
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

    from raftbook.extras.fix.acceptor import FixAcceptor as FixAcceptor  # noqa: PLC0414 (exports the type)
    from raftbook.serving.api.http.endpoint import Handlers
    from raftbook.serving.server.entrance import Interface
    from raftbook.serving.service.on_node import NodeExchangeService

BINANCE_PATHS: Final = ("/api/", "/sapi/", "/fapi/", "/dapi/", "/ws-api/", "/ws/", "/stream/")


def binance() -> Callable[[NodeExchangeService], Interface]:
    from raftbook.extras.binance.api import binance_api

    return binance_api


def fix() -> type[FixAcceptor]:
    from raftbook.extras.fix.acceptor import FixAcceptor

    return FixAcceptor


def endpoints() -> list[type[Handlers]]:
    """These endpoints of /v1 are always on, unless the folder `extras` is deleted."""
    if find_spec("raftbook.extras") is None:
        return []
    from raftbook.extras.classroom.endpoint import RosterHandlers

    return [RosterHandlers]
