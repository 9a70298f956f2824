"""What the extras add to a node. A node finds them only here, and loads a protocol only if it is switched on."""

from importlib.util import find_spec
from typing import Final

lazy from raftbook.extras.binance.api import binance_api as binance_api  # noqa: PLC0414 (for nodes)
lazy from raftbook.extras.classroom.endpoint import RosterHandlers
lazy from raftbook.extras.fix.acceptor import FixAcceptor as FixAcceptor  # noqa: PLC0414 (for nodes)
lazy from raftbook.serving.api.http.endpoint import Handlers

BINANCE_PATHS: Final = ("/api/", "/sapi/", "/fapi/", "/dapi/", "/ws-api/", "/ws/", "/stream/")


def endpoints() -> list[type[Handlers]]:
    """These endpoints of /v1 are always on, unless the folder `extras` is deleted."""
    if find_spec("raftbook.extras") is None:
        return []
    return [RosterHandlers]
