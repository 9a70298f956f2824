"""The process that keeps a node's history. The node's loop only hands over what its log led to.

It reads all that comes at once, and does the rest a little at a time: packing what came, searching, removing what is
too old. It ends when the node does.

| what happens | what it does |
|---|---|
| the disk is full, or another program has locked the file | it tells the node, and tries again every second |
| the file is damaged or deleted, or belongs to another log | it begins a new one |
| a part of the log is missing | it asks other nodes, and keeps what follows on disk if there is room |
"""

from __future__ import annotations

import fcntl
import os
import select
import shutil
import signal
import socket
import sqlite3
import sys
import tempfile
import time
from collections import deque
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from raftbook.errors import SequenceGapError
from raftbook.history.items import place_of
from raftbook.history.messages import (
    Answered,
    Ask,
    Forget,
    Found,
    Frames,
    FromHistory,
    Kept,
    Missing,
    Settings,
    Supply,
    Synced,
    Told,
    Trouble,
    decode_from_node,
    encode,
    frame,
)
from raftbook.history.questions import Items, Steps, answer
from raftbook.history.selection import items_of
from raftbook.history.store import DamagedFileError, Store, decompress, refusing_damage
from raftbook.vocabulary.types import DAY_NS

FILE_NAME: Final = "history.sqlite"
_RECEIVED_BYTES: Final = 1 << 20
_WAIT_S: Final = 1.0
"""Until the next attempt to use a file that could not be used, and between two looks at whether it is there."""
_SEARCH_S: Final = 0.02
"""For all searches together, until the next look at what has come."""
_GIVE_UP_S: Final = 60.0
"""Nobody waits so long for an answer."""
_MOST_SEARCHES: Final = 64
"""At a time, since each takes up to 2 MB for its connection. Further questions wait."""
_SPARE_PAGES: Final = 256
"""So much of the file is free for what comes, if the disk has no room."""
_NICENESS: Final = 10
"""Where processors are scarce, the node has them first."""


class _Search(NamedTuple):
    number: int
    steps: Steps[object]
    connection: sqlite3.Connection
    ends_at: float


class _Spool:
    """Messages that wait on the disk. The file has no name, so it goes with the process."""

    def __init__(self, folder: str) -> None:
        self._file = tempfile.TemporaryFile(buffering=0, dir=folder)  # noqa: SIM115 (it is open as long as the process runs)
        self._sizes: deque[int] = deque()
        self._begins_at = self._ends_at = 0

    def __len__(self) -> int:
        return len(self._sizes)

    def put(self, body: bytes) -> None:
        """OSError if the disk is full. The next message then replaces what was written of this one."""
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


