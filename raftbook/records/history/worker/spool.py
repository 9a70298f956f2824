"""An on-disk queue of messages."""

import tempfile
from collections import deque


class Spool:
    """A FIFO queue in an unnamed temporary file, which disappears when the process ends."""

    def __init__(self, folder: str) -> None:
        self._file = tempfile.TemporaryFile(buffering=0, dir=folder)  # noqa: SIM115 (it is open as long as the process runs)
        self._sizes: deque[int] = deque()
        self._begins_at = self._ends_at = 0

    def __len__(self) -> int:
        return len(self._sizes)

    @property
    def size_bytes(self) -> int:
        return self._ends_at

    def put(self, body: bytes) -> None:
        """Appends a message. Raises OSError if the disk is full; the next message then overwrites the partial write."""
        self._file.seek(self._ends_at)
        rest = memoryview(body)
        while rest:
            rest = rest[self._file.write(rest) :]
        self._ends_at += len(body)
        self._sizes.append(len(body))

    def first(self) -> bytes:
        self._file.seek(self._begins_at)
        return self._file.read(self._sizes[0])

    def remove_first(self) -> None:
        self._begins_at += self._sizes.popleft()
        if not self._sizes:
            self.clear()

    def clear(self) -> None:
        self._sizes.clear()
        self._begins_at = self._ends_at = 0
        self._file.truncate(0)

    def close(self) -> None:
        self._file.close()
