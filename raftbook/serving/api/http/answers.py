"""The response types that only these endpoints use. The other types are in formats/json/documents/."""

from typing import TYPE_CHECKING, Any, Literal, NotRequired, TypeAlias, TypedDict, get_type_hints

from msgspec import Struct

from raftbook.cluster.node.status import NodeStatus, PeerStatus
from raftbook.formats.json.answers import (
    STRUCTS,
    EndedOrder,
    PositionSettled,
    Trade,
    TransferDone,
    described,
    struct_of,
)
from raftbook.formats.json.documents import ClusterNode, Digest, Fill, Hold, IndexedDigest, LedgerLine, Report
from raftbook.vocabulary.fields import Account, Count, Index, Time, without_none


class HmacSecret(TypedDict):
    """With this secret, the user of a key signs requests to the API for Binance's clients."""

    hmac_secret: str


def _status_fields(status: type, later: str, **others: Any) -> dict[str, tuple[Any, bool]]:
    """Returns the JSON fields of a status type. `others` override or add fields. Those in `later` are optional."""
    in_json = {int: Index, tuple[str, ...]: list[str]}
    types = {}
    for name, declared in get_type_hints(status).items():
        hint, may_be_null = without_none(declared)
        hint = Digest if name == "digest" else in_json.get(hint, hint)
        types[name] = hint | None if may_be_null else hint
    return {name: (hint, name in later.split()) for name, hint in (types | others).items()}


if TYPE_CHECKING:
    Node: TypeAlias = Struct
    Peer: TypeAlias = Struct
else:
    Node = struct_of(
        "Node",
        _status_fields(
            NodeStatus,
            later="cluster_id kept_out different_settings clock_ahead_s log_time_ahead_s history_fault digest_at "
            "state_digest",
            role=Literal["leader", "candidate", "follower", "learner", "observer"],
            digest=Digest | None,
            cluster_id=str | None,
            kept_out=dict[str, str],
            different_settings=dict[str, dict[str, str]],
            digest_at=described(IndexedDigest),
            state_digest=described(IndexedDigest),
        ),
        """The status of a node. If its history fails, `history_fault` says why. Otherwise it is None.

        `digest` is None unless the key is for all accounts.
        """,
    )
    Peer = struct_of(
        "Peer",
        _status_fields(
            PeerStatus, later="clock_ahead_s release newest_level is_voter", newest_level=Count | None, lag=Index | None
        ),
        """One node as the answering node sees it. Figures are None if the answering node has not heard from it.

        `release` is what it runs, and `newest_level` the newest feature level that it knows. `is_voter` says whether it
        should vote. It gets its vote when it has caught up.
        """,
    )
    STRUCTS[ClusterNode] = Peer


class ConfiguredLimits(TypedDict):
    """The limits that a configuration gives to an account, or without `account` to the venue. 0 means no limit."""

    account: NotRequired[Account]
    max_open_orders: NotRequired[Index]
    allowance: NotRequired[Index]


class HistoryGap(TypedDict):
    """The first and the last of some log indexes that a history lacks."""

    first: Index
    last: Index


class HistoryChecksum(TypedDict):
    """The checksum of what a history keeps of the log indexes from `checksum_from` to `last`."""

    last: Index
    item_count: Index
    crc32: Index


class HistoryRows(TypedDict):
    """The rows of one range of log indexes. `cursor` leads to the next range, and is valid on every node.

    Ledger lines have no `balance`. `accounts` lists the accounts of the caller's key, unless the key is for all
    accounts. If the node has more rows, `timestamp` is the time of the last row in this answer. If the node's history
    lacks the range, the answer has no rows, `resumes_at` is the next log index that the history has, and `cursor` leads
    past the gap.

    `corrected_trades` has the ids of the trades that are taken back in this range. `corrected_prices` has the current
    result of each contract whose settlement is corrected in it. If the request has no cursor, or meets a gap, both
    fields have all corrections so far. A program that does not know the `feature_level` may miss some kinds of rows.
    """

    cursor: str
    feature_level: Index
    accounts: NotRequired[list[Account]]
    timestamp: NotRequired[Time]
    resumes_at: NotRequired[Index]
    trades: list[Trade]
    fills: list[Fill]
    orders: list[EndedOrder]
    transfers: list[TransferDone]
    holds: list[Hold]
    settlements: list[PositionSettled]
    ledger: list[LedgerLine]
    corrected_trades: NotRequired[list[int]]
    corrected_prices: NotRequired[dict[str, str]]


class History(TypedDict):
    """The part of the log that the history of a node covers.

    Everything before log index `kept_from` was removed, to stay within the history's limits. `gaps` are later ranges
    that are missing, and that the node requests from other nodes. From `complete_from` on, nothing is missing. Both
    indexes are 0 if nothing was removed and nothing is missing.

    `missing_references` are the ranges of the last 30 days whose payments the node cannot recognize, unless they are
    waived. It is null if the node's index of references does not answer.
    """

    complete_from: Index
    kept_from: Index
    gaps: list[HistoryGap]
    missing_references: list[HistoryGap] | None
    checksum: NotRequired[HistoryChecksum | None]


class Certificate(TypedDict):
    """A certificate in PEM format."""

    certificate: str


class FeeAccount(TypedDict):
    """An account that gets fees."""

    account: str


class Leader(TypedDict):
    leader: str


class Alive(TypedDict):
    status: Literal["alive"]


class TapeBlocks(TypedDict):
    """The `hashes` of the tape's blocks from block number `first` on, in base64. `size` counts all sealed blocks."""

    first: Index
    size: Index
    hashes: list[str]


class Ready(TypedDict):
    status: Literal["ready"]
    leader: str | None


class Problem(TypedDict):
    """RFC 9457. `code` is the stable name to test for, `detail` says what happened and what to do."""

    type: str
    title: str
    status: int
    detail: str
    code: str
    retry_after_s: NotRequired[float]
    field: NotRequired[str]
    """The field or parameter at fault."""
    near: NotRequired[list[str]]
    """What may have been meant."""
    report: NotRequired[Report]
    accepted: NotRequired[list[str]]
    available: NotRequired[list[str]]
    allowed: NotRequired[list[str]]
    max_body_bytes: NotRequired[Index]
