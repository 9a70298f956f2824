"""Where clients of Binance run: in a network of their own, so that they cannot reach the real exchange."""

import os
import sys
from typing import TYPE_CHECKING

from tests.extras.binance.clients.environments import EXAMPLES
from tests.system.chaos.capabilities import command_in_namespaces, is_in_namespaces
from tests.system.chaos.packet_filter import begin_network

if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence
    from pathlib import Path


def enter_own_network(parser: argparse.ArgumentParser, module: str, arguments: Sequence[str]) -> None:
    """Starts `python -m module` again in a new network, unless this is that start."""
    if not is_in_namespaces():
        command = command_in_namespaces([sys.executable, "-m", module, *arguments])
        if command is None:
            parser.error("this machine does not allow a network of its own, without which a client could reach Binance")
        os.execvp(command[0], command)
    begin_network()


def environment_of_client(folder: Path, **variables: str) -> dict[str, str]:
    """Ours, without what would change the client's Python or let it find settings of the user.

    The scripts import their configured clients from the examples, which the documentation shows.
    """
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "XDG_"))}
    return {**kept, "HOME": str(folder), "PYTHONPATH": str(EXAMPLES / "clients"), **variables}