class HistoryProcess:
    def __init__(self, connection: socket.socket, settings: Settings, node_process_id: int) -> None:
        self._connection = connection
        self._settings = settings
        self._path = Path(settings.folder) / FILE_NAME
        self._node_process_id = node_process_id
        self._frames = Frames()
        self._received: deque[bytes] = deque()
        """Messages that were read, and not carried out yet."""
        self._asked: deque[tuple[Ask, float]] = deque()
        """Questions, and until when somebody waits for the answer."""
        self._searches: deque[_Search] = deque()
        self._told_index = 0
        self._missing: Missing | None = None
        self._later = _Spool(settings.folder)
        """What was told after a missing part."""
        self._trouble = ""
        self._looked_at = 0.0
        self._store: Store | None = None
        self._file_id = 0

    def run(self) -> None:
        """Returns when the node has ended."""
        while self._receive():
            try:
                with refusing_damage():
                    self._work()
            except sqlite3.OperationalError as error:
                self._tell_trouble(f"{error}: {self._path}")
            except OSError as error:
                self._tell_trouble(f"{error.strerror}: {self._path}")
            except DamagedFileError:
                self._remove()
            else:
                self._tell_trouble("")
        if self._store is not None:
            self._store.close()
        self._later.close()

    def _send(self, message: FromHistory) -> None:
        self._connection.sendall(frame(message))

    def _tell_trouble(self, reason: str) -> None:
        if reason != self._trouble:
            self._trouble = reason
            self._send(Trouble(reason))

    def _receive(self) -> bool:
        """Read what has come. If there is nothing else to do, wait for it. False when the node has ended."""
        end_if_orphaned(self._node_process_id)
        if self._trouble:
            # The node keeps what it says meanwhile.
            time.sleep(_WAIT_S)
            return True
        if not select.select([self._connection], [], [], 0.0 if self._is_busy else _WAIT_S)[0]:
            return True
        data = self._connection.recv(_RECEIVED_BYTES)
        self._received.extend(self._frames.feed(data))
        return bool(data or self._received)

    @property
    def _is_busy(self) -> bool:
        if self._store is None or self._received or self._searches or not self._store.is_packed:
            return True
        return self._missing is None and bool(self._later or self._asked)

    # The file.

    def _work(self) -> None:
        """Do the next thing. Whatever raises sqlite3.Error has done nothing, and is done again."""
        store = self._opened()
        if self._received:
            self._carry_out(store, self._received[0])
            self._received.popleft()
        elif self._later and self._missing is None:
            told = decode_from_node(self._later.first())
            assert isinstance(told, Told)
            if told.after > store.index:
                self._miss(store, told.after)
            else:
                self._take(store, told)
                self._later.remove_first()
        elif not store.is_packed:
            self._make_room(store)
            store.pack()
        else:
            while self._asked and self._missing is None and len(self._searches) < _MOST_SEARCHES:
                self._begin_search(store, *self._asked[0])
                self._asked.popleft()
            self._search()

    def _opened(self) -> Store:
        now = time.monotonic()
        if self._store is not None and now - self._looked_at > _WAIT_S:
            self._looked_at = now
            if not self._path.exists() or self._path.stat().st_ino != self._file_id:
                self._remove()
        if self._store is None:
            self._store = Store(self._path, is_durable=self._settings.is_durable)
            self._file_id = self._path.stat().st_ino
            self._send(Found(self._store.index, self._store.digest))
            if self._store.index < self._told_index:
                self._miss(self._store, self._told_index)
        return self._store

    def _remove(self) -> None:
        """Begin anew: other nodes have what was in it."""
        for search in self._searches:
            search.connection.close()
        self._searches.clear()
        if self._store is not None:
            self._store.close()
        self._store = self._missing = None
        for name in (FILE_NAME, f"{FILE_NAME}-wal", f"{FILE_NAME}-shm"):
            self._path.with_name(name).unlink(missing_ok=True)

    def _make_room(self, store: Store) -> None:
        settings = self._settings
        keep_ns = settings.keep_days * DAY_NS
        while store.size_bytes() > settings.most_bytes or (keep_ns and store.spans_ns() > keep_ns):
            if not store.remove_oldest():
                break
        if self._lacks_room:
            while store.spare_pages() < _SPARE_PAGES and store.remove_oldest():
                pass

    @property
    def _lacks_room(self) -> bool:
        return shutil.disk_usage(self._settings.folder).free < self._settings.room_bytes

    # What the node says.

    def _carry_out(self, store: Store, body: bytes) -> None:
        message = decode_from_node(body)
        if isinstance(message, Told):
            if self._missing is not None and self._lacks_room:
                # Other nodes have this as well.
                self._later.clear()
                self._missing = msgspec.structs.replace(self._missing, up_to=message.index)
            elif self._missing is not None or self._later or message.after > store.index:
                self._later.put(body)
            else:
                self._take(store, message)
            self._told_index = message.index
            self._send(Kept(message.index))
        elif isinstance(message, Ask):
            self._asked.append((message, time.monotonic() + _GIVE_UP_S))
        elif isinstance(message, Supply):
            self._take_supply(store, message.items)
        elif isinstance(message, Forget):
            self._remove()
        else:
            store.sync()
            self._send(Synced(store.index))

    def _take(self, store: Store, told: Told) -> None:
        if told.index > store.index:
            items = items_of(told.events, told.event_count, told.filled, told.filled_count)
            if told.after < store.index:
                # The node has started again, and repeats some entries.
                items = [item for item in items if place_of(item).log_index > store.index]
            store.add(told.index, items, told.digest)

    def _miss(self, store: Store, up_to: int) -> None:
        """Wait for what other nodes have up to there."""
        self._missing = Missing(store.index, up_to, len(store.begun))
        self._send(self._missing)

    def _take_supply(self, store: Store, items: Items) -> None:
        if self._missing is None:
            return
        up_to = self._missing.up_to
        if items.complete_from > store.index + 1:
            # The other node may have lost even more than is missing here.
            store.skip(min(items.complete_from - 1, items.through))
        try:
            store.add_page(items.through, decompress(items.items, items.item_count))
        except SequenceGapError:
            store.skip(up_to)
        self._missing = None
        if store.index < up_to:
            self._miss(store, up_to)

    # Searches.

    def _begin_search(self, store: Store, ask: Ask, ends_at: float) -> None:
        if time.monotonic() > ends_at:
            return
        connection = store.connect()
        connection.execute("BEGIN")
        self._searches.append(_Search(ask.number, answer(connection, ask.question), connection, ends_at))

    def _search(self) -> None:
        """Each search has its turn."""
        until = time.monotonic() + _SEARCH_S
        while self._searches and (now := time.monotonic()) < until:
            search = self._searches.popleft()  # If it fails, it is not tried again.
            try:
                next(search.steps)
            except StopIteration as end:
                self._send(Answered(search.number, msgspec.Raw(encode(end.value))))
            else:
                if now < search.ends_at:
                    self._searches.append(search)
                    continue
            search.connection.close()


def end_if_orphaned(node_process_id: int) -> None:
    """If the node was killed, leave its folder as it is: it may be removed, or another node's already.

    The node tells everything again that the history does not hold.
    """
    if os.getppid() != node_process_id:
        os._exit(0)


def main() -> None:
    """The node gives the number of a socket, the settings, and the id of its process."""
    # A signal to all processes of a node is the node's to obey.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    os.nice(_NICENESS)
    settings = msgspec.json.decode(sys.argv[2], type=Settings)
    node_process_id = int(sys.argv[3])
    folder = Path(settings.folder)
    end_if_orphaned(node_process_id)
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    with socket.socket(fileno=int(sys.argv[1])) as connection, (folder / "lock").open("w") as lock:
        # The process of a node that was killed may still be at work.
        fcntl.flock(lock, fcntl.LOCK_EX)
        end_if_orphaned(node_process_id)
        try:
            HistoryProcess(connection, settings, node_process_id).run()
        except ConnectionError:
            end_if_orphaned(node_process_id)


if __name__ == "__main__":
    main()
