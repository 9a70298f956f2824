"""Runs a command against a sandbox, as a shell would, and kills any processes that it leaves behind."""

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
from raftbook.errors import AddressInUseError, ConfigError
from raftbook.extras.sandbox.enclosure import namespace
from raftbook.extras.sandbox.enclosure.relay import Way
from raftbook.extras.sandbox.enclosure.trust import add_to_lists, trusting, write_certificates
from raftbook.extras.sandbox.handle import Sandbox
from raftbook.extras.sandbox.hosts import HOSTS, PORTS

_PASSED_ON: Final = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2}
_BY_SIGNAL: Final = 128
_SET_SIGNAL_AT_PARENTS_END: Final = 1
_ADOPT_ORPHANS: Final = 36
"""The prctl(2) option PR_SET_CHILD_SUBREAPER. The constant above is PR_SET_PDEATHSIG."""
_MOST_PORTS: Final = 32
_LAST_PORT: Final = 65_535


def check_ports(reached: Collection[int], published: Collection[int], taken: Collection[int] = PORTS) -> None:
    """Raises ConfigError if a --reach or --publish port cannot be forwarded. `taken` lists the sandbox's own ports."""
    for option, ports in (("--reach", reached), ("--publish", published)):
        if len(ports) > _MOST_PORTS:
            raise ConfigError(f"{option}: give at most {_MOST_PORTS} ports, not {len(ports)}")
        for port in ports:
            if not 1 <= port <= _LAST_PORT:
                raise ConfigError(f"{option}: {port} is not a port; give a number from 1 to {_LAST_PORT}")
            if port in taken:
                raise ConfigError(f"{option}: the sandbox itself has port {port}; move your server to another port")
            if port in reached and port in published:
                raise ConfigError(
                    f"port {port} has both --reach and --publish; use --reach for a server that runs outside, and "
                    "--publish for one that the command starts"
                )


@contextlib.contextmanager
def enclosed(
    sandbox: Sandbox, command: Sequence[str] = (), reached: Collection[int] = (), published: Collection[int] = ()
) -> Iterator[dict[str, str]]:
    """Moves this process permanently into a network that reaches only the sandbox. Yields the command's environment.

    The sandbox's own addresses work inside, and so do the `reached` ports of the host's loopback. The `published` ports
    are forwarded from the host to the inside. Raises a RaftbookError if the system does not allow this.
    """
    api = [("127.0.0.1", _port_of(url)) for url in sandbox.urls]
    ways = {port: Way([("127.0.0.1", port)]) for port in map(_port_of, (*sandbox.urls, *sandbox.fix_addresses))}
    ways |= dict.fromkeys(PORTS, Way(api, has_tls=True))
    check_ports(reached, published, ways)
    for port in reached:
        ways[port] = Way(_loopback(port), if_closed=f"--reach {port}: nothing listens there on this machine's loopback")
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="raftbook-run-")))
        write_certificates(HOSTS, folder)
        inward = {stack.enter_context(_publish(port)): Way(_loopback(port)) for port in {*published}}
        control = stack.enter_context(_relay(folder))
        namespace.enter(HOSTS, folder)
        add_to_lists(command, folder)
        outward = {stack.enter_context(socket.create_server(("127.0.0.1", port))): way for port, way in ways.items()}
        _hand_over(control, outward)
        if inward:
            _hand_over(stack.enter_context(_relay(folder)), inward)
        yield {**trusting(os.environ, folder), "RAFTBOOK_URL": ",".join(sandbox.urls), "RAFTBOOK_SANDBOX": sandbox.url}


def _loopback(port: int) -> list[tuple[str, int]]:
    """Returns both loopback addresses, since a server that listens on `localhost` may have either."""
    return [("127.0.0.1", port), ("::1", port)]


def _publish(port: int) -> socket.socket:
    try:
        return socket.create_server(("127.0.0.1", port))
    except OSError as error:
        raise AddressInUseError(
            f"--publish: cannot listen on 127.0.0.1:{port} ({os.strerror(error.errno or 0)}); let the command use "
            "another port, or stop what uses this one"
        ) from error


@contextlib.contextmanager
def _relay(folder: Path) -> Iterator[socket.socket]:
    """Starts a TCP forwarding process (relay.py) in the current network namespace. Yields its control socket."""
    control, of_relay = socket.socketpair()
    with of_relay:
        relay = subprocess.Popen(  # noqa: S603 (it runs our own module)
            [*module_command("raftbook.extras.sandbox.enclosure.relay"), str(folder)],
            stdin=of_relay.fileno(),
            env=with_import_path(dict(os.environ)),
            start_new_session=True,
        )
    with relay, control:
        yield control


def _hand_over(control: socket.socket, ways: Mapping[socket.socket, Way]) -> None:
    socket.send_fds(control, [json.dumps([*ways.values()]).encode()], [listener.fileno() for listener in ways])


def _port_of(address: str) -> int:
    return int(address.rpartition(":")[2])


def run_command(command: Sequence[str], environment: Mapping[str, str], tell: Callable[[str], None]) -> int:
    """Returns the command's exit code, or 128 plus the signal that ended it. Raises OSError if it cannot start.

    Termination signals go only to the command, so that it can still cancel its orders. `tell` gets a message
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
                # Forward signals from other processes. Terminal signals such as Ctrl-C reach the command directly,
                # except for SIGHUP, which goes only to this process if it is the session leader.
                process.send_signal(received.si_signo)
        return code if code >= 0 else _BY_SIGNAL - code
    finally:
        killed = _end_all_but(own_children)
        while signal.sigtimedwait(awaited, 0) is not None:
            pass  # Discard pending signals, which were meant for the command.
        signal.pthread_sigmask(signal.SIG_SETMASK, usual_mask)
        if killed:
            what = "1 process" if killed == 1 else f"{killed} processes"
            tell(f"killed {what} that the command left behind; to let them finish, make the command wait for them")


def _children() -> set[int]:
    found = set()
    for status in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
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
