# Compiled with mypyc.
"""The replicated state machine: executes the entries of the ordered log, and returns their results.

It wraps the exchange with what makes replicas comparable: the codec, the digest chain, the blocks of the tape and the
snapshot. The same code runs in a node, in the simulator and in the offline tools. Pure: no clock, randomness or I/O.

    chain(0)  = 32 zero bytes
    chain(i)  = BLAKE2b-256(chain before || index as 8 bytes, big-endian || encoded events of entry i
                            || the hash of the block that entry i seals, if it seals one)

So two nodes with the same chain digest have had the same events at the same indexes from the beginning, even if they
started from snapshots. An entry that cannot be decoded executes nothing and does not change log time. It extends the
chain like an entry without events.
"""

from bisect import bisect_right
from hashlib import blake2b
from typing import TYPE_CHECKING, Final

from librt.strings import BytesWriter, write_i64_be

from raftbook.engine.exchange import Exchange
from raftbook.engine.state.event_writer import TRADES_KEPT
from raftbook.errors import SnapshotError
from raftbook.tape.blocks import Blocks
from raftbook.vocabulary.event_bytes import EVENTS_VERSION, decode_plain, encode_event, write_array_head
from raftbook.vocabulary.snapshot_bytes import decode_snapshot, encode_snapshot
from raftbook.vocabulary.snapshot_rows import TradesRow, read_row
from raftbook.vocabulary.types import MAX_INTEGER, EventKind

if TYPE_CHECKING:
    from collections.abc import Mapping

    from raftbook.vocabulary.commands import Entry
    from raftbook.vocabulary.execution import EntryResult

DIGESTS_KEPT: Final = 10_000
"""At least this many chain digests are kept, so that nodes can compare at an index that both have passed."""

_DIGEST_BYTES: Final = 32
_GENESIS: Final = bytes(_DIGEST_BYTES)
_VERSION: Final = 2
_VERSION_WITH_VOTERS: Final = 3
_VERSION_WITH_ID: Final = 4
_VERSION_WITH_BLOCKS: Final = 5
_FIELD_COUNTS: Final = {_VERSION: 5, _VERSION_WITH_VOTERS: 6, _VERSION_WITH_ID: 7, _VERSION_WITH_BLOCKS: 8}


