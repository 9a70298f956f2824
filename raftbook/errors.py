"""What can go wrong for an operator or a client. Pure.

    RaftbookError
    ├── ConfigError             a configuration file, key or variable; the message names file, key and fix
    │   └── CertificateError    a certificate or its private key; the message names the command that mends it
    ├── PriceFileError          a file of recorded prices that is missing, damaged or of an unknown form
    ├── UnsupportedSystemError  this part of raftbook does not run on Windows
    ├── AddressInUseError       another process listens on a configured address
    ├── StorageError            the node's own files
    │   ├── StorageFullError    no room is left, or so little that nothing new is taken
    │   │   └── OrdersRefusedError  a node takes no new orders, to keep its past trades; cancels still work
    │   ├── DataFolderError     the folder belongs to another node or cluster, or another process uses it
    │   └── DamagedLogError     bytes that were once durable are wrong; the node must be rebuilt from its peers
    ├── StateDivergedError      this node's state is not the majority's; it must be rebuilt from its peers
    ├── LogConflictError        a peer's log contradicts this node's; the node stops, and keeps its own
    ├── NodeRemovedError        this node was removed from its cluster
    ├── LevelUnknownError       the exchange has a feature level that this release does not know
    ├── SnapshotError           a snapshot that is truncated, altered, or of another version
    ├── SequenceGapError        market data that does not continue what is there; start again from a snapshot
    ├── TapeError               a mirror cannot follow the tape
    │   ├── TapeBreachError     no exchange with the mirror's books can have written it
    │   └── UnreadableTapeError it is damaged, or of a later release
    ├── VenueFaultError         an instance stops: its venue has signed something false, or is no longer the same
    ├── ProtocolError           a peer sent what the protocol does not allow; its connection is closed
    ├── BusyError               a bounded queue is full; nothing was taken, try again later
    ├── NotEnabledError         a command needs a feature level that the cluster does not have
    ├── MajorityNeededError     a change of the cluster would cost its majority, or override one that works
    ├── InvalidCommandError     JSON that is no command; the message names the field and what is expected
    │   └── WrongSymbolError    a cancel or replace of an order that has another symbol than it says
    ├── InvalidKeyError         text that is no API key; the message never shows a secret
    ├── InvalidNoteError        a receipt, checkpoint or list of voters that is malformed, changed or not signed enough
    │   ├── WrongClusterError   it belongs to another cluster than the trusted list of voters
    │   └── VotersChangedError  a list of voters that a majority of the trusted list has not signed
    ├── NotReadyError           the node has not applied the log far enough in the time given
    ├── NoQuorumError           no majority answers, so nothing can be ordered now
    ├── NotHeldError            the node no longer holds (or never held) what was asked for
    ├── UnreachableError        a client found no node that answers
    ├── OutcomeUnknownError     a request was sent and its answer lost; resubmit with the same client order ids
    └── ProblemError            an answer of the HTTP interface that is no success (RFC 9457)
        ├── NoNodeError         a proxy reaches no node, and no command was taken; it is an UnreachableError too
        └── InstanceStoppedError  the answer of an instance that has stopped; it is a VenueFaultError too

A business rejection is none of these: it is an event with a reason (vocabulary/events.py). A programmer's mistake
is an assertion, and halts the node.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from typing import Any


class RaftbookError(Exception):
    """Base of every operating failure. `code` is the stable name that HTTP problems and exit messages carry."""

    code = "error"

    def __reduce__(self) -> tuple[Any, ...]:
        """Lets a worker process pass the error on. Python would call `__init__` with the message alone."""
        return without_init, (type(self), *self.args), self.__dict__


def without_init(kind: type[RaftbookError], *arguments: object) -> RaftbookError:
    return kind.__new__(kind, *arguments)


class ConfigError(RaftbookError):
    code = "config_invalid"


class CertificateError(ConfigError):
    code = "certificate_invalid"


class PriceFileError(RaftbookError):
    code = "price_file_invalid"


class UnsupportedSystemError(RaftbookError):
    code = "system_unsupported"


class AddressInUseError(RaftbookError):
    code = "address_in_use"


class StorageError(RaftbookError):
    code = "storage_failed"


class StorageFullError(StorageError):
    """The disk is full, or nearly so. From a disk: nothing was written. From a node: nothing was taken, reads go on.

    `retry_after_s` is a hint for the client: someone has to make room first.
    """

    code = "storage_full"

    def __init__(self, message: str, retry_after_s: float = 5.0) -> None:
        super().__init__(message)
        self.retry_after_s = retry_after_s


class OrdersRefusedError(StorageFullError):
    """A node takes no new orders, since it has no room for them beside its past trades. Other commands still work."""

    code = "orders_refused"


class DataFolderError(StorageError):
    code = "data_folder_mismatch"


class DamagedLogError(StorageError):
    code = "log_damaged"


class StateDivergedError(RaftbookError):
    """The state of this node is not that of the majority, though both come from the same log."""

    code = "state_diverged"


class LogConflictError(RaftbookError):
    """A peer has another log than this node, as only a mistake in operation can bring about. Either may be right."""

    code = "log_conflict"


class NodeRemovedError(RaftbookError):
    """The node was removed from its cluster, and has read so in the log."""

    code = "node_removed"


class LevelUnknownError(RaftbookError):
    """The exchange has a feature level that this release does not know, so it cannot execute the log any further."""

    code = "level_unknown"


class SnapshotError(RaftbookError):
    code = "snapshot_invalid"


class SequenceGapError(RaftbookError):
    """What came is not what follows what is there: events or updates are missing, or are of another book."""

    code = "sequence_gap"


class TapeError(RaftbookError):
    """A mirror cannot follow the tape. Its books are of no use afterwards."""


class TapeBreachError(TapeError):
    code = "tape_breach"


class UnreadableTapeError(TapeError):
    code = "tape_unreadable"


class VenueFaultError(RaftbookError):
    """An instance stops, since its venue has signed something false, or is no longer the same. `code` says which."""

    CODES = ("priority_broken", "history_forked", "fill_not_public", "voters_changed", "wrong_cluster")

    def __init__(self, code: str, message: str) -> None:
        assert code in self.CODES, code
        super().__init__(message)
        self.code = code


class ProtocolError(RaftbookError):
    code = "protocol_error"


class BusyError(RaftbookError):
    """`retry_after_s` is a hint for the client."""

    code = "busy"

    def __init__(self, message: str, retry_after_s: float = 0.1) -> None:
        super().__init__(message)
        self.retry_after_s = retry_after_s


class NotEnabledError(RaftbookError):
    """A command needs a feature level that the cluster does not have yet. Nothing was taken."""

    code = "feature_not_enabled"


class MajorityNeededError(RaftbookError):
    """A change would leave the cluster without a working majority, or would override one. Nothing was done."""

    code = "majority_needed"


class InvalidCommandError(RaftbookError):
    """`field` is the JSON field at fault, or None where the whole is."""

    code = "malformed"

    def __init__(self, message: str, field: str | None = None) -> None:
        super().__init__(message)
        self.field = field


class WrongSymbolError(InvalidCommandError):
    """To the client it is what the exchange says of an order that is not there."""

    code = "unknown_order"


class InvalidKeyError(RaftbookError):
    """Text that is no API key."""

    code = "invalid_key"


class InvalidNoteError(RaftbookError):
    """A receipt, a checkpoint or a list of voters is malformed, was changed, or lacks a majority's signatures."""

    code = "note_invalid"


