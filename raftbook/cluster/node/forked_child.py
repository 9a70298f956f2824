"""Runs long work in a forked child. The child sees the state as it was at the fork, while the node keeps running."""

import asyncio
import errno
import gc
import mmap
import os
import signal
import warnings
from collections.abc import Callable, Iterable
from typing import Final, NoReturn, Protocol

from structlog import get_logger

from raftbook.basics.child_processes import how_it_ended, yield_to_parent
from raftbook.basics.standard_error import write_or_give_up
from raftbook.basics.systems import CAN_FORK, tie_to
from raftbook.errors import NotReadyError, StateDivergedError, StorageError
from raftbook.security.logs import cause_of, traceback_of

_log = get_logger()

CHILD_DONE: Final = 0
CHILD_FAILED: Final = 1
CHILD_DIVERGED: Final = 2
"""The exit code of a child that found the state inconsistent (StateDivergedError)."""

_STANDARD_ERROR: Final = 2
KEPT_DESCRIPTOR: Final = 3
_END_INTERVAL_S: Final = 0.01
_LONGEST_SILENCE_S: Final = 600.0
_LENGTH_BYTES: Final = 4
_READ_BYTES: Final = 1 << 16


class FailureCause:
    """Carries the cause of a child's failure to its parent, in shared memory. Make it before the fork."""

    def __init__(self) -> None:
        try:
            self._shared = mmap.mmap(-1, mmap.PAGESIZE)
        except OSError as error:
            raise StorageError(f"cannot start a process: {error}") from error

    def record(self, work: Callable[[], object]) -> None:
        """Run `work` in the child. If it raises, store the cause for the parent, and raise again."""
        try:
            work()
        except Exception as error:
            self._shared.write(cause_of(error).encode())
            raise

    def describe(self, code: int) -> str:
        """Describe how the child ended, from its exit code and the recorded cause."""
        cause = self._shared[:].rstrip(b"\0").decode(errors="replace")
        return how_it_ended(code) + (cause and f": {cause}")


class Child(Protocol):
    process_id: int

    def poll(self) -> int | None:
        """Return the exit code, or None while the child is running. Never blocks."""

    def kill(self) -> None: ...
    def describe(self, code: int) -> str: ...


Encode = Callable[[], Callable[[], object]]
"""Reads the state as it was at the fork, and returns the function that writes the result."""
Fork = Callable[[Iterable[Encode]], Child]


class ForkedWriter(FailureCause):
    """A forked Child that encodes and writes `files`, one at a time. Raises StorageError if the fork fails."""

    def __init__(self, files: Iterable[Encode]) -> None:
        super().__init__()
        self.process_id = fork_child(lambda: self.record(lambda: [encode()() for encode in files]))

    def poll(self) -> int | None:
        ended, status = os.waitpid(self.process_id, os.WNOHANG)
        return os.waitstatus_to_exitcode(status) if ended else None

    def kill(self) -> None:
        os.kill(self.process_id, signal.SIGKILL)


class WriterInPlace(FailureCause):
    """Stands in for a child process on a system without fork. Its constructor does the work, and blocks the loop."""

    def __init__(self, files: Iterable[Encode]) -> None:
        super().__init__()
        self.process_id = os.getpid()
        self._code = _exit_code_of(lambda: self.record(lambda: [encode()() for encode in files]))

    def poll(self) -> int:
        return self._code

    def kill(self) -> None: ...


def fork_child(work: Callable[[], object], *, keep: int | None = None) -> int:
    """Fork a child that runs `work` and exits with a `CHILD_…` code. Returns its process id without waiting.

    The child keeps only the standard descriptors and `keep`, which becomes descriptor 3. The caller must reap the
    child. Raises StorageError if the fork fails.

    `work` must not use SQLite, threads or name lookups. On macOS, they can crash a fork.
    """
    # The child must not outlive a killed node. The node's folder may then be restored, or used by its next start.
    tie = tie_to(os.getpid())
    # Disable garbage collection for the child. It would run the finalizers of the parent's objects, and copy every
    # shared page.
    collects = gc.isenabled()
    gc.disable()
    try:
        process_id = _fork()
        if process_id == 0:
            _work_and_exit(work, keep, tie)
    finally:
        if collects:
            gc.enable()
    return process_id


def _fork() -> int:
    with warnings.catch_warnings():
        # Silence Python's warning about forking with threads. The child takes no lock that another thread could hold:
        # it computes, writes, and leaves without returning to the interpreter's shutdown.
        warnings.simplefilter("ignore", DeprecationWarning)
        try:
            return os.fork()
        except OSError as error:
            is_memory = error.errno == errno.ENOMEM
            fix = "give the node more memory" if is_memory else "raise the limit of processes (ulimit -u)"
            raise StorageError(f"cannot start a process: {error}; {fix}") from error


