"""The document types of the cluster, its FIX sessions and its alerts."""

from typing import Literal, NotRequired, TypedDict

from raftbook.formats.json.documents.records import ClusterNode
from raftbook.formats.json.documents.values import TrueIfPresent
from raftbook.vocabulary.fields import Account as AccountName
from raftbook.vocabulary.fields import Count, Index, Symbol, Time

MarketReason = Literal[
    "halted", "volatility_auction", "not_settled", "offsets_run_out", "holidays_run_out", "zone_changed"
]
ClusterReason = Literal[
    "no_quorum",
    "no_leader",
    "unreachable",
    "kept_out",
    "not_connected",
    "lagging",
    "vote_pending",
    "disk_full",
    "disk_filling",
    "slow_disk",
    "orders_refused",
    "connections_filling",
    "certificate_expires",
    "history_fails",
    "history_gaps",
    "history_filling",
    "payments_refused",
    "wrong_clock",
    "cluster_id_unset",
    "different_settings",
    "different_releases",
    "upgrade_unfinished",
    "fix_reports_lost",
    "near_cap",
    "debts",
    "job_fails",
    "unchecked",
]
NeedReason = Literal[MarketReason, ClusterReason]


class FixSession(TypedDict):
    """A FIX session. `sender` and `target` are the CompIDs that its client sends. `node` has its connection, if any.

    `next_incoming` and `next_outgoing` are the next MsgSeqNum from and to the client. They are those of the log, so
    they lack the latest heartbeats while it is connected.

    It keeps `resendable_reports`, which were sent, and `waiting_reports`, which follow the next Logon. With
    `has_lost_reports`, more have waited than it could keep, and the client must reset its numbers. At `forget_at`, the
    cluster forgets a session that stays without connection and open orders.
    """

    sender: str
    target: str
    account: AccountName
    session_type: Literal["trading", "drop_copy"]
    node: str | None
    cancel_on_disconnect: bool
    next_incoming: Count
    next_outgoing: Count
    open_orders: Index
    resendable_reports: Index
    waiting_reports: Index
    has_lost_reports: bool
    forget_at: Time | None


class FixSummary(TypedDict):
    """How many trading and drop copy sessions the cluster has, and how many are `connected` to each node."""

    count: Index
    connected: dict[str, int]
    with_lost_reports: Index


class VenueLimits(TypedDict):
    """The limits of each account that has none of its own. 0 means no limit. None means that it was never set."""

    max_open_orders: Index | None
    allowance: Index | None


class Cluster(TypedDict):
    """The cluster as one node sees it.

    `quorum` is true if that node can reach a majority. `leader` is the id of the leader, or None if it knows none.
    `feature_level` is that of the exchange. `next_vote` says what has to happen before the next node gets or loses its
    vote. Only the leader tells it. `voters` is the newest committed list of voters.

    The cluster has an `id` from feature level 4 on. The `id` is None until this node has learned it.

    `kept_out` lists the nodes that this one has just refused, each with the reason. Such a node belongs to another
    cluster of this name, or runs twice, or one of the two has weaker security.

    `different_settings` has each setting that must be the same on all nodes but is not, with its value by node.

    `account_limits` are those of the venue. From feature level 6 on, a None in them means an unfinished upgrade.

    `max_batch` commands of 1 KB fit into one request. Above 250, they also fit into one second of the rate limits.

    `fix_sessions` is there if FIX is enabled, or if there are sessions.

    `digests_hidden` is there if the key is not for all accounts. The `digest` of each node is None then.

    A participant's instance adds `is_instance`.
    """

    name: str
    id: NotRequired[str | None]
    leader: str | None
    quorum: bool
    feature_level: NotRequired[Count]
    account_limits: NotRequired[VenueLimits]
    max_batch: NotRequired[Count]
    voters: NotRequired[list[str]]
    is_instance: NotRequired[TrueIfPresent]
    next_vote: NotRequired[str]
    kept_out: NotRequired[dict[str, str]]
    different_settings: NotRequired[dict[str, dict[str, str]]]
    fix_sessions: NotRequired[FixSummary]
    digests_hidden: NotRequired[bool]
    nodes: list[ClusterNode]


class Need(TypedDict):
    """An action that an instrument needs from an operator. `detail` says what to do.

    If the instrument is an answer to a question, `question` names that question. If several of its answers are halted
    or wait for their result, only the first is listed.
    """

    symbol: Symbol
    reason: MarketReason
    detail: str
    question: NotRequired[Symbol]


class OperatorNeed(TypedDict):
    """Something that needs an operator. `detail` says what is wrong, and what to do.

    It has a `symbol` if it is about an instrument, and may have a `node`. A gateway adds the `shard`. The reason
    `unchecked` means that a node or its history has not answered. Later releases may add reasons.
    """

    reason: NeedReason
    detail: str
    symbol: NotRequired[Symbol]
    question: NotRequired[Symbol]
    node: NotRequired[str]
    shard: NotRequired[str]