class FormerVotersError(InvalidNoteError):
    """A receipt has a majority only by a list from before voters were added or removed. It may be true or forged."""

    code = "former_voters"


class WrongClusterError(InvalidNoteError):
    """A signed text belongs to another cluster than the trusted list of voters."""

    code = "wrong_cluster"


class VotersChangedError(InvalidNoteError):
    """The venue has another list of voters, and a majority of the trusted list has not signed it."""

    code = "voters_changed"


class NotHeldError(RaftbookError):
    code = "not_held"

    @classmethod
    def of_report(cls, origin: str, sequence: int) -> NotHeldError:
        """Of a submission that has been executed, too long ago or behind a snapshot."""
        return cls(
            f"submission {origin}/{sequence} was executed, but this node no longer has its report; look the "
            "order up by its client order id"
        )


class WrongHistoryError(RaftbookError):
    """The cluster does not have the history that a copy in a database needs next."""

    code = "wrong_history"


class DatabaseError(RaftbookError):
    """The database for a copy of the history cannot be used."""

    code = "database_unusable"


class DatabaseRefusalError(DatabaseError):
    """The database refuses a login or a write. That passes if the cause is a failover, and otherwise it lasts."""


class DatabaseAwayError(RaftbookError):
    """The database does not answer just now. Its last transaction may have been committed."""

    code = "database_away"


