"""The types of documents that only these endpoints write. The other types are in formats/json/answers.py."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Literal, TypeAlias, get_type_hints

from msgspec import UNSET, Struct, UnsetType

from raftbook.cluster.node.status import NodeStatus, PeerStatus
from raftbook.formats.json.answers import (
    AnyEvent,
    Balance,
    Candle,
    DecimalText,
    Digest,
    EndedOrder,
    Fill,
    LedgerLine,
    Level,
    Order,
    Position,
    PositionSettled,
    ReasonWord,
    Report,
    Schedule,
    SignedDecimalText,
    StatusWord,
    Trade,
    TransferDone,
    struct_of,
)
from raftbook.queries.attention import ClusterReason, MarketReason
from raftbook.vocabulary.fields import Account, Asset, Count, Index, Symbol, Time, without_none


class IndexedDigest(Struct, kw_only=True, forbid_unknown_fields=True):
    """A digest at a log index. `digest` is None if the node no longer has it, or does not have it yet."""

    index: Index
    digest: Digest | None


class HmacSecret(Struct, kw_only=True, forbid_unknown_fields=True):
    """With this secret, the user of a key signs requests to the API for Binance's clients."""

    hmac_secret: str


def _status_fields(status: type, later: str, **others: Any) -> dict[str, tuple[Any, bool]]:
    """The fields of a status in JSON, and `others` that replace or follow them. Those of `later` may be missing."""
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
            digest_at=IndexedDigest,
            state_digest=IndexedDigest,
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


class FixSession(Struct, kw_only=True, forbid_unknown_fields=True):
    """A FIX session. `sender` and `target` are the CompIDs that its client sends. `node` has its connection, if any.

    `next_incoming` and `next_outgoing` are the next MsgSeqNum from and to the client. They are those of the log, so
    they lack the latest heartbeats while it is connected.

    It keeps `resendable_reports`, which were sent, and `waiting_reports`, which follow the next Logon. With
    `has_lost_reports`, more have waited than it could keep, and the client must reset its numbers. At `forget_at`, the
    cluster forgets a session that stays without connection and open orders.
    """

    sender: str
    target: str
    account: Account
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


class FixSummary(Struct, kw_only=True, forbid_unknown_fields=True):
    """How many trading and drop copy sessions the cluster has, and how many are `connected` to each node."""

    count: Index
    connected: dict[str, int]
    with_lost_reports: Index


class VenueLimits(Struct, kw_only=True, forbid_unknown_fields=True):
    """The limits of each account that has none of its own. 0 means no limit. None means that it was never set."""

    max_open_orders: Index | None
    allowance: Index | None


class ConfiguredLimits(Struct, kw_only=True, forbid_unknown_fields=True):
    """The limits that a configuration gives to an account, or without `account` to the venue. 0 means no limit."""

    account: Account | UnsetType = UNSET
    max_open_orders: Index | UnsetType = UNSET
    allowance: Index | UnsetType = UNSET


class Cluster(Struct, kw_only=True, forbid_unknown_fields=True):
    """The cluster as one node sees it.

    `quorum` is true if that node can reach a majority. `leader` is the id of the leader, or None if it knows none.
    `feature_level` is that of the exchange. `next_vote` says what has to happen before the next node gets or loses its
    vote. Only the leader tells it. `voters` is the newest committed list of voters.

    The cluster has an `id` from feature level 4 on. The `id` is None until this node has learned it.

    `kept_out` lists the nodes that this one has just refused, each with the reason. Such a node belongs to another
    cluster of this name, or runs twice, or one of the two has weaker security.

    `different_settings` has each setting that must be the same on all nodes but is not, with its value by node.

    `account_limits` are those of the venue. From feature level 6 on, a None in them means an unfinished upgrade.

    `fix_sessions` is there if FIX is enabled, or if there are sessions.

    `digests_hidden` is there if the key is not for all accounts. The `digest` of each node is None then.

    A participant's instance adds `is_instance`.
    """

    name: str
    id: str | UnsetType | None = UNSET
    leader: str | None
    quorum: bool
    feature_level: Count | UnsetType = UNSET
    account_limits: VenueLimits | UnsetType = UNSET
    voters: list[str] | UnsetType = UNSET
    is_instance: Literal[True] | UnsetType = UNSET
    next_vote: str | UnsetType = UNSET
    kept_out: dict[str, str] | UnsetType = UNSET
    different_settings: dict[str, dict[str, str]] | UnsetType = UNSET
    fix_sessions: FixSummary | UnsetType = UNSET
    digests_hidden: bool | UnsetType = UNSET
    nodes: list[Peer]


