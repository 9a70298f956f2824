# Compiled with mypyc.
"""A command on its way through the desk, and back with its answer."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Sequence
from typing import Any, Final, final

from mypy_extensions import mypyc_attr

from raftbook.errors import RaftbookError
from raftbook.formats.json import Json
from raftbook.serving.desk.caller import Caller
from raftbook.serving.server.formats.problems import unexpected
from raftbook.vocabulary.execution import Report

SUBMISSION_WAIT_S: Final = 6.0
"""How long a command waits for its report by default. It is a little longer than a command is valid by default, so that
the usual answer is final."""


@final
@mypyc_attr(acyclic=True)
class Request:
    """`command` is a Command, or what `Visit.command_of` returned. Only the door reads `label`.

    The answer is either `report` or `problem`. After `wait_s`, the report says `pending`.
    """

    __slots__ = ("caller", "command", "label", "problem", "report", "wait_s")

    def __init__(self, command: Any, wait_s: float, label: object) -> None:
        self.command = command
        self.wait_s = wait_s
        self.label = label
        self.caller: Caller | None = None
        """Set it if the command came with a key of its own, and was counted as a request. Else it is the visit's."""
        self.report: Report | Json | None = None
        """Write it with `Visit.writer`, which leaves out what the caller may not see. A shard's report is JSON."""
        self.problem: RaftbookError | None = None

    def take_problem(self) -> RaftbookError:
        """The problem, to be raised. Its traceback will refer to this request, which must not refer back to it."""
        problem, self.problem = self.problem, None
        assert problem is not None, "an answer is a report or a problem"
        return problem


Answer = Callable[[Sequence[Request]], None]
"""Tells a client the answers to these requests. It must not raise."""


def refused(requests: Sequence[Request], error: Exception) -> Sequence[Request]:
    """The requests, each with the error as its answer."""
    problem = error if isinstance(error, RaftbookError) else unexpected(error)
    # Its traceback refers to the frames that have the requests, and a node's garbage collector would not find them.
    problem.__traceback__ = problem.__context__ = problem.__cause__ = None
    for request in requests:
        request.problem = problem
    return requests


def random_client_order_id() -> str:
    return f"gw-{secrets.token_hex(12)}"
