# Compiled with mypyc.
"""The numeric codes of enum values in the log, in snapshots and in events.

They are stored on disk, so a code never changes its meaning. The engine compares these numbers. All other code uses the
enums that types.py builds from them.
"""

from typing import Final

NONE: Final = -1
"""No value, in an integer field of the engine. For example, a market order has this price."""


def or_none(value: int) -> int | None:
    return None if value == NONE else value


BUY: Final = 1
SELL: Final = 2

LIMIT: Final = 1
MARKET: Final = 2
STOP: Final = 3
STOP_LIMIT: Final = 4

ABOVE: Final = 1
BELOW: Final = 2

SAME_SIDE: Final = 1
OTHER_SIDE: Final = 2

TRIGGER: Final = 1
REFUSE: Final = 2

OCO: Final = 1
OTO: Final = 2
OTOCO: Final = 3

QUOTE: Final = 1
RECEIVED: Final = 2

GTC: Final = 1
IOC: Final = 2
FOK: Final = 3
DAY: Final = 4
GTD: Final = 5

NO_PREVENTION: Final = 1
CANCEL_NEWEST: Final = 2
CANCEL_OLDEST: Final = 3
CANCEL_BOTH: Final = 4
DECREMENT_AND_CANCEL: Final = 5

OPEN: Final = 1
FILLED: Final = 2
CANCELED: Final = 3
REJECTED: Final = 4
EXPIRED: Final = 5
UNTRIGGERED: Final = 6
INACTIVE: Final = 7

TRADING: Final = 1
HALTED: Final = 2
CLOSED: Final = 3
AUCTION: Final = 4
ENDED: Final = 5

ACTIVE: Final = 1
BLOCKED: Final = 2

DEPOSIT: Final = 1
WITHDRAW: Final = 2
TRANSFER: Final = 3

TRADING_SESSION: Final = 1
DROP_COPY: Final = 2

END: Final = 1
RESET: Final = 2
FORGET: Final = 3

ORDER_ACCEPTED: Final = 1
ORDER_REJECTED: Final = 2
TRADE: Final = 3
ORDER_CANCELED: Final = 4
ORDER_REPLACED: Final = 5
REPLACE_REJECTED: Final = 6
CANCEL_REJECTED: Final = 7
MASS_CANCELED: Final = 8
INSTRUMENT_ADDED: Final = 9
INSTRUMENT_REJECTED: Final = 10
STATUS_CHANGED: Final = 11
STATUS_REJECTED: Final = 12
TICKED: Final = 13
COMMAND_REJECTED: Final = 14
ORDER_TRIGGERED: Final = 15
ORDER_RESTATED: Final = 16
INDICATIVE_CHANGED: Final = 17
AUCTION_UNCROSSED: Final = 18
KEY_CREATED: Final = 19
KEY_REVOKED: Final = 20
KEY_REJECTED: Final = 21
LEVEL_RAISED: Final = 22
NODE_ADDED: Final = 23
NODE_PROMOTED: Final = 24
NODE_REMOVED: Final = 25
NODE_REJECTED: Final = 26
ASSET_ADDED: Final = 27
ASSET_REJECTED: Final = 28
TRANSFERRED: Final = 29
TRANSFER_REJECTED: Final = 30
FEES_CHANGED: Final = 31
FEES_REJECTED: Final = 32
ACCOUNT_CHANGED: Final = 33
ACCOUNT_REJECTED: Final = 34
ORDER_ACTIVATED: Final = 35
LIST_REJECTED: Final = 36
SESSION_CHANGED: Final = 37
SESSION_FORGOTTEN: Final = 38
SESSION_REJECTED: Final = 39
SCHEDULE_CHANGED: Final = 40
SCHEDULE_REJECTED: Final = 41
INSTRUMENT_SETTLED: Final = 42
POSITION_SETTLED: Final = 43
SETTLE_REJECTED: Final = 44
LIMITS_CHANGED: Final = 45
LIMITS_REJECTED: Final = 46
BOOK_CLEARED: Final = 47
CLEAR_REJECTED: Final = 48
ACCOUNT_LIMITS_CHANGED: Final = 49
ADJUSTMENT_MADE: Final = 50
ADJUSTMENT_REJECTED: Final = 51
FILL_CORRECTED: Final = 52
MONEY_MOVED: Final = 53
TRADE_BROKEN: Final = 54
QUESTION_EDITED: Final = 55
HOLD_CHANGED: Final = 56
HOLD_REJECTED: Final = 57
REFERENCES_WAIVED: Final = 58
TRANSFER_LIST_DONE: Final = 59

ORDER_FILLED: Final = 0
"""The kind of an events.OrderFilled record, which is not an event."""

# The records of the tape.
TAPE_ADDED: Final = 1
TAPE_LOWERED: Final = 2
TAPE_TRADED: Final = 3
TAPE_EVENT: Final = 4
TAPE_SEQUENCE: Final = 5
# The engine parses these commands in place, without building objects. commands.COMMAND_CLASSES numbers all commands.
NEW_ORDER: Final = 1
CANCEL_ORDER: Final = 2
REPLACE_ORDER: Final = 4
