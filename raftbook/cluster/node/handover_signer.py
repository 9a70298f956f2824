"""Signs a handover whenever the log changes the list of voters, and collects the signatures of the other nodes.

A handover is a signed note that links the old list of voters to the new one. A node signs only a change that it has
executed itself. All nodes write the same text, since it follows from the log. They exchange new signatures, and send
all their handovers when they connect. So a new node gets the whole chain, which need not be in the replicated state.

Any node could write a false key for another voter into the log. So each node announces its own key when it connects,
and no node signs a handover that replaces a key which its voter has never announced. A false key therefore never enters
the chain.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final

import msgspec
from structlog import get_logger

from raftbook.basics.jobs import Job, Jobs
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.replication.network.messages import (
    HandoverNotice,
    KeyNotice,
    PeerTransport,
)
from raftbook.cluster.replication.storage.disk import Disk, replace_file
from raftbook.engine.admin.nodes import keys_of_voters, voters_version
from raftbook.errors import InvalidNoteError, StorageFullError
from raftbook.notary.handovers import MOST_HANDOVERS, End, Handover, chain_to, handover_text
from raftbook.notary.notes import Note, Signer, Verifier
from raftbook.notary.voters import Voters
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.records import NodeRecord

_log = get_logger()

HANDOVERS_NAME: Final = "handovers.json"
MOST_KEPT: Final = 2 * MOST_HANDOVERS
MOST_KEYS: Final = 4
"""The number of keys remembered for each peer. A new key arrives before the log replaces the old one."""
AWAITED_S: Final = 10.0
"""The time allowed for collecting a handover's signatures. After it, the node logs a warning."""

_Table = Mapping[str, NodeRecord]


class _Stored(msgspec.Struct):
    handovers: list[str]
    named_keys: list[str]


def _can_sign(table: _Table) -> bool:
    """Whether a majority of the voters has a signing key.

    If not, this list of voters is never published, and the chain of handovers skips it.
    """
    keys = keys_of_voters(table.values()).values()
    return 2 * sum(key is not None for key in keys) > len(keys)


def _list_of(table: _Table, cluster_id: str) -> Voters:
    return Voters.of_keys(cluster_id, voters_version(table.values()), keys_of_voters(table.values()))


