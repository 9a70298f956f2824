"""A sender whose answers a test gives."""

from itertools import count

from raftbook.client.policy.failures import LostAnswerError
from raftbook.client.policy.nodes import Nodes
from raftbook.client.sending.numbering import Numbering
from raftbook.client.sending.outgoing import Outgoing
from raftbook.client.sending.planner import CallSettings, Planner
from raftbook.client.sending.sender import Context, Mode, Sender
from raftbook.errors import ProblemError, UnreachableError

NEW = {"op": "new", "client_order_id": "a1"}
REPLACE = {"op": "replace", "client_order_id": "a1"}
LOST = LostAnswerError("it broke")
DOWN = UnreachableError("it is down")
BUSY = ProblemError(429, "busy", "later", retry_after_s=1)
NO_STAMP = ProblemError(409, "stamp_refused", "too many senders")


def report(word, sequence=1):
    status = word if word in ("accepted", "pending") else "skipped"
    place = {"origin": "n1.1", "origin_sequence": sequence, "log_index": None if word == "pending" else 7}
    return {"status": status, "reason": word, "events": [], **place}


def stamps(commands):
    """The number and `after` of each."""
    return [command.stamp and command.stamp[1:3] for command in commands]


class World:
    def __init__(self, urls="abc"):
        self.now, self.has_stamps, self.numbering, self.nodes = 0.0, True, Numbering(count(1).__next__), Nodes([*urls])
        self.context = Context(self.nodes, lambda: self.now, lambda: int(self.now * 1e9), lambda _: self.has_stamps)

    def session(self, *documents):
        sender = Sender(self.context, Mode.SESSION, self.numbering)
        for document in documents:
            sender.add(Outgoing(document), 6)
        return sender

    def call(self, *documents, mode=Mode.CALL, batch=100):
        self.planner = Planner(self.context, self.numbering, CallSettings(mode, batch, 6, 10, 10), self.now)
        self.sender = self.planner.sender
        self.planner.extend(commands := [*map(Outgoing, documents)])
        return commands

    def step(self, answer):
        """Answers the next request with an error, or with one report for each word. Returns what was asked."""
        self.now += self.sender.pause_s or 0
        request = self.planner.next_post() or self.planner.next_poll()
        asked = request.url, "poll" if request.polls else stamps(request.commands)
        if isinstance(answer, str):
            self.now += request.wait_s * ("pending" in answer)
            answer = [report(word, sequence) for sequence, word in enumerate(answer.split(), 1)]
        self.planner.on_answer(request, answer)
        return asked


FORBIDDEN = ProblemError(403, "forbidden", "no")
AT_ADMISSION = {"status": "rejected", "detail": "no", "log_index": None, "events": []}
