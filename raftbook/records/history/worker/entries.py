"""Stores the node's entries in log order. It spools those that must wait, and fetches those that it has missed."""

from dataclasses import dataclass

from raftbook.errors import SequenceGapError
from raftbook.records.history.items import place_of
from raftbook.records.history.store import Store
from raftbook.records.history.worker.history_file import HistoryFile, SuppliedPage
from raftbook.records.history.worker.limits import Limits
from raftbook.records.history.worker.messages import AppliedEntries, EntriesReceived, Missing, decode_from_node
from raftbook.records.history.worker.reports import Reporter
from raftbook.records.history.worker.spool import Spool


@dataclass
class Appender:
    _file: HistoryFile
    _reporter: Reporter
    _limits: Limits
    spool: Spool
    """Entries that the node sent while the history could not store them."""
    _received_index: int = 0

    def is_caught_up(self, store: Store) -> bool:
        """Whether the node has sent entries, and all of them are stored."""
        return not self._file.is_stalled and not self.spool and 0 < self._received_index <= store.index

    def take(self, store: Store, told: AppliedEntries, body: bytes) -> None:
        """Stores or spools a message with entries. `body` is its encoding."""
        file, limits = self._file, self._limits
        if file.tail is not None:
            file.tail.told(store, told)
            lacks_room = limits.is_nearly_out(len(body))
        else:
            lacks_room = file.is_fetching and not limits.has_room()
        if lacks_room:
            self.spool.clear()  # Free the disk space; these entries can be read from the log again.
        elif file.is_stalled or self.spool or told.after > store.index:
            self.spool.put(body)
        else:
            _add(store, told)
        self._acknowledge(told)

    def defer(self, told: AppliedEntries, body: bytes) -> None:
        """Spools a message with entries while the file is closed."""
        self.spool.put(body)
        self._acknowledge(told)

    def _acknowledge(self, told: AppliedEntries) -> None:
        self._received_index = told.index
        self._reporter.send(EntriesReceived(told.index))

    def store_spooled(self, store: Store) -> None:
        told = decode_from_node(self.spool.first())
        assert isinstance(told, AppliedEntries)
        if told.after > store.index:
            self._fetch_up_to(store, told.after)
        else:
            _add(store, told)
            self.spool.remove_first()
            self._reporter.progress()

    def drop_spool(self, store: Store) -> None:
        """Frees the spool's disk space, and fetches its entries again."""
        self.spool.clear()
        self.resume(store)

    def resume(self, store: Store) -> None:
        """Accepts the file as matching the Raft log. Asks peers for entries that this node will not send again."""
        self._file.confirm(store)
        if store.index < self._received_index and not self.spool:
            self._fetch_up_to(store, self._received_index)

    def _fetch_up_to(self, store: Store, up_to: int) -> None:
        self._file.ask_for(
            Missing(store.index, up_to, len(store.partial_entry), removed_up_to=store.extent.removed_up_to)
        )

    def supplied(self, store: Store, missing: Missing, page: SuppliedPage) -> None:
        """Stores fetched entries, or skips those that nobody has. Then asks for the rest."""
        try:
            if page.remains is not None and store.last_place() is None:
                store.inherit(page.remains)
            elif page.is_next:
                store.add_page(page.through, page.items)
            else:
                store.skip(min(page.complete_from - 1, missing.up_to), page.items)
        except SequenceGapError:
            store.skip(missing.up_to)
        if store.index < missing.up_to:
            self._fetch_up_to(store, missing.up_to)
        else:
            self.resume(store)


def _add(store: Store, told: AppliedEntries) -> None:
    if told.index > store.index:
        items = told.items()
        if told.after < store.index:
            # Skip entries that are already stored. A restarted node sends some of them again.
            items = [item for item in items if place_of(item).log_index > store.index]
        store.add(told.index, items, told.digest, told.proof)
    elif told.after == told.index and told.digest:
        store.mark(told.index, told.digest)
