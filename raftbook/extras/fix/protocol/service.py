"""The interfaces that a FIX session depends on: request handling, outgoing sequence numbers, and the Raft log.

A session sends two kinds of messages. **Reports** are stored in the engine, and can be resent. **Own messages** are all
others, such as heartbeats, and a resend skips them with a gap fill.

If a method here makes the session wait, the implementation must poll the session again when the wait is over.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple, Protocol

from raftbook.extras.fix.codec import kinds, tags
from raftbook.extras.fix.codec.codec import Message, Numbered, Outgoing, outgoing
from raftbook.queries import State
from raftbook.vocabulary.commands import SessionStep

# The values of BusinessRejectReason (380).
OTHER_REASON: Final = 0
UNKNOWN_ID: Final = 1
UNSUPPORTED_KIND: Final = 3


class Reject(NamedTuple):
    """Rejects the incoming message with MsgSeqNum `number` and MsgType `kind`.

    With a `tag`, this is a Reject and `reason` is tag 373. Otherwise it is a BusinessMessageReject, with tag 380.
    """

    number: int
    kind: str
    tag: int | None
    reason: int
    text: str

    def message(self) -> Outgoing:
        is_business = self.tag is None
        return outgoing(
            kinds.BUSINESS_MESSAGE_REJECT if is_business else kinds.REJECT,
            (tags.REF_SEQ_NUM, self.number),
            (tags.REF_TAG_ID, self.tag),
            (tags.REF_MSG_TYPE, self.kind),
            (tags.BUSINESS_REJECT_REASON if is_business else tags.SESSION_REJECT_REASON, self.reason),
            (tags.TEXT, self.text),
        )


class Service(Protocol):
    """Handles a session's requests. `next_incoming` is the MsgSeqNum expected after the given message."""

    def may_take(self, message: Message, /) -> bool:
        """Whether the session may handle this message now. Asked at least once for each message after the Logon."""

    def take(self, message: Message, next_incoming: int, /) -> bool:
        """Handles an application message, once and in order. False if its type is unsupported. May raise FieldError."""

    def reject(self, reject: Reject, next_incoming: int, /) -> None:
        """Sends the reject to the client, either through the Raft log or directly."""


class ReportsLostError(Exception):
    """A report that the client asks for is no longer kept. The client gets this text in a Logout."""


class Numbering(Protocol):
    """Hands out outgoing MsgSeqNums. The session writes a message as soon as it has a number."""

    @property
    def next_outgoing(self) -> int: ...

    def take_own(self) -> int | None:
        """Returns a MsgSeqNum for a message other than a report. After None, the session retries before any report."""

    def take_report(self) -> Numbered | None:
        """Returns the next unsent report with its MsgSeqNum, or None if there is none or it must wait."""

    def first_report(self, first: int, last: int, /) -> Numbered | None:
        """Returns the first report sent with a MsgSeqNum from `first` to `last`, if any. Raises ReportsLostError."""


class Log(Protocol):
    """A session's access to the node and its Raft log. If a call makes the session wait, the node polls it later."""

    @property
    def origin(self) -> str: ...
    @property
    def state(self) -> State: ...

    @property
    def order_refusal(self) -> str:
        """The reason why the node currently refuses new orders, or "" if it accepts them."""

    def may_ask(self, outstanding: int, /) -> bool:
        """Whether the limits allow one more message from the client, given its `outstanding` unexecuted commands."""

    def enter(self, account: str, steps: Sequence[SessionStep], /) -> range:
        """Submits all the commands or none. Returns the node's sequence numbers for them (not MsgSeqNums)."""

    def read(self, size: int, begin: Callable[[], Iterable[bytes]], then: Callable[[Sequence[bytes]], None], /) -> None:
        """Runs the large read `begin` without blocking, and passes its result to `then`. Failure ends the session."""


class OwnNumbers:
    """Counts MsgSeqNums locally, for a session that has no reports to resend, such as market data."""

    def __init__(self, first: int = 1) -> None:
        self.next_outgoing = first

    def take_own(self) -> int:
        self.next_outgoing += 1
        return self.next_outgoing - 1

    def take_report(self) -> None:
        return None

    def first_report(self, _first: int, _last: int, /) -> None:
        return None
