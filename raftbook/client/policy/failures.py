"""The client's internal errors, and what an error says about a request. Pure.

What the libraries raise at each step, and what the client makes of it:

    step                 raised                                                    becomes
    lookup, connect      DialError; RuntimeError (no thread, or uvloop)            UnreachableError
    proxy                the same; OSError                                         UnreachableError
    TLS handshake        SSLError; ValueError (bad name); anyio's errors; timeout  UnreachableError
    write, read, close   SSLError; RuntimeError (uvloop); anyio's errors; timeout  LostAnswerError
    head, chunks         h11's RemoteProtocolError                                 LostAnswerError
    decompression        DecodingError                                             LostAnswerError
    WebSocket handshake  WebSocketException; EOFError; ValueError (bad port)       UnreachableError
    frames, closing      ConnectionClosed, whatever its cause                      StreamEndedError
    JSON, CBOR           DecodeError; UnicodeDecodeError; RecursionError           `unexpected_answer`

dialled_http.py turns the errors of anyio and of sockets into those of httpx2.
"""

from typing import Final

from raftbook.client.policy.nodes import may_have_been_taken
from raftbook.errors import BusyError, ConfigError, InvalidCommandError, ProblemError, RaftbookError, UnreachableError

SOCKET_ERRORS: Final = (OSError, ValueError, OverflowError, RuntimeError)
"""What socket, ssl, asyncio and uvloop raise if a connection cannot be made or used."""


class UnusableError(RuntimeError):
    """The client is closed, or cannot work in this thread or process. Nothing was sent."""


class LostAnswerError(RaftbookError):
    """A request was sent, at least in part, but not answered. Internal: callers turn it into another error."""

    code = "answer_lost"


class HeldUpError(UnreachableError):
    """A request was not sent, since this program delayed it for too long. Internal: the client builds a new request."""


GIVE_UP: Final = "the client has stopped waiting"
"""The message with which the client cancels its own tasks, as when it is closed.

A submission that is canceled with this message returns its reports, or raises OutcomeUnknownError.
"""


def is_cancellation(error: BaseException) -> bool:
    """Returns whether the caller has canceled the call, as with Ctrl-C. Such an exception is passed on unchanged."""
    return not isinstance(error, Exception) and error.args != (GIVE_UP,)


def lost_if_taken(url: str, problem: ProblemError) -> ProblemError | LostAnswerError:
    """Returns a LostAnswerError if the node may have accepted the commands despite `problem`, or else `problem`."""
    return LostAnswerError(f"{url} answered {problem.code}: {problem}") if may_have_been_taken(problem) else problem


def leaves_doubt(error: BaseException) -> bool:
    """Whether a node may have accepted a request that has ended with this exception."""
    if isinstance(error, ProblemError):
        return error.status < 300 or may_have_been_taken(error)  # A status below 300 means an unreadable success.
    return not (
        isinstance(error, UnreachableError | InvalidCommandError | ConfigError | UnusableError)
        or is_cancellation(error)
    )


def is_too_large(error: object) -> bool:
    """Whether a node or a proxy has refused a whole request for its bytes, or for the number of its commands."""
    if not isinstance(error, ProblemError):
        return False
    return error.status == 413 or (error.code == InvalidCommandError.code and " at a time" in error.detail)


def cause_of(error: BaseException) -> str:
    is_worded = isinstance(error, RaftbookError | UnusableError) or error.args == (GIVE_UP,)
    return str(error) if is_worded else f"{type(error).__name__}: {error}"


def no_slot(waited_s: float) -> ProblemError:
    return ProblemError(
        429,
        BusyError.code,
        f"this call has waited {waited_s:g} s for earlier calls of this client, so nothing was sent; make fewer calls "
        "at once, or use `pipeline` for many commands",
    )


def would_overtake() -> ProblemError:
    return ProblemError(
        429,
        BusyError.code,
        "earlier commands of this client are still pending at another node, so nothing was sent; try again, or use "
        "`client.at(url)` for commands that may overtake them",
    )