def _work_and_exit(work: Callable[[], object], keep: int | None, tie: Callable[[], None]) -> NoReturn:
    def prepare_and_work() -> None:
        tie()
        # Detach the child from the parent's wakeup socket, which is closed below. Otherwise a signal to the whole
        # process group would make Python write to that socket and print an error. The parent handles such a signal, and
        # ends this child.
        signal.set_wakeup_fd(-1)
        # Close the inherited descriptors. A child must not keep its parent's sockets: a restarted node needs the ports.
        first_closed = KEPT_DESCRIPTOR
        if keep is not None:
            os.dup2(keep, KEPT_DESCRIPTOR)
            first_closed += 1
        os.closerange(first_closed, os.sysconf("SC_OPEN_MAX"))
        yield_to_parent()
        work()

    code = CHILD_FAILED
    try:
        code = _exit_code_of(prepare_and_work)
    finally:
        os._exit(code)


def _exit_code_of(work: Callable[[], object]) -> int:
    try:
        work()
    except StateDivergedError as error:
        write_or_give_up(_STANDARD_ERROR, f"{error}\n".encode(errors="backslashreplace"))
        return CHILD_DIVERGED
    except Exception as error:  # noqa: BLE001 (whatever it is, standard error is all that is left to tell it)
        write_or_give_up(_STANDARD_ERROR, traceback_of(error).encode(errors="backslashreplace"))
        return CHILD_FAILED
    return CHILD_DONE


async def computed_by_child(compute: Callable[[], bytes]) -> bytes:
    """Run `compute` in a forked child, on the state as it is now, and return its result.

    On a system without fork, the loop runs it.

    Raises:
        NotReadyError: the child failed, or took longer than a snapshot may.
        StorageError: as in `fork_child`.
    """
    if not CAN_FORK:
        return compute()
    return (await written_by_child(one() for one in (compute,)))[0]


async def written_by_child(pieces: Iterable[bytes]) -> list[bytes]:
    """Iterate over `pieces` in a forked child, and return them as a list. All reflect the state at the fork.

    Raises NotReadyError if the child fails or stays silent, and StorageError if the fork fails.
    """
    outcome, ended, status = FailureCause(), 0, 0
    reading, writing = os.pipe()
    try:
        try:
            process_id = fork_child(lambda: outcome.record(lambda: _write(pieces)), keep=writing)
        finally:
            os.close(writing)
        try:
            if (written := await _read(reading)) is not None:
                return written
            while not ended:  # Wait for the child to exit. It has closed the pipe, so it is ending.
                await asyncio.sleep(_END_INTERVAL_S)
                ended, status = os.waitpid(process_id, os.WNOHANG)  # noqa: ASYNC222 (it does not block)
            cause = outcome.describe(os.waitstatus_to_exitcode(status))
            _log.error("a process that computed an answer has ended", error=cause)
            raise NotReadyError(f"the process that computes it {cause}")
        finally:
            # The child is no longer needed. Killing it is safe: its id cannot be reused until it is reaped.
            if not ended:
                os.kill(process_id, signal.SIGKILL)
                _reap(process_id)
    finally:
        os.close(reading)


def _write(pieces: Iterable[bytes]) -> None:
    """Write the pieces to the parent's pipe, each prefixed with its length plus 1. A prefix of 0 marks the end."""
    with open(KEPT_DESCRIPTOR, "wb", closefd=False) as pipe:
        pipe.writelines((len(piece) + 1).to_bytes(_LENGTH_BYTES) + piece for piece in pieces)
        pipe.write(bytes(_LENGTH_BYTES))


def _reap(process_id: int) -> None:
    """Reap a child, polling until it has exited. It uses a timer, since a task could be cancelled."""
    if os.waitpid(process_id, os.WNOHANG)[0] == 0:
        asyncio.get_running_loop().call_later(_END_INTERVAL_S, _reap, process_id)


async def _read(descriptor: int) -> list[bytes] | None:
    """Read the child's pieces until the pipe closes, a chunk per loop iteration. None if they are incomplete."""
    loop, readable = asyncio.get_running_loop(), asyncio.Event()
    pieces: list[bytes] = []
    rest = bytearray()
    while True:
        loop.add_reader(descriptor, readable.set)
        try:
            async with asyncio.timeout(_LONGEST_SILENCE_S):
                await readable.wait()
        except TimeoutError:
            raise NotReadyError("the process that computes it does not go on; the machine may be overloaded") from None
        finally:
            loop.remove_reader(descriptor)
        readable.clear()
        if not (data := os.read(descriptor, _READ_BYTES)):
            break
        rest += data
        while _LENGTH_BYTES <= (end := _LENGTH_BYTES + int.from_bytes(rest[:_LENGTH_BYTES]) - 1) <= len(rest):
            pieces.append(bytes(rest[_LENGTH_BYTES:end]))
            del rest[:end]
    return pieces if rest == bytes(_LENGTH_BYTES) else None