class HandoverSigner:
    """Signs, exchanges and stores handovers. Use it only on the node's event loop.

    `on_disk` runs a function in the thread that writes the node's files.
    """

    def __init__(
        self,
        signer: Signer,
        folder: StorageFolder,
        transport: PeerTransport,
        state: StateMachine,
        on_disk: Callable[[Callable[[], None]], None],
        jobs: Jobs,
    ) -> None:
        self._jobs = jobs
        self._overdue = ""
        """The last handover between voter lists whose signatures did not arrive in time, as the text to sign."""
        self._signer, self._folder, self._transport, self._on_disk = signer, folder, transport, on_disk
        handovers, named_keys = _read(folder.disk)
        self._by_text = {handover.note.text: handover for handover in handovers}
        self._named_keys = named_keys
        """The keys that peers have announced as their own, oldest first."""
        self._is_stored = True
        self._awaited: dict[str, float] = {}
        """The texts of the handovers that lack signatures, each with the loop time at which its change was executed."""
        self._inherited_keys: set[Verifier] = set()
        """The voters' public keys from before a restore or recovery.

        Most of the matching private keys are lost, so their signatures cannot be expected.
        """
        self.restored(state)

    @property
    def handovers(self) -> Iterable[Handover]:
        """All known handovers, including those that still lack signatures."""
        return self._by_text.values()

    @property
    def is_awaiting(self) -> bool:
        """Whether the list of voters has just changed, and signatures of the handover are still expected."""
        return bool(self._awaited)

    def restored(self, state: StateMachine) -> None:
        """Start from the node records of a snapshot. This node has not seen the changes before it."""
        self.table: _Table = state.exchange.nodes
        """The node records seen last. Call `changed` after each entry that replaces them."""
        self._signing_table = self.table if _can_sign(self.table) else None
        self._signing_index = state.index

    def changed(self, state: StateMachine, log_time_now: int) -> None:
        exchange, binding, before = state.exchange, self._folder.binding, self._signing_table
        self.table = exchange.nodes
        if not _can_sign(self.table):
            return
        index_before = self._signing_index
        self._signing_table, self._signing_index = self.table, state.index
        cluster_id = state.cluster_id if binding is None else binding.cluster_id
        recovered_at = binding.since_index if binding is not None and binding.is_recovered else 0
        if before is None or cluster_id is None or state.index <= recovered_at:
            return
        old, new = _list_of(before, cluster_id), _list_of(self.table, cluster_id)
        if index_before <= recovered_at:
            self._inherited_keys = {*old.verifiers}
        if old.version < new.version:
            text = handover_text(old, new, End(exchange.time, state.index, exchange.writer.last_trade_id))
            # Await signatures only for a recent entry. An older one is only being replayed.
            if log_time_now - exchange.time < AWAITED_S * 1e9:
                self._awaited[text] = asyncio.get_running_loop().time()
            self._take(self._signer.sign(text) if self._vouches(old, new) else Note(text, ()), is_executed=True)

    def _vouches(self, old: Voters, new: Voters) -> bool:
        """Whether this node may sign the handover from `old` to `new`.

        Each key that the handover drops must have been announced by the voter that owns it. A handover that adds or
        removes voters needs no such proof, since `check_receipt` does not rely on such a handover.
        """
        return old.names != new.names or {*old.verifiers} <= {*new.verifiers, *self._named_keys, self._signer.verifier}

    def connected(self, peer: str) -> None:
        self._transport.send(peer, KeyNotice(self._signer.verifier.public_key))
        for handover in self.handovers:
            self._tell(handover, (peer,))

    def told(self, peer: str, notice: HandoverNotice | KeyNotice) -> None:
        if isinstance(notice, KeyNotice):
            self._remember(Verifier(peer, notice.public_key))
            return
        try:
            self._take(Note.parse(notice.note))
        except InvalidNoteError as error:
            _log.warning("a peer has sent a handover that is not valid", peer=peer, problem=str(error))

    def _remember(self, key: Verifier) -> None:
        if key not in self._named_keys:
            earlier = [one for one in self._named_keys if one.name == key.name]
            if len(earlier) >= MOST_KEYS:
                self._named_keys.remove(earlier[0])
            self._named_keys.append(key)
            self._is_stored = False

    def _take(self, note: Note, *, is_executed: bool = False) -> None:
        known = self._by_text.get(note.text)
        merged = note if known is None else known.note.merged(note)
        handover = known if known is not None and merged == known.note else Handover.of(merged)
        if handover.is_complete:
            self._awaited.pop(note.text, None)
            if note.text == self._overdue:
                self._jobs.succeeded(Job.HANDOVER)
        if handover == known:
            return
        self._by_text[note.text] = handover
        # Do not forward a peer's handover that is new to this node. The node may have had it and evicted it earlier, so
        # forwarding could pass it around for ever.
        if known is not None or is_executed:
            self._tell(handover, self._transport.connected)
        if len(self._by_text) > MOST_KEPT:
            self._drop_one()
        self._is_stored = False

    def _drop_one(self) -> None:
        """Drop the oldest handover, preferring those that do not lead to the current list of voters.

        So false handovers cannot evict the valid chain.
        """
        table, binding = self._signing_table, self._folder.binding
        chain = (
            [] if table is None or binding is None else chain_to(_list_of(table, binding.cluster_id), self.handovers)
        )
        needed = {*(handover.note.text for handover in chain[:MOST_HANDOVERS]), *self._awaited}
        text = min(self._by_text, key=lambda text: (text in needed, self._by_text[text].end))
        del self._by_text[text]
        self._awaited.pop(text, None)

    def store(self) -> None:
        """Write the file if anything has changed. Updates lost in a crash are recovered from the log and the peers."""
        if not self._is_stored:
            self._is_stored = True
            notes = [one.note.format() for one in self.handovers if one.note.signatures]
            self._on_disk(partial(_write, self._folder.disk, _Stored(notes, [*map(Verifier.format, self._named_keys)])))

    def _tell(self, handover: Handover, peers: tuple[str, ...]) -> None:
        if handover.note.signatures:
            self._transport.send_many(peers, HandoverNotice(handover.note.format().encode()))

    def review(self) -> None:
        """Store the handovers, and warn of any whose signatures are overdue. Call it periodically."""
        self.store()
        for text, since in list(self._awaited.items()):
            if asyncio.get_running_loop().time() - since > AWAITED_S:
                del self._awaited[text]
                old, new = self._by_text[text][:2]
                dropped = {*old.verifiers} - {*new.verifiers}
                # Do not warn if the change only adds a voter's first key, or drops an inherited key.
                if (old.names != new.names or dropped) and not dropped & self._inherited_keys:
                    self._overdue = text
                    cause = "too few voters have signed; start them, or publish the output of `raftbook cluster voters`"
                    self._jobs.failed(Job.HANDOVER, cause)
                    _log.warning(
                        "too few voters have signed the handover to a new list of voters",
                        old_version=old.version,
                        new_version=new.version,
                        fix="start or upgrade the voters of both lists. If they are lost, publish the output of "
                        "`raftbook cluster voters` beside the old list: participants need the old one for old "
                        "receipts, and may need the new one for `raftbook instance start --voters`",
                    )


def _read(disk: Disk) -> tuple[list[Handover], list[Verifier]]:
    if HANDOVERS_NAME not in disk.names():
        return [], []
    try:
        stored = msgspec.json.decode(disk.read(HANDOVERS_NAME), type=_Stored)
        return [Handover.of(Note.parse(one)) for one in stored.handovers], [*map(Verifier.parse, stored.named_keys)]
    except (ValueError, InvalidNoteError) as error:
        _log.warning(
            "a file is damaged; the peers send its content again",
            path=str(disk.path(HANDOVERS_NAME)),
            problem=str(error),
        )
        return [], []


def _write(disk: Disk, stored: _Stored) -> None:
    """Replaces the file of handovers.

    On a full disk the old file stays, and the peers send the missing handovers again after a restart.
    """
    with suppress(StorageFullError):
        replace_file(disk, HANDOVERS_NAME, msgspec.json.encode(stored))
