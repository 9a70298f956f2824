# Compiled with mypyc.
"""The record of one client's command while the service handles it. It also carries the report or error back."""

import secrets
from collections.abc import Callable, Sequence
from typing import Any, Final, final

from mypy_extensions import mypyc_attr

from raftbook.errors import RaftbookError
from raftbook.formats.json import Json
from raftbook.serving.server.formats.problems import unexpected
from raftbook.serving.service.caller import Caller
from raftbook.vocabulary.execution import Report
from raftbook.vocabulary.stamps import Stamp

SUBMISSION_WAIT_S: Final = 6.0
"""The default time to wait for a command's report. It is a little longer than a command's default time limit, so that
the usual answer is final.
"""


@final
@mypyc_attr(acyclic=True)
class CommandRequest:
    """One command of a client, and later its answer.

    `command` is a Command, or the result of `CommandChannel.command_of`. `label` is for the interface's own use. The
    answer is either `report` or `problem`. If the command is not executed within `wait_s`, the report says `pending`.
    """

    __slots__ = ("caller", "command", "label", "problem", "report", "stamp", "wait_s", "warning")

    def __init__(self, command: Any, wait_s: float, label: object, stamp: Stamp | None = None) -> None:
        self.command = command
        self.wait_s = wait_s
        self.label = label
        self.stamp = stamp
        """The stamp as the client sent it, or None.

        If a stamped command is refused, `command` becomes an AdmissionRefusal, since that must go through the log.
        """
        self.caller: Caller | None = None
        """The caller, if the command came with its own key. Such a command has already been counted against the rate
        limits. None means the caller of the channel.
        """
        self.report: Report | Json | None = None
        """The command's report, as JSON if it is from a shard.

        Write it with `CommandChannel.writer`, which leaves out what the caller may not see.
        """
        self.problem: RaftbookError | None = None
        self.warning: str | None = None
        """The warning that the report gets if the command is accepted. It was found before the command ran."""

    def take_problem(self) -> RaftbookError:
        """Removes and returns the problem. Raising it while the request holds it would form a reference cycle."""
        problem, self.problem = self.problem, None
        assert problem is not None, "an answer is a report or a problem"
        return problem


Answer = Callable[[Sequence[CommandRequest]], None]
"""A callback that sends the answers of these requests to the client. It must not raise."""


def refused(requests: Sequence[CommandRequest], error: Exception) -> Sequence[CommandRequest]:
    """Sets the error as the answer of each request, and returns the requests."""
    problem = error if isinstance(error, RaftbookError) else unexpected(error)
    # Avoid a reference cycle, which a node's garbage collector would miss: the traceback's frames hold the requests.
    problem.__traceback__ = problem.__context__ = problem.__cause__ = None
    for request in requests:
        request.problem = problem
    return requests


def random_client_order_id() -> str:
    return f"gw-{secrets.token_hex(12)}"
