"""Moves this process into Linux namespaces of its own, without root. Its network has only a loopback interface."""

import ctypes
import fcntl
import os
import re
import socket
import struct
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from raftbook.errors import ConfigError

_NEW_MOUNTS: Final = 0x0002_0000
_NEW_USERS: Final = 0x1000_0000
_NEW_NETWORK: Final = 0x4000_0000
_BIND: Final = 0x1000
_RECURSIVE: Final = 0x4000
_PRIVATE: Final = 0x4_0000
_SET_INTERFACE_FLAGS: Final = 0x8914
_UP: Final = 1
_SOCKET_TABLE: Final = Path("/proc/net/unix")
_NAME_SERVICES: Final = Path("/etc/nsswitch.conf")
_OTHERWISE: Final = "Or start `raftbook sandbox`, and give its address to your program."


def check_system() -> None:
    if sys.platform != "linux":
        raise ConfigError(
            "`sandbox run` needs Linux, which can keep a program away from the real Binance. Run it in a Linux "
            f"container or virtual machine. {_OTHERWISE}"
        )


def enter(hosts: Iterable[str], folder: Path) -> None:
    """Enters the namespaces, where `hosts` resolve to 127.0.0.1 and outside names fail. Needs a single thread.

    Raises ConfigError if the system does not allow it. The process keeps its user and its files.
    """
    sockets = {*_outside_sockets()}
    try:
        _unshare()
        call("mount", None, b"/", None, _RECURSIVE | _PRIVATE, None)
        with socket.socket() as control:
            fcntl.ioctl(control, _SET_INTERFACE_FLAGS, struct.pack("16sH22x", b"lo", _UP))
        names = ("localhost", socket.gethostname(), *hosts)
        lines = "".join(f"127.0.0.1 {name}\n" for name in names) + "::1 localhost\n"
        replace_file(Path("/etc/hosts"), lines.encode(), folder)
        if _NAME_SERVICES.exists():
            others = re.sub(rb"(?m)^\s*hosts:.*$", b"", _NAME_SERVICES.read_bytes())
            replace_file(_NAME_SERVICES, others + b"\nhosts: files\n", folder)
        for path in sockets:
            if path.is_socket():
                call("mount", os.devnull.encode(), bytes(path), None, _BIND, None)
    except OSError as error:
        raise ConfigError(
            f"this system does not give the command a network of its own ({error.strerror}), so it could reach the "
            "real Binance, and was not started. On Ubuntu, run `sudo sysctl "
            "kernel.apparmor_restrict_unprivileged_userns=0`. In Docker, add `--security-opt seccomp=unconfined "
            f"--security-opt apparmor=unconfined`. {_OTHERWISE}"
        ) from error


def _unshare() -> None:
    """Enters new user, mount and network namespaces. Maps all user and group ids if permitted, as it is for root.

    Root has no privileges over the files of a user who is not mapped. Only a process outside the namespace can map
    other users, so a child stays outside to do it.
    """
    own = Path("/proc", Path("/proc/self").readlink())
    own_ids = {"uid_map": os.geteuid(), "gid_map": os.getegid()}
    awaited, entered = os.pipe()
    if (child := os.fork()) == 0:
        try:
            os.close(entered)
            if os.read(awaited, 1):
                for name in own_ids:
                    ranges = map(str.split, Path("/proc/self", name).read_text().splitlines())
                    (own / name).write_text("".join(f"{first} {first} {count}\n" for first, _, count in ranges))
        finally:
            os._exit(0)
    try:
        call("unshare", _NEW_USERS | _NEW_MOUNTS | _NEW_NETWORK)
        os.write(entered, b"!")
    finally:
        os.close(entered)
        os.close(awaited)
        os.waitpid(child, 0)
    if not (own / "gid_map").read_text():
        (own / "setgroups").write_text("deny")
    for name, number in own_ids.items():
        if not (own / name).read_text():
            (own / name).write_text(f"{number} {number} 1")


def call(function: str, *arguments: int | bytes | None) -> None:
    """Calls a libc function such as `mount`, which Python does not wrap. Raises OSError."""
    typed = [ctypes.c_ulong(one) if isinstance(one, int) else one for one in arguments]
    if getattr(ctypes.CDLL(None, use_errno=True), function)(*typed) != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"{function}: {os.strerror(number)}")


def replace_file(file: Path, content: bytes, folder: Path) -> None:
    """Bind-mounts `content` over `file`, for this process and its children. Call it after `enter`. Raises OSError."""
    with tempfile.NamedTemporaryFile(dir=folder, delete=False) as own:
        own.write(content)
        os.fchmod(own.fileno(), 0o644)
    call("mount", os.fsencode(own.name), bytes(file), None, _BIND, None)


def _outside_sockets() -> Iterator[Path]:
    """Yields the Unix sockets that this user can reach. Through them, Docker or tmux could start a program outside.

    The kernel lists only this network namespace's sockets. A container may also see its host's, usually in /run.
    """
    rows = [line.split(maxsplit=7) for line in _SOCKET_TABLE.read_bytes().splitlines()]
    listed = [os.fsdecode(row[7]) for row in rows if len(row) > 7 and row[7].startswith(b"/")]
    running = [file for top in ("/run", "/var/run") for file in _files_under(top)]
    named = [value.removeprefix("unix://") for value in os.environ.values() if value.startswith("unix:///")]
    for name in (*listed, *running, *named):
        try:
            if Path(name).is_socket():
                yield Path(name).resolve()
        except OSError:
            continue  # The command cannot access this path either.


def _files_under(top: str) -> Iterator[str]:
    """Yields the files in the first levels under `top`, skipping mounted media."""
    for folder, inner, names in os.walk(top):
        if folder.count("/") - top.count("/") >= 3 or folder.endswith(("/media", "/gvfs")):
            inner.clear()
        yield from (f"{folder}/{name}" for name in names)
