"""A session's `cancel_on_disconnect`: it asks each node for it, and cancels the orders that a failed node has left."""

import asyncio
import logging
from collections.abc import Callable
from contextlib import nullcontext

from raftbook.client.policy.nodes import asked_pause_s, is_passing_fault, may_serve_later
from raftbook.client.policy.timeouts import running_timeout
from raftbook.client.sending.order_connection import STEP_S
from raftbook.client.sending.planner import CallSettings
from raftbook.client.sending.sender import ANSWER_S, ATTEMPT_WAIT_S, DEFAULT_WAIT_S, MAX_WAIT_S, Mode
from raftbook.client.sending.submitting import Submitting
from raftbook.client.transport.health import watching
from raftbook.client.transport.stream_connection import (
    StreamConnection,
    StreamEndedError,
    Streams,
    pause,
    problem_of_message,
)
from raftbook.errors import OutcomeUnknownError, RaftbookError

_log = logging.getLogger("raftbook.client")


class Guard:
    """Has the orders of `account` canceled whenever a connection of its session ends."""

    def __init__(self, account: str, streams: Streams, submitting: Submitting) -> None:
        self._account, self._http, self._nodes, self._submitting = account, streams.http, streams.nodes, submitting
        self._was_accepted = False
        self.owes_cancel = False
        """Whether a node may have failed to cancel the orders. No command may be sent until `cancel_orders` has."""

    async def request(self, stream: StreamConnection, explain: Callable[[str], None]) -> None:
        """Asks for `cancel_on_disconnect` until the node accepts it. Meanwhile `explain` gets the cause of the wait.

        Raises ProblemError for a final refusal. Any other error means that the session must leave this node.
        """
        url, attempts = stream.url, 0
        stream.stay()
        explain(f"{url} has not answered cancel_on_disconnect")
        while True:
            limit = nullcontext() if self._nodes.is_instance else running_timeout(ATTEMPT_WAIT_S + ANSWER_S)
            async with watching(self._http, self._nodes, url), limit:
                await stream.send({"op": "cancel_on_disconnect", "account": self._account})
                while (kind := (message := await stream.receive()).get("type")) != "error":
                    if kind == "cancel_on_disconnect":
                        self._was_accepted = True
                        return
                    if kind == "server_shutdown":
                        raise StreamEndedError(f"{url} is shutting down")
            if not (may_serve_later(refusal := problem_of_message(message)) or is_passing_fault(refusal)):
                raise refusal
            explain(problem := f"{url} has refused cancel_on_disconnect: {refusal}")
            if refusal.status != 429 and not self._nodes.is_instance:
                raise StreamEndedError(problem)
            await pause(attempts := attempts + 1, at_least_s=asked_pause_s(refusal, at_most_s=MAX_WAIT_S))

    def note_loss(self, reason: str) -> None:
        if self._was_accepted and not self._http.is_closed:
            self.owes_cancel = True
            text = "a session with cancel_on_disconnect reconnects (%s), and cancels the orders of %s"
            _log.warning(text, reason, self._account)

    async def cancel_orders(self) -> None:
        """Makes one attempt to cancel the orders that a failed node has left in the book."""
        settings = CallSettings(Mode.CALL, 1, DEFAULT_WAIT_S, DEFAULT_WAIT_S, DEFAULT_WAIT_S)
        try:
            (report,) = await self._submitting.call([{"op": "cancel_all", "account": self._account}], settings)
            self.owes_cancel = report.get("reason") == "submission_expired"
        except RaftbookError as error:
            if not (isinstance(error, OutcomeUnknownError) or may_serve_later(error) or is_passing_fault(error)):
                raise
            await asyncio.sleep(STEP_S)
