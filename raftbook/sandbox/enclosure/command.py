"""Runs a command against a sandbox, as a shell would, and ends what it leaves behind."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket
import subprocess
import tempfile
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from raftbook.basics.child_processes import module_command, with_import_path
from raftbook.sandbox.enclosure import namespace
from raftbook.sandbox.enclosure.trust import trusting, write_certificates
from raftbook.sandbox.handle import Sandbox
from raftbook.sandbox.hosts import HOSTS, PORTS

_PASSED_ON: Final = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2}
_BY_SIGNAL: Final = 128
_SET_SIGNAL_AT_PARENTS_END: Final = 1
_ADOPT_ORPHANS: Final = 36
"""Options of prctl(2)."""


@contextlib.contextmanager
def enclosed(sandbox: Sandbox) -> Iterator[dict[str, str]]:
    """Moves this process into a network with nothing but the sandbox, for good. Yields the environment for a command.

    The sandbox's own addresses work there too. Raises ConfigError if the system does not allow it.
    """
    api_ports = [_port_of(url) for url in sandbox.urls]
    ways = {port: (False, [port]) for port in (*api_ports, *map(_port_of, sandbox.fix_addresses))}
    ways |= dict.fromkeys(PORTS, (True, api_ports))
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="raftbook-run-")))
        write_certificates(HOSTS, folder)
        control, of_relay = socket.socketpair()
        with of_relay:
            relay = subprocess.Popen(  # noqa: S603 (it runs our own module)
                [*module_command("raftbook.sandbox.enclosure.relay"), str(folder)],
                stdin=of_relay.fileno(),
                env=with_import_path(dict(os.environ)),
                start_new_session=True,
            )
        stack.callback(relay.wait)
        stack.enter_context(control)
        namespace.enter(HOSTS, folder)
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", port))) for port in ways]
        socket.send_fds(control, [json.dumps([*ways.values()]).encode()], [one.fileno() for one in listeners])
        yield {**trusting(os.environ, folder), "RAFTBOOK_URL": ",".join(sandbox.urls), "RAFTBOOK_SANDBOX": sandbox.url}


def _port_of(address: str) -> int:
    return int(address.rpartition(":")[2])


def run_command(command: Sequence[str], environment: Mapping[str, str], tell: Callable[[str], None]) -> int:
    """Returns the command's exit code, or 128 plus the signal that ended it. Raises OSError if it cannot start.

    Signals that end programs go to the command alone, so it can still cancel its orders. `tell` gets a note
    if processes are left behind.
    """
    own_children = _children()
    namespace.call("prctl", _ADOPT_ORPHANS, 1, 0, 0, 0)
    awaited = {*_PASSED_ON, signal.SIGCHLD}
    usual_mask = signal.pthread_sigmask(signal.SIG_BLOCK, awaited)

    def prepare() -> None:
        namespace.call("prctl", _SET_SIGNAL_AT_PARENTS_END, signal.SIGKILL, 0, 0, 0)
        signal.pthread_sigmask(signal.SIG_SETMASK, usual_mask)

    try:
        process = subprocess.Popen(command, env=environment, preexec_fn=prepare)  # noqa: S603, PLW1509 (one thread)
        while (code := process.poll()) is None:
            received = signal.sigwaitinfo(awaited)
            if received.si_signo == signal.SIGCHLD:
                for orphan in _children() - own_children - {process.pid}:
                    os.waitpid(orphan, os.WNOHANG)
            elif received.si_code <= 0 or (received.si_signo == signal.SIGHUP and os.getsid(0) == os.getpid()):
                # The terminal sends its signals to the command too, except a hangup to the leader of a session.
                process.send_signal(received.si_signo)
        return code if code >= 0 else _BY_SIGNAL - code
    finally:
        killed = _end_all_but(own_children)
        while signal.sigtimedwait(awaited, 0) is not None:
            pass  # These were meant for the command.
        signal.pthread_sigmask(signal.SIG_SETMASK, usual_mask)
        if killed:
            what = "1 process" if killed == 1 else f"{killed} processes"
            tell(f"killed {what} that the command left behind; to let them finish, make the command wait for them")


def _children() -> set[int]:
    found = set()
    for status in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):  # It has ended.
            if int(status.read_bytes().rpartition(b")")[2].split()[1]) == os.getpid():
                found.add(int(status.parent.name))
    return found


def _end_all_but(own_children: Collection[int]) -> int:
    """Kills the processes that the command has left, and then their children. Returns how many still ran."""
    killed = 0
    while left := _children().difference(own_children):
        for process_id in left:
            os.kill(process_id, signal.SIGKILL)
            killed += os.waitstatus_to_exitcode(os.waitpid(process_id, 0)[1]) == -signal.SIGKILL
    return killed
