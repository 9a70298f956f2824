"""The codes of problems, by status. Handlers declare theirs, and OpenAPI lists them."""

from collections.abc import Mapping
from typing import Final

from raftbook.vocabulary.types import Reason

Codes = Mapping[int, tuple[str, ...]]
"""The problem codes of each status."""

_OF_CANCELED_ORDERS: Final = frozenset(
    {
        Reason.REQUESTED,
        Reason.IOC,
        Reason.FOK,
        Reason.REPLACED_TO_ZERO,
        Reason.MASS_CANCEL,
        Reason.SELF_TRADE,
        Reason.MARKET_PROTECTION,
        Reason.ICEBERG_REFRESH,
        Reason.VOLATILITY,
        Reason.CANCEL_AFTER,
        Reason.OCO,
        Reason.DISCONNECTED,
        Reason.TRAILING,
        Reason.BOOK_CLEARED,
        Reason.SCHEDULE,
    }
)
"""The reasons that appear only in order events, and never in the refusal of a command."""

_OF_SESSIONS: Final = (
    Reason.UNKNOWN_SESSION,
    Reason.STALE_CONNECTION,
    Reason.WRONG_NUMBER,
    Reason.TOO_MANY_SESSIONS,
    Reason.REPORTS_AT_RISK,
)
"""The reasons for refusing FIX session commands, which only nodes submit."""

REFUSALS: Final = tuple(one.value for one in Reason if one not in _OF_CANCELED_ORDERS and one not in _OF_SESSIONS)

# Any request can get these problems.
ALWAYS: Final[Codes] = {400: ("malformed",), 406: ("not_acceptable",), 500: ("internal_error",)}

# These problems arise before a request is matched to an operation.
OUTSIDE: Final[Codes] = {
    400: ("malformed_request",),
    403: ("foreign_origin", "foreign_host"),
    404: ("no_such_endpoint", "no_such_asset"),
    405: ("method_not_allowed",),
    408: ("request_timeout",),
    421: ("wrong_cluster",),
    426: ("upgrade_required",),
    429: ("busy",),
    431: ("header_too_large",),
    501: ("not_implemented",),
    503: ("too_many_connections", "not_caught_up"),
}

# Requests that need a key can get these problems, if keys are required.
PROTECTED: Final[Codes] = {
    401: ("unauthenticated", "signature_invalid", "timestamp_outside_window", "replayed", "key_revoked"),
    403: ("forbidden", "foreign_origin", "foreign_host"),
    429: ("rate_limited",),
}

# A linearizable read sends a tick through the log, so it can be refused like a command.
READING: Final[Codes] = {429: ("busy",), 503: ("not_caught_up", "no_quorum"), 507: ("storage_full",)}
SUBMITTING: Final[Codes] = {
    409: ("feature_not_enabled", "majority_needed"),
    429: ("busy",),
    503: ("draining", "not_caught_up"),
    507: ("storage_full",),
}
NEW_ORDERS: Final[Codes] = {409: ("orders_refused",)}
ONE_COMMAND: Final[Codes] = {409: REFUSALS, 503: ("outcome_unknown",)}
PAYING: Final[Codes] = {409: ("too_many_payees",)}
WAIVING: Final[Codes] = {409: ("nothing_waived",)}
STAMPED: Final[Codes] = {409: ("stamp_refused",)}
WITH_BODY: Final[Codes] = {413: ("body_too_large",), 415: ("unsupported_media_type",)}
UNKNOWN_SYMBOL: Final[Codes] = {404: ("unknown_symbol",)}
UNKNOWN_ASSET: Final[Codes] = {404: ("unknown_asset",)}
UNKNOWN_ORDER: Final[Codes] = {404: ("unknown_order",)}
UNKNOWN_FILL: Final[Codes] = {404: ("unknown_fill", "not_held")}
NO_KEYS: Final[Codes] = {400: ("no_keys",)}
PAYOUT: Final[Codes] = {
    409: (
        *("invalid_instrument", "invalid_question", "already_settled", "out_of_range"),
        *("price_too_precise", "price_not_on_tick", "price_outside_range"),
    )
}
DRY_RUN: Final[Codes] = {409: ("feature_not_enabled", "unknown_trade")}
NOT_HELD: Final[Codes] = {404: ("not_held",)}
OTHER_HISTORY: Final[Codes] = {409: ("other_history",)}
RANKING_OFF: Final[Codes] = {409: ("ranking_off",)}
HMAC_SECRET: Final[Codes] = {409: ("no_hmac_secret",)}
PROXY_CHECK: Final[Codes] = {404: ("draining",)}
TRANSFERRING: Final[Codes] = {409: ("transfer_refused",), 503: ("draining", "outcome_unknown")}
CERTIFYING: Final[Codes] = {400: ("certificate_invalid",), 404: ("unknown_node",), 409: ("no_ca_key",)}
SESSION_CONTROL: Final[Codes] = {
    404: ("unknown_session",),
    409: ("submission_expired", "unknown_session"),
    503: ("draining", "outcome_unknown"),
}
NOT_CONNECTED: Final[Codes] = {409: ("not_connected",)}
REPORTS_AT_RISK: Final[Codes] = {409: ("reports_at_risk",)}


def merged(*tables: Codes) -> Codes:
    """Merges the tables into one, sorted by status and without duplicate codes."""
    return {
        status: tuple(dict.fromkeys(code for table in tables for code in table.get(status, ())))
        for status in sorted({status for table in tables for status in table})
    }