class HistoryGap(Struct, kw_only=True, forbid_unknown_fields=True):
    """The first and the last of some log indexes that a history lacks."""

    first: Index
    last: Index


class HistoryChecksum(Struct, kw_only=True, forbid_unknown_fields=True):
    """The checksum of what a history keeps of the log indexes from `checksum_from` to `last`."""

    last: Index
    item_count: Index
    crc32: Index


class HistoryRows(Struct, kw_only=True, forbid_unknown_fields=True):
    """A stretch of the log. `cursor` is that of the next one, and valid on every node. Ledger lines have no `balance`.

    `accounts` are those of the key, unless it is for all. If the node has more, `timestamp` is the time of the last
    row. If the node lacks the stretch, it is empty, and `resumes_at` is the next log index that the node has.
    Its `cursor` then leads past the gap.

    `corrected_trades` has the ids of the trades that the stretch takes back. `corrected_prices` has the present result
    of each contract whose settlement it corrects. Without a cursor and at a gap, both have all corrections so far.
    """

    cursor: str
    accounts: list[Account] | UnsetType = UNSET
    timestamp: Time | UnsetType = UNSET
    resumes_at: Index | UnsetType = UNSET
    trades: list[Trade]
    fills: list[Fill]
    orders: list[EndedOrder]
    transfers: list[TransferDone]
    settlements: list[PositionSettled]
    ledger: list[LedgerLine]
    corrected_trades: list[int] | UnsetType = UNSET
    corrected_prices: dict[str, str] | UnsetType = UNSET


class History(Struct, kw_only=True, forbid_unknown_fields=True):
    """What the history of a node covers.

    Its limits have removed what came before log index `kept_from`. It asks other nodes for its `gaps`. From
    `complete_from` on, nothing is missing. Both indexes are 0 if nothing was removed and nothing is missing.
    """

    complete_from: Index
    kept_from: Index
    gaps: list[HistoryGap]
    checksum: HistoryChecksum | UnsetType | None = UNSET


class Certificate(Struct, kw_only=True, forbid_unknown_fields=True):
    """A certificate in PEM format."""

    certificate: str


class Day(Candle, kw_only=True, forbid_unknown_fields=True):
    """The trades of a day. `notional` divided by `volume` is their average price."""

    notional: SignedDecimalText


class Ticker(Struct, kw_only=True, forbid_unknown_fields=True):
    """A summary of one market. `best_bid` and `best_ask` are [price, quantity].

    `day` is the last day (UTC) with a trade. `last_24_hours` ends with the present minute.
    """

    symbol: Symbol
    status: StatusWord
    sequence: Index
    best_bid: Level | UnsetType = UNSET
    best_ask: Level | UnsetType = UNSET
    last_price: SignedDecimalText | UnsetType = UNSET
    bid_levels: Index
    ask_levels: Index
    resting_orders: Index
    day: Day | UnsetType = UNSET
    last_24_hours: Day | UnsetType = UNSET


class Tickers(Struct, kw_only=True, forbid_unknown_fields=True):
    """A summary of all markets, and totals of the exchange. It is the same on all nodes at the same log index."""

    log_index: Index
    timestamp: Time
    submissions_executed: Index
    orders_accepted: Index
    trades_executed: Index
    tickers: list[Ticker]


class Step(Struct, kw_only=True, forbid_unknown_fields=True):
    """At `time`, the schedule changes the status of the instrument or uncrosses it. Then it has this `status`.

    `local_time` is the same time in the zone of the schedule, in ISO 8601.
    """

    time: Time
    local_time: str
    status: StatusWord


class Timetable(Struct, kw_only=True, forbid_unknown_fields=True):
    """The `schedule` of an instrument, if it has one, and its steps in the seven days after `timestamp`.

    `phase` is the status that its phases give this moment. A halted instrument has a `resume_status`. Set that status
    to end the halt: it is the one from before the halt, or that of a phase that has begun since.
    """

    symbol: Symbol
    status: StatusWord
    timestamp: Time
    schedule: Schedule | UnsetType = UNSET
    phase: StatusWord | UnsetType = UNSET
    resume_status: StatusWord | UnsetType = UNSET
    steps: list[Step]


