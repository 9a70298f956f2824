"""The exceptions for all operating failures. Pure.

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
    ├── InvalidCommandError     JSON that is not a valid command; the message names the field and what is expected
    │   ├── NothingWaivedError  a waiver of references that is not needed, or that a member cannot be asked about
    │   └── WrongSymbolError    a cancel or replace of an order that has another symbol than it says
    ├── InvalidKeyError         text that is not an API key; the message never shows a secret
    ├── InvalidNoteError        a receipt, checkpoint or list of voters that is malformed, changed or not signed enough
    │   ├── WrongClusterError   it belongs to another cluster than the trusted list of voters
    │   └── VotersChangedError  a list of voters that a majority of the trusted list has not signed
    ├── NotReadyError           the node has not applied the log far enough in the time given
    ├── NoQuorumError           no majority answers, so nothing can be ordered now
    ├── NotHeldError            the node no longer holds (or never held) what was asked for
    ├── UnreachableError        a client found no node that answers
    ├── OutcomeUnknownError     a request was sent and its answer lost; resubmit with the same client order ids
    ├── RefusedError            `raftbook.accepted` was given the report of a refused command
    └── ProblemError            an HTTP error response (RFC 9457)
        ├── NoNodeError         a proxy, instance or gateway reaches no node, and took nothing; an UnreachableError too
        └── InstanceStoppedError  the answer of an instance that has stopped; it is a VenueFaultError too

A refusal is an event with a reason (vocabulary/events.py), and only `raftbook.accepted` raises for it. A programmer's
mistake is an assertion, and halts the node.
"""

from collections.abc import Mapping, Sequence
from typing import Any


class RaftbookError(Exception):
    """Base of every operating failure. `code` is the stable name that HTTP problems and exit messages carry."""

    code = "error"

    def __reduce__(self) -> tuple[Any, ...]:
        """Makes the error picklable, so that a worker process can pass it on.

        By default, unpickling would call `__init__` with only the message.
        """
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
    """The disk is full, or nearly so. Nothing was written, and no command was accepted. A node still answers reads.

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
    """A peer's log contradicts this node's. Only an operator's mistake can cause this, and either log may be right."""

    code = "log_conflict"


class NodeRemovedError(RaftbookError):
    """The node has learnt from the log that it was removed from its cluster."""

    code = "node_removed"


class LevelUnknownError(RaftbookError):
    """The exchange has a feature level that this release does not know, so it cannot execute the log any further."""

    code = "level_unknown"


class SnapshotError(RaftbookError):
    code = "snapshot_invalid"


class SequenceGapError(RaftbookError):
    """Market data does not continue the current state: events or updates are missing, or belong to another book."""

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
    """A bounded queue is full, so the request was refused and had no effect.

    `retry_after_s` is a hint for the client.
    """

    code = "busy"

    def __init__(self, message: str, retry_after_s: float = 0.1) -> None:
        super().__init__(message)
        self.retry_after_s = retry_after_s


class NotEnabledError(RaftbookError):
    """A command needs a feature level that the cluster does not have yet. No command was accepted."""

    code = "feature_not_enabled"


class MajorityNeededError(RaftbookError):
    """A change would leave the cluster without a working majority, or would override a majority that still works.

    Nothing was changed.
    """

    code = "majority_needed"


class InvalidCommandError(RaftbookError):
    """A command is not valid. `field` is the JSON field at fault, or None if the whole command is."""

    code = "malformed"

    def __init__(self, message: str, field: str | None = None) -> None:
        super().__init__(message)
        self.field = field


class NothingWaivedError(InvalidCommandError):
    code = "nothing_waived"


class WrongSymbolError(InvalidCommandError):
    """A cancel or replace names the wrong symbol for its order. The client sees the code `unknown_order`."""

    code = "unknown_order"


class InvalidKeyError(RaftbookError):
    """A text is not a valid API key."""

    code = "invalid_key"


