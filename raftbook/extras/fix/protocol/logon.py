"""Parses a Logon. Its SenderCompID and TargetCompID together identify the session."""

from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from raftbook.extras.fix.codec import tags
from raftbook.extras.fix.codec.codec import VERSION, WRONG_COMP_ID, WRONG_VALUE, FieldError, Message
from raftbook.vocabulary.types import DROP_COPY_SUFFIX, Role, account_of_fix_sender

MAX_HEARTBEAT_S: Final = 3_600


class Purpose(Enum):
    """The kind of a session. The value is the suffix of TargetCompID after the cluster's `comp_id`."""

    TRADING = ""
    DROP_COPY = DROP_COPY_SUFFIX
    MARKET_DATA = "-MD"

    @property
    def role(self) -> Role:
        return Role.TRADE if self is Purpose.TRADING else Role.READ


@dataclass(frozen=True, slots=True)
class Logon:
    """A parsed Logon. `number` is its MsgSeqNum. A Logon with number 1 resets both sides' sequence numbers."""

    sender: str
    target: str
    account: str
    purpose: Purpose
    number: int
    heartbeat_s: int
    has_reset_flag: bool
    cancels_on_disconnect: bool
    username: str
    password: str = field(repr=False)
    next_expected: int = 0
    """NextExpectedMsgSeqNum (789): the client expects a resend from this number on. 0 if not given."""

    def expects_too_much(self, next_outgoing: int) -> bool:
        """Whether NextExpectedMsgSeqNum (789) is too high. One too many is fine: QuickFIX/Go counts our Logon reply."""
        return self.next_expected > next_outgoing + 1


def purpose_of(target: str, comp_id: str) -> Purpose | None:
    return next((purpose for purpose in Purpose if target == comp_id + purpose.value), None)


def read_logon(message: Message, comp_id: str) -> Logon:
    """Parses and checks a Logon. Raises FieldError."""
    sender, target = message.name(tags.SENDER_COMP_ID), message.name(tags.TARGET_COMP_ID)
    number, purpose, account = (
        message.whole(tags.MSG_SEQ_NUM),
        purpose_of(target, comp_id),
        account_of_fix_sender(sender),
    )
    if message.version != VERSION:
        raise FieldError(tags.BEGIN_STRING, WRONG_VALUE, f"must be {VERSION}")
    if purpose is None:
        problem = f"must be {comp_id} for trading, {comp_id}-DC for drop copies, or {comp_id}-MD for market data"
        raise FieldError(tags.TARGET_COMP_ID, WRONG_COMP_ID, problem)
    if account is None:
        problem = "must be ACCOUNT or ACCOUNT@NAME, each with 1 to 36 of A-Z a-z 0-9 . _ : -"
        raise FieldError(tags.SENDER_COMP_ID, WRONG_COMP_ID, problem)
    has_reset_flag = message.flag(tags.RESET_SEQ_NUM_FLAG)
    if number != 1 and purpose is Purpose.MARKET_DATA:
        raise FieldError(tags.MSG_SEQ_NUM, WRONG_VALUE, "must be 1 for market data; reset the numbers at each Logon")
    if number < 1 or (number != 1 and has_reset_flag):
        raise FieldError(tags.MSG_SEQ_NUM, WRONG_VALUE, "must be 1 in a Logon that resets the numbers")
    heartbeat_s = message.whole(tags.HEART_BT_INT)
    if not 1 <= heartbeat_s <= MAX_HEARTBEAT_S:
        raise FieldError(tags.HEART_BT_INT, WRONG_VALUE, f"must be from 1 to {MAX_HEARTBEAT_S} seconds")
    if message.has(tags.ENCRYPT_METHOD) and message.whole(tags.ENCRYPT_METHOD) != 0:
        raise FieldError(tags.ENCRYPT_METHOD, WRONG_VALUE, "must be 0; use TLS to encrypt")
    cancels = message.flag(tags.CANCEL_ON_DISCONNECT)
    username, password = message.unchecked(tags.USERNAME) or "", message.unchecked(tags.PASSWORD) or ""
    expected = 0
    if number != 1:
        with suppress(FieldError):  # A malformed value is ignored. The client can still send a ResendRequest.
            expected = max(0, message.whole(tags.NEXT_EXPECTED_MSG_SEQ_NUM))
    return Logon(
        sender, target, account, purpose, number, heartbeat_s, has_reset_flag, cancels, username, password, expected
    )