class Payout(Struct, kw_only=True, forbid_unknown_fields=True):
    """What a settlement at `price` pays in the `asset`: for each unit of quantity, and to all longs and all shorts.

    `position_count` counts the accounts that are still to be paid. `open_interest` is the sum of their long positions.
    """

    symbol: Symbol
    price: SignedDecimalText
    asset: Asset
    position_count: Index
    open_interest: DecimalText
    long_per_unit: DecimalText
    short_per_unit: DecimalText
    long_amount: DecimalText
    short_amount: DecimalText


class QuestionAnswer(Struct, kw_only=True, forbid_unknown_fields=True):
    """An answer of a question, which is the contract `symbol`. `bid` and `ask` are the best prices in its book.

    It has a `text` if that differs from its name, `answer`.
    """

    answer: str
    text: str | UnsetType = UNSET
    symbol: Symbol
    status: StatusWord
    bid: DecimalText | UnsetType = UNSET
    ask: DecimalText | UnsetType = UNSET
    last_price: DecimalText | UnsetType = UNSET
    settlement_price: DecimalText | UnsetType = UNSET


class Question(Struct, kw_only=True, forbid_unknown_fields=True):
    """A question. It is `open` until it has a result, and has a `winner` if it is `settled`.

    If several answers share the win, `winners` has them all, and `winner` is the first.
    With `yes_no`, its only answer is YES, and its winner is YES or NO. `end_time` is when all trading in it ends.
    `edited_at` is the time of the last edit. `rules` come only if the request names the `question`.
    If it is `refunded`, all stakes went back, and the `settlement_price` of its answers does not count.
    """

    question: str
    title: str
    quote_asset: Asset
    status: Literal["open", "settled", "void", "refunded"]
    winner: str | UnsetType = UNSET
    winners: list[str] | UnsetType = UNSET
    yes_no: bool | UnsetType = UNSET
    rules: str | UnsetType = UNSET
    end_time: Time | UnsetType = UNSET
    edited_at: Time | UnsetType = UNSET
    answers: list[QuestionAnswer]


class AccountAmount(Struct, kw_only=True, forbid_unknown_fields=True):
    """An amount of an asset, for one account."""

    account: Account
    asset: Asset
    amount: SignedDecimalText


class ContractResult(Struct, kw_only=True, forbid_unknown_fields=True):
    """The price at which a contract would be settled."""

    symbol: Symbol
    price: SignedDecimalText


class DryRunReport(Struct, kw_only=True, forbid_unknown_fields=True):
    """These fields of the report that a command would get. New ids, sequences and times may differ in the real run."""

    status: Literal["accepted", "rejected"]
    reason: str | UnsetType = UNSET
    detail: str | UnsetType = UNSET
    warning: str | UnsetType = UNSET
    events: list[AnyEvent]


class TradeTerms(Struct, kw_only=True, forbid_unknown_fields=True):
    """The trade that would be taken back."""

    symbol: Symbol
    price: SignedDecimalText
    quantity: DecimalText
    buyer: Account
    seller: Account


class DryRun(Struct, kw_only=True, forbid_unknown_fields=True):
    """What a command would do now. A `duplicate` was done before, and would change nothing.

    `amounts` has what each account would get, or pay if it is negative. `shortfalls` has what accounts lack for that.
    Both are sorted by account, and end at the `limit`. The counts say how long they are in full.
    The dry run of a `refund` names its question, and has no `results`.

    With `allow_debt`, the shortfalls become debts, including what these accounts owe already. `debts` then has their
    sum by asset, which the venue risks if all `debtor_orders` fill. These orders stay; they also end at the `limit`.
    """

    outcome: Literal["possible", "duplicate", "refused"]
    reason: ReasonWord | UnsetType = UNSET
    detail: str | UnsetType = UNSET
    trade: TradeTerms | UnsetType = UNSET
    warning: str | UnsetType = UNSET
    results: list[ContractResult]
    refund: str | UnsetType = UNSET
    amount_count: Index
    amounts: list[AccountAmount]
    shortfall_count: Index
    shortfalls: list[AccountAmount]
    debts: dict[str, DecimalText] | UnsetType = UNSET
    debtor_order_count: Index | UnsetType = UNSET
    debtor_orders: list[Order] | UnsetType = UNSET


class AccountSummary(Struct, kw_only=True, forbid_unknown_fields=True):
    """An account with all that it has. `key_ids` are the valid keys that name it. Its credit is in its `balances`."""

    account: Account
    status: Literal["active", "blocked"]
    cancel_at: Time | UnsetType = UNSET
    open_orders: Index
    balances: list[Balance]
    key_ids: list[str]
    positions: list[Position]