class InvalidNoteError(RaftbookError):
    """A receipt, a checkpoint or a list of voters is malformed, was changed, or lacks a majority's signatures."""

    code = "note_invalid"


class FormerVotersError(InvalidNoteError):
    """A receipt is valid only under a list from before voters were added or removed. It may be true or forged."""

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
        """Returns the error for an executed submission whose report is gone: it is too old, or a snapshot covers it."""
        return cls(
            f"submission {origin}/{sequence} was executed, but this node no longer has its report; look the "
            "order up by its client order id"
        )


class WrongHistoryError(RaftbookError):
    """The cluster lacks the part of the history that is needed to continue the copy in a database."""

    code = "wrong_history"


class DatabaseError(RaftbookError):
    """The database for a copy of the history cannot be used."""

    code = "database_unusable"


class DatabaseRefusalError(DatabaseError):
    """The database refuses a login or a write. The refusal is temporary only if a failover has caused it."""


class DatabaseAwayError(RaftbookError):
    """The database does not answer just now. Its last transaction may have been committed."""

    code = "database_away"


class UnreachableError(RaftbookError):
    """No node answers. `reasons` maps each URL that was tried to the reason for its failure."""

    code = "unreachable"

    def __init__(self, message: str, reasons: Mapping[str, str] | None = None) -> None:
        super().__init__(message)
        self.reasons = {} if reasons is None else dict(reasons)


class OutcomeUnknownError(RaftbookError):
    """Some commands may or may not be executed. It is safe to submit orders again with the same client order ids.

    `positions` are the positions of these commands in the caller's input, and `client_order_ids` the ids to submit
    again. `reports`, unless it is empty, has an item for each command: its report, which may be pending, or None. From
    a pipeline, the reports begin at the first of the `positions`.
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


class RefusedError(RaftbookError):
    """A command was refused. `reason` and `detail` are those of its `report`.

    `is_final` is false if only this try has failed, so that the same call may succeed later. A final refusal does not
    mean that nothing was paid: `duplicate_reference` can follow a payment.
    """

    code = "refused"

    def __init__(self, report: Mapping[str, Any], *, is_final: bool) -> None:
        self.report = report
        self.reason: str = report["reason"]
        self.detail: str | None = report.get("detail")
        self.is_final = is_final
        super().__init__("; ".join(filter(None, (self.reason, self.detail, report.get("warning")))))


class NotReadyError(RaftbookError):
    """The node has not applied the log far enough in the time given."""

    code = "not_caught_up"


class NoQuorumError(RaftbookError):
    """No majority of the cluster answers, so no command can be added to the log now."""

    code = "no_quorum"


class TransferRefusedError(RaftbookError):
    """A leadership transfer was not started. The message says why."""

    code = "transfer_refused"


class ProblemError(RaftbookError):
    """An HTTP error response. The server raises it to send the response, and the client raises it on receiving one.

    `status` is the HTTP status, and `code` the stable name to test for. `title` is that name in words, and `detail`
    says what happened and what to do. `members` are the other fields of the problem document, such as `field`, `near`
    or `report`. `retry_after_s` is the server's hint when to retry, if it gave one.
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
    """A proxy, instance or gateway reaches no node, and took no command. `status` and `code` are from its answer."""

    def __init__(self, answer: ProblemError) -> None:
        RaftbookError.__init__(self, answer.detail)
        vars(self).update(vars(answer), reasons={})


class InstanceStoppedError(ProblemError, VenueFaultError):
    """The answer of an `Instance` that has stopped, since its venue is at fault. No command was accepted."""

    STATUS = 410


def without_advice(text: str) -> str:
    """Returns the cause in an error's text. The advice follows the first semicolon that is not in brackets."""
    ends = (at for at, sign in enumerate(text) if sign == ";" and text.count("(", 0, at) <= text.count(")", 0, at))
    return text[: next(ends, None)]