class StateMachine:
    """The exchange, with its position in the log and the digest chain up to that position.

    `index` is the last log index that was applied or skipped, and `chain_digest` is the digest there (32 bytes).
    `blocks` groups the public tape into hashed blocks.

    `voters` and `cluster_id` are the newest ones in the log, or None if it had none. They do not affect execution.
    Snapshots carry them, because compaction may remove their entries.
    """

    __slots__ = (
        "_digest_indexes",
        "_digests",
        "_first_index",
        "_out",
        "blocks",
        "chain_digest",
        "cluster_id",
        "exchange",
        "index",
        "voters",
    )

    def __init__(self) -> None:
        self.exchange = Exchange()
        self.blocks = Blocks()
        self.index = 0
        self.chain_digest = _GENESIS
        self.voters: tuple[str, ...] | None = None
        self.cluster_id: str | None = None
        self._out = BytesWriter()
        self._start_digests()

    @property
    def watermarks(self) -> Mapping[str, int]:
        return self.exchange.watermarks

    def _start_digests(self) -> None:
        """Forget all digests but the latest. `_first_index` is the lowest index that `digest_at` can answer."""
        self._first_index = self.index
        self._digest_indexes: list[int] = [self.index]
        self._digests: list[bytes] = [self.chain_digest]

    def apply(self, index: int, raw_entry: bytes) -> EntryResult:
        """Execute the entry at `index`, which is above every earlier one. O(size of the entry and its events).

        Raises LevelUnknownError if the entry raises the feature level beyond what this release knows. Any other entry
        is executed or skipped, even a malformed one. An AssertionError is a bug.
        """
        assert index > self.index, f"entry {index} after index {self.index}"
        return self._extend_chain(self.exchange.execute(index, raw_entry))

    def apply_entry(self, index: int, entry: Entry) -> EntryResult:
        """Execute an entry like `apply`, but from an object instead of bytes."""
        assert index > self.index, f"entry {index} after index {self.index}"
        return self._extend_chain(self.exchange.execute_entry(index, entry))

    def advance(self, index: int, voters: tuple[str, ...] | None = None, cluster_id: str | None = None) -> None:
        """Skip the entries up to `index`, which have no commands. The last may set the voters or cluster id. O(1)."""
        assert index >= self.index, f"advance to {index} after index {self.index}"
        self.index = index
        if voters is not None:
            self.voters = voters
        if cluster_id is not None:
            self.cluster_id = cluster_id

    def _extend_chain(self, result: EntryResult) -> EntryResult:
        out, index = self._out, result.log_index
        out.truncate(0)
        out.write(self.chain_digest)
        write_i64_be(out, index)
        write_array_head(out, 1 + result.event_count)
        out.append(EVENTS_VERSION)
        digest = blake2b(out.getvalue(), digest_size=_DIGEST_BYTES)
        digest.update(result.events)
        if sealed := self.blocks.add(index, result.timestamp, result.tape):
            digest.update(sealed)
        self.chain_digest = digest.digest()
        self.index = index
        self._digest_indexes.append(index)
        self._digests.append(self.chain_digest)
        if len(self._digests) > 2 * DIGESTS_KEPT:
            # Drop old digests many at a time, so that it costs little per entry.
            del self._digest_indexes[:-DIGESTS_KEPT]
            del self._digests[:-DIGESTS_KEPT]
            self._first_index = self._digest_indexes[0]
        return result

    def digest_at(self, index: int) -> str | None:
        """The chain digest (hex) after the last entry at or before `index`. O(log entries kept).

        None if `index` was not reached yet, or if its digest is not kept any more. At least the last 10,000 are kept,
        but none from before the snapshot from which this state was restored.
        """
        if not self._first_index <= index <= self.index:
            return None
        return self._digests[bisect_right(self._digest_indexes, index) - 1].hex()

    def state_digest(self) -> str:
        """BLAKE2b-256 (hex) of the exchange's whole state. O(size of the state), so not for every entry."""
        return blake2b(encode_snapshot(self.exchange.to_snapshot()), digest_size=_DIGEST_BYTES).hexdigest()

    def to_snapshot(self) -> bytes:
        """Encode all that another node needs to continue from `index` as if it had applied every entry. O(size).

        Canonical: two state machines that have applied the same entries give the same bytes.
        """
        books = {book.symbol: book for book in self.exchange.catalog.unarchived()}
        trades = [
            [symbol, [decode_plain(trade) for trade in books[symbol].trades[-TRADES_KEPT:]]]
            for symbol in sorted(books)
            if books[symbol].trades
        ]
        version = _VERSION_WITH_ID if self.cluster_id else _VERSION_WITH_VOTERS if self.voters else _VERSION
        blocks = self.blocks.to_snapshot()
        voters = None if self.voters is None else [*self.voters]
        fields = [version, self.index, self.chain_digest, trades, self.exchange.to_snapshot(), voters, self.cluster_id]
        if blocks is not None:
            return encode_snapshot([_VERSION_WITH_BLOCKS, *fields[1:], blocks])
        return encode_snapshot(fields[: _FIELD_COUNTS[version]])

    @classmethod
    def from_snapshot(cls, raw: bytes, *, trust_closed: bool = False) -> StateMachine:
        """Restore a state machine from the bytes of `to_snapshot`.

        Raises SnapshotError if the snapshot is truncated, altered, inconsistent or of an unknown version.
        `trust_closed` is as in `Exchange.check`. Nodes use it for the snapshots of their own cluster.
        """
        fields = decode_snapshot(raw)
        version = fields[0] if type(fields) is list and fields else None
        if type(version) is int and version > _VERSION_WITH_BLOCKS:
            raise SnapshotError(
                f"the snapshot's content has version {version}, but this release reads only the versions up to "
                f"{_VERSION_WITH_BLOCKS}; install the release that wrote it"
            )
        if type(fields) is not list or type(version) is not int or len(fields) != _FIELD_COUNTS.get(version):
            raise SnapshotError("the snapshot's content is damaged: its fields fit no known version")
        padded: list[object] = [*fields, None, None, None]
        _, index, chain_digest, trades, exchange, voters, cluster_id, blocks, *_ = padded
        if type(index) is not int or not 0 <= index <= MAX_INTEGER:
            raise SnapshotError("the log index of the snapshot is out of range")
        if type(chain_digest) is not bytes or len(chain_digest) != _DIGEST_BYTES:
            raise SnapshotError(f"the chain digest of the snapshot does not have {_DIGEST_BYTES} bytes")
        machine = cls()
        if version == _VERSION_WITH_ID or cluster_id is not None:
            if type(cluster_id) is not str or not cluster_id:
                raise SnapshotError("the id of the cluster in the snapshot is not valid")
            machine.cluster_id = cluster_id
        if version == _VERSION_WITH_VOTERS or voters is not None:
            if type(voters) is not list or not voters or any(type(voter) is not str for voter in voters):
                raise SnapshotError("the voters in the snapshot are not a list of ids")
            machine.voters = tuple(voters)
        try:
            machine.exchange = Exchange.from_snapshot(exchange, use_up=True, trust_closed=trust_closed)
            _restore_trades(machine.exchange, trades)
            if version == _VERSION_WITH_BLOCKS:
                machine.blocks = Blocks.from_snapshot(blocks)
        except ValueError as error:
            raise SnapshotError(f"the snapshot is inconsistent: {error}") from error
        if machine.exchange.log_index > index:
            raise SnapshotError(
                f"the snapshot of index {index} contains the exchange of index {machine.exchange.log_index}"
            )
        machine.index = index
        machine.chain_digest = chain_digest
        machine._start_digests()
        return machine


def _restore_trades(exchange: Exchange, data: object) -> None:
    """Gives the recent trades of a snapshot to their books. Raises ValueError if they are not valid."""
    if type(data) is not list:
        raise ValueError("the recent trades are not a list")
    for item in data:
        row = read_row(TradesRow, item, exchange.feature_level)
        book = exchange.books.get(row.symbol)
        if book is None or book.archived is not None or book.trades or not 0 < len(row.trades) <= TRADES_KEPT:
            raise ValueError(
                f"the recent trades of {row.symbol!r} occur twice, are more than {TRADES_KEPT}, or have no book"
            )
        if any(trade.kind != EventKind.TRADE or trade.symbol != row.symbol for trade in row.trades):
            raise ValueError(f"a recent trade of {row.symbol!r} is not a trade of that symbol")
        book.trades = [encode_event(trade) for trade in row.trades]
