# Compiled with mypyc.
"""The values of MsgType (35) that raftbook reads or writes."""

from typing import Final

HEARTBEAT: Final = "0"
TEST_REQUEST: Final = "1"
RESEND_REQUEST: Final = "2"
REJECT: Final = "3"
SEQUENCE_RESET: Final = "4"
LOGOUT: Final = "5"
LOGON: Final = "A"
BUSINESS_MESSAGE_REJECT: Final = "j"

NEW_ORDER_SINGLE: Final = "D"
NEW_ORDER_LIST: Final = "E"
ORDER_CANCEL_REQUEST: Final = "F"
ORDER_CANCEL_REPLACE_REQUEST: Final = "G"
ORDER_MASS_CANCEL_REQUEST: Final = "q"
ORDER_STATUS_REQUEST: Final = "H"
ORDER_MASS_STATUS_REQUEST: Final = "AF"
LIST_STATUS: Final = "N"
EXECUTION_REPORT: Final = "8"
ORDER_CANCEL_REJECT: Final = "9"
ORDER_MASS_CANCEL_REPORT: Final = "r"

MARKET_DATA_REQUEST: Final = "V"
MARKET_DATA_SNAPSHOT: Final = "W"
MARKET_DATA_INCREMENTAL_REFRESH: Final = "X"
MARKET_DATA_REQUEST_REJECT: Final = "Y"
SECURITY_STATUS_REQUEST: Final = "e"
SECURITY_STATUS: Final = "f"
SECURITY_LIST_REQUEST: Final = "x"
SECURITY_LIST: Final = "y"