class UnreachableError(RaftbookError):
    """`reasons` says of each URL that was tried why nobody answered there."""

    code = "unreachable"

    def __init__(self, message: str, reasons: Mapping[str, str] | None = None) -> None:
        super().__init__(message)
        self.reasons = {} if reasons is None else dict(reasons)


class OutcomeUnknownError(RaftbookError):
    """Some submissions may have been taken, or not; to submit orders again under the same client order ids is safe.

    `positions` are their places in what the caller handed in, `client_order_ids` the ids to submit again. `reports`,
    where it is not empty, holds what is known of each of the commands: its report, which may be pending, or None.
    From a pipeline, they begin at the first of the `positions`.
    """

    code = "outcome_unknown"

    def __init__(
        self,
        message: str,
        positions: Sequence[int] = (),
        client_order_ids: Sequence[str] = (),
        reports: Sequence[Mapping[str, Any] | None] = (),
    ) -> None:
        super().__init__(message)
        self.positions = tuple(positions)
        self.client_order_ids = tuple(client_order_ids)
        self.reports = tuple(reports)


class NotReadyError(RaftbookError):
    """The node has not applied the log far enough in the time given."""

    code = "not_caught_up"


class NoQuorumError(RaftbookError):
    """No majority of the cluster answers, so nothing can be ordered now."""

    code = "no_quorum"


class TransferRefusedError(RaftbookError):
    """A leadership transfer was not started. The message says why."""

    code = "transfer_refused"


class ProblemError(RaftbookError):
    """An answer of the HTTP interface that is no success: the server raises it, the client raises it again.

    `status` is the HTTP status, `code` the stable name to test for, `title` the same in words, `detail` what
    happened and what to do. `members` are the further members of the problem document, such as `field`, `near`
    or `report`; `retry_after_s` is the server's hint when to come again, where it gave one.
    """

    def __init__(
        self,
        status: int,
        code: str,
        detail: str,
        *,
        title: str | None = None,
        members: Mapping[str, object] | None = None,
        retry_after_s: float | None = None,
    ) -> None:
        RaftbookError.__init__(self, detail)
        self.status = status
        self.code = code
        self.title = title if title is not None else code.replace("_", " ").capitalize()
        self.detail = detail
        self.members = {} if members is None else dict(members)
        self.retry_after_s = retry_after_s


class NoNodeError(ProblemError, UnreachableError):
    """A proxy has answered, but reaches no node. No command was taken. `status` and `code` are those of its answer."""

    def __init__(self, answer: ProblemError) -> None:
        RaftbookError.__init__(self, answer.detail)
        vars(self).update(vars(answer), reasons={})


class InstanceStoppedError(ProblemError, VenueFaultError):
    """The answer of an `Instance` that has stopped, since its venue is at fault. Nothing was taken."""

    STATUS = 410