class Usage(Struct, kw_only=True, forbid_unknown_fields=True):
    """How much of its limits an account uses. A limit of 0 means no limit.

    Its icebergs hold `allowance_held` of the `allowance`.
    Each second, `allowance_used` falls by a tenth of the `allowance`.
    `own_limits` names the limits that were set for this account. The others are those of the venue.
    """

    account: Account
    open_orders: Index
    max_open_orders: Index
    allowance_held: Index
    allowance_used: Index
    allowance: Index
    own_limits: list[Literal["max_open_orders", "allowance"]]


class AccountValue(Struct, kw_only=True, forbid_unknown_fields=True):
    """What an account is worth in `asset`. `value` leaves out the assets and contracts in `unpriced`.

    `balances` has the value of each asset, and `positions` that of each open position. It is null without a price.
    Each figure is rounded by itself.
    """

    account: Account
    asset: Asset
    value: SignedDecimalText
    unpriced: list[str]
    balances: dict[str, SignedDecimalText | None]
    positions: dict[str, SignedDecimalText | None]


class FeeAccount(Struct, kw_only=True, forbid_unknown_fields=True):
    """An account that gets fees."""

    account: str


class Need(Struct, kw_only=True, forbid_unknown_fields=True):
    """Something that an instrument waits for an operator to do. `detail` says what to do.

    An answer has its `question`. If several answers are halted, or wait for their result, the first stands for all.
    """

    symbol: Symbol
    reason: MarketReason
    detail: str
    question: Symbol | UnsetType = UNSET


class OperatorNeed(Struct, kw_only=True, forbid_unknown_fields=True):
    """Something that needs an operator. `detail` says what is wrong, and what to do.

    It has a `symbol` if it is about an instrument, and may have a `node`. A gateway adds the `shard`. The reason
    `unchecked` means that a node or its history has not answered. Later releases may add reasons.
    """

    reason: Literal[MarketReason, ClusterReason]
    detail: str
    symbol: Symbol | UnsetType = UNSET
    question: Symbol | UnsetType = UNSET
    node: str | UnsetType = UNSET
    shard: str | UnsetType = UNSET


class AssetTotals(Struct, kw_only=True, forbid_unknown_fields=True):
    """`net_deposits` are deposits less withdrawals. They equal the `balances` of all accounts plus the `collateral`.

    `fee_balances` is the part of the balances that the fee accounts have. `fees_earned` are the fees of all trades,
    less the rebates. They come from the node's history, and are null if that had a gap, is not converted from an
    earlier format, or does not answer. During trading, they may be a few entries older than the other figures.

    If accounts have less than nothing free, `debts` is the sum, and `debtors` has the largest 1,000.
    """

    asset: Asset
    net_deposits: SignedDecimalText
    balances: SignedDecimalText
    collateral: DecimalText
    credit_limits: DecimalText
    fee_balances: SignedDecimalText
    fees_earned: SignedDecimalText | None
    debts: DecimalText | UnsetType = UNSET
    debtors: list[AccountAmount] | UnsetType = UNSET


class Leader(Struct, kw_only=True, forbid_unknown_fields=True):
    leader: str


class Alive(Struct, kw_only=True, forbid_unknown_fields=True):
    status: Literal["alive"]


class TapeBlocks(Struct, kw_only=True, forbid_unknown_fields=True):
    """The `hashes` of the blocks from `first` on, in base64. The node has sealed `size` blocks."""

    first: Index
    size: Index
    hashes: list[str]


class Ready(Struct, kw_only=True, forbid_unknown_fields=True):
    status: Literal["ready"]
    leader: str | None


class Problem(Struct, kw_only=True, forbid_unknown_fields=True):
    """RFC 9457. `code` is the stable name to test for, `detail` says what happened and what to do."""

    type: str
    title: str
    status: int
    detail: str
    code: str
    retry_after_s: float | UnsetType = UNSET
    field: str | UnsetType = UNSET
    """The field or parameter at fault."""
    near: list[str] | UnsetType = UNSET
    """What may have been meant."""
    report: Report | UnsetType = UNSET
    accepted: list[str] | UnsetType = UNSET
    available: list[str] | UnsetType = UNSET
    allowed: list[str] | UnsetType = UNSET
    max_body_bytes: Index | UnsetType = UNSET
