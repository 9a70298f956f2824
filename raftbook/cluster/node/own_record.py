"""Keeps this node's record in the log up to date: its addresses and its signing key."""

from collections.abc import Callable
from typing import Final

from structlog import get_logger

from raftbook.basics.jobs import Job, Jobs
from raftbook.cluster.config.cluster import NodeConfig
from raftbook.cluster.member.member import Member
from raftbook.errors import (
    BusyError,
    StorageFullError,
)
from raftbook.vocabulary.commands import AddNode
from raftbook.vocabulary.types import SIGNING_LEVEL

_log = get_logger()

TELL_AGAIN_S: Final = 5.0


class OwnRecord:
    """Submits an `AddNode` command when this node's record in the log is outdated. Call its methods periodically."""

    def __init__(self, member: Member, own: NodeConfig, clock: Callable[[], float], jobs: Jobs) -> None:
        self._jobs = jobs
        self._member = member
        self._own = own
        self._clock = clock
        self._tells_addresses_at = self._tells_key_at = 0.0
        """The times of the next checks that the log has this node's addresses and its signing key."""

    def tell_addresses(self) -> None:
        """Submit the configured addresses if those in the log differ.

        Once they match, the check is skipped for as long as the node stays ready.
        """
        member, own = self._member, self._own
        record = member.state.exchange.nodes.get(own.id)
        if not member.is_ready:
            # Check again later: while this node is cut off, a second process with its id may change the addresses.
            self._tells_addresses_at = min(self._tells_addresses_at, self._clock() + TELL_AGAIN_S)
        if self._clock() < self._tells_addresses_at or record is None or record.removed_at is not None:
            return
        if not member.is_ready or member.raft.is_behind or not member.raft.is_trusted:
            return
        if (record.peer_address, record.api_address) == (own.peer_address, own.api_address):
            self._tells_addresses_at = float("inf")
            self._jobs.succeeded(Job.ADDRESSES)
            return
        self._tells_addresses_at = self._clock() + TELL_AGAIN_S
        _log.warning(
            "the cluster knows this node at other addresses, and is told those of the configuration",
            peer_address=record.peer_address,
            api_address=record.api_address,
            fix="if this line repeats, another node has one of them; move that one with `raftbook cluster add-node`",
        )
        cause = "the log keeps the old ones; if another node has a new one, move it with `raftbook cluster add-node`"
        self._submit(Job.ADDRESSES, AddNode(own.id, own.peer_address, own.api_address), cause)

    def _submit(self, job: Job, command: AddNode, cause: str) -> None:
        """Submit the command, and mark `job` as failed until a later check finds the change in the log."""
        try:
            self._member.submit([command])
        except (BusyError, StorageFullError) as error:
            cause = str(error)
        self._jobs.failed(job, cause)

    def tell_key(self, key: str) -> bool:
        """Submit this node's public signing key if the log does not have it. Returns whether it tried to submit."""
        member, own = self._member, self._own
        exchange = member.state.exchange
        record = exchange.nodes.get(own.id)
        if record is None or record.removed_at is not None or record.signing_key == key:
            self._jobs.succeeded(Job.SIGNING_KEY)
            return False
        # The command carries the node's addresses as the log has them. So delay it while a change of address is
        # pending, or it could undo that change.
        has_moved = (record.peer_address, record.api_address) != (own.peer_address, own.api_address)
        is_due = self._clock() >= self._tells_key_at and not (has_moved and self._tells_addresses_at < float("inf"))
        if is_due and exchange.feature_level >= SIGNING_LEVEL and member.is_ready and not member.raft.is_behind:
            self._tells_key_at = self._clock() + TELL_AGAIN_S
            if record.signing_key is not None:
                _log.warning(
                    "this node has a new signing key, so the list of voters may change",
                    fix="publish the output of `raftbook cluster voters`",
                )
            command = AddNode(own.id, record.peer_address, record.api_address, signing_key=key)
            self._submit(Job.SIGNING_KEY, command, "the log does not keep it; check that no other process has this id")
            return True
        return False
