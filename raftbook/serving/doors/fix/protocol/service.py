"""What a session needs from the rest: a service for its requests, the numbers of its messages, and the log.

A session sends two kinds of messages. **Reports** are kept somewhere else, and can be resent. **Own messages** are all
others, and a resend skips them with a gap fill.

Where a method here makes the session wait, its owner must poll the session again when the wait is over.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple, Protocol

from raftbook.formats.fix import kinds, tags
from raftbook.formats.fix.codec import Message, Numbered, Outgoing, outgoing
from raftbook.queries import State
from raftbook.vocabulary.commands import SessionStep

# The values of BusinessRejectReason (380).
OTHER_REASON: Final = 0
UNKNOWN_ID: Final = 1
UNSUPPORTED_KIND: Final = 3


class Reject(NamedTuple):
    """The rejection of the message with this `number` and `kind`.

    With a `tag`, it gets a Reject, and `reason` is tag 373. Without, it gets a BusinessMessageReject, and that is 380.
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
    """Answers the requests of a session. `next_incoming` is the number that the session expects after this message."""

    def may_take(self, message: Message, /) -> bool:
        """Whether the session may handle this message now. Asked at least once for each message after the Logon."""

    def take(self, message: Message, next_incoming: int, /) -> bool:
        """Gets each application message once, in order. False if its type is not served. May raise FieldError."""

    def reject(self, reject: Reject, next_incoming: int, /) -> None:
        """Sends the reject, as a report or as an own message."""


class ReportsLostError(Exception):
    """A report that the client asks for is no longer kept. The client gets this text in a Logout."""


class Numbering(Protocol):
    """Gives out the outgoing numbers. The session writes a message as soon as it has its number."""

    @property
    def next_outgoing(self) -> int: ...

    def take_own(self) -> int | None:
        """The number for an own message, or None if that must wait. Meanwhile the session asks for no report."""

    def take_report(self) -> Numbered | None:
        """The next new report. None if there is none, or if it must wait."""

    def first_report(self, first: int, last: int, /) -> Numbered | None:
        """For a resend: the first report that had a number from `first` to `last`. Raises ReportsLostError."""


class Log(Protocol):
    """The node, as a session sees it. If it makes the session wait, it polls the session again later."""

    @property
    def origin(self) -> str: ...
    @property
    def state(self) -> State: ...

    @property
    def order_refusal(self) -> str:
        """The message with which the node refuses new orders, or ""."""

    def may_ask(self, outstanding: int, /) -> bool:
        """Whether the client may send one more message while `outstanding` commands are not executed yet."""

    def enter(self, account: str, steps: Sequence[SessionStep], /) -> range:
        """Submits a prefix of the steps, and returns their sequences. It submits none if they must wait."""

    def read(self, size: int, begin: Callable[[], Iterable[bytes]], then: Callable[[Sequence[bytes]], None], /) -> None:
        """Makes a large read (`values` in slices.py), and calls `then` later. If it fails, it ends the session."""


class OwnNumbers:
    """The Numbering of a session without reports."""

    def __init__(self, first: int = 1) -> None:
        self.next_outgoing = first

    def take_own(self) -> int:
        self.next_outgoing += 1
        return self.next_outgoing - 1

    def take_report(self) -> None:
        return None

    def first_report(self, _first: int, _last: int, /) -> None:
        return None
