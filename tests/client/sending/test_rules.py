"""The sender does what each row of its table says, and SENDING.md shows that table."""

from itertools import count
from pathlib import Path

import pytest

from raftbook.client.policy.failures import LostAnswerError
from raftbook.client.policy.nodes import Nodes
from raftbook.client.sending import rules
from raftbook.client.sending.numbering import Numbering
from raftbook.client.sending.outgoing import Outgoing, Phase
from raftbook.client.sending.rules import RULES, Answer, Case
from raftbook.client.sending.sender import Context, Mode, Sender
from raftbook.client.values.arguments import Forwarded
from raftbook.errors import ProblemError, UnreachableError
from raftbook.vocabulary.stamps import Stamp

ORDER = {"op": "new", "client_order_id": "a1"}
FORWARDED = Forwarded(ORDER, Stamp(9, 1, 0, 0))
ACCEPTED = {"status": "accepted", "origin": "n1.1", "origin_sequence": 1, "log_index": 7, "events": []}
PENDING = ACCEPTED | {"status": "pending", "log_index": None}
TOO_EARLY, NOT_HELD, TOO_LATE = (
    ACCEPTED | {"status": "skipped", "reason": reason} for reason in ("too_early", "not_held", "too_late")
)
LOST = LostAnswerError("it broke")
NO_STAMP = ProblemError(409, "stamp_refused", "too many senders")


def outcome(*answers, mode=Mode.CALL, document=ORDER, has_stamps=True, plans_resend=False):
    """Gives one answer to each copy of a command. Returns what the last one has led to."""
    nodes, numbering, command = Nodes([*"abc"]), Numbering(count(1).__next__), Outgoing(document)
    sender = Sender(Context(nodes, float, int, lambda _: has_stamps), mode, numbering)
    sender.add(command, 6)
    for answer in answers:
        sender.arrive(nodes.current)
        assert sender.take() == [command]
        if plans_resend:
            sender.plan_resend()
        sender.answered(command, answer)
    effects = {
        "has that report": command.report is answers[-1],
        "has failed": command.error is not None,
        "is polled": command.phase is Phase.PENDING,
        "has a new name": numbering.name != 1,
        "goes to the next node": nodes.current != sender.url,
        "is resent later": bool(sender.pause_s),
        "is resent at once": sender.pause_s == 0 and sender.leaving is None,
        "may be taken": command.may_be_taken,
    }
    return ", ".join(effect for effect, holds in effects.items() if holds)


def row(*answers, leads_to, **setting):
    return answers, setting, leads_to


ROWS = {
    (Answer.DEFINITE, None): row(ACCEPTED, leads_to="has that report"),
    (Answer.PENDING, None): row(PENDING, leads_to="is polled, may be taken"),
    (Answer.PENDING, Case.ONCE): row(PENDING, mode=Mode.ONCE, leads_to="has that report, may be taken"),
    (Answer.PENDING, Case.SESSION): row(PENDING, mode=Mode.SESSION, leads_to="goes to the next node, may be taken"),
    (Answer.PENDING_IN_PARTS, None): row(PENDING | {"origin": None}, leads_to="goes to the next node, may be taken"),
    (Answer.PENDING_IN_PARTS, Case.ONCE): row(
        PENDING | {"origin": None}, mode=Mode.ONCE, leads_to="has that report, may be taken"
    ),
    (Answer.TOO_EARLY, None): row(TOO_EARLY, leads_to="is resent at once"),
    (Answer.TOO_EARLY, Case.RESEND_PLANNED): row(
        TOO_EARLY, document=FORWARDED, plans_resend=True, leads_to="is resent at once"
    ),
    (Answer.TOO_EARLY, Case.FORWARDED_IN_DOUBT): row(
        LOST, TOO_EARLY, document=FORWARDED, leads_to="has failed, may be taken"
    ),
    (Answer.TOO_EARLY, Case.FORWARDED): row(TOO_EARLY, document=FORWARDED, leads_to="has that report"),
    (Answer.NOT_HELD, None): row(*[NOT_HELD] * 3, leads_to="has failed, may be taken"),
    (Answer.NOT_HELD, Case.ANOTHER_MAY_HOLD): row(*[NOT_HELD] * 2, leads_to="goes to the next node, may be taken"),
    (Answer.NOT_HELD, Case.FORWARDED): row(
        *[NOT_HELD] * 3, document=FORWARDED, leads_to="has that report, may be taken"
    ),
    (Answer.TOO_LATE, None): row(TOO_LATE, leads_to="has failed, may be taken"),
    (Answer.TOO_LATE, Case.FORWARDED): row(TOO_LATE, document=FORWARDED, leads_to="has that report, may be taken"),
    (Answer.OTHER_ORDER, None): row(
        ACCEPTED | {"order": {"client_order_id": "a2"}}, leads_to="has failed, has a new name, may be taken"
    ),
    (Answer.COPY_REFUSED, None): row(
        LOST, PENDING | {"status": "rejected"}, has_stamps=False, leads_to="has failed, may be taken"
    ),
    (Answer.LOST, None): row(LOST, leads_to="goes to the next node, may be taken"),
    (Answer.UNAVAILABLE, None): row(UnreachableError("it is down"), leads_to="goes to the next node"),
    (Answer.BUSY, None): row(ProblemError(429, "busy", "later"), leads_to="is resent later"),
    (Answer.STAMP_REFUSED, None): row(NO_STAMP, leads_to="has a new name, is resent at once"),
    (Answer.STAMP_REFUSED, Case.IN_DOUBT): row(LOST, NO_STAMP, leads_to="goes to the next node, may be taken"),
    (Answer.STAMP_REFUSED, Case.FORWARDED): row(NO_STAMP, document=FORWARDED, leads_to="has failed"),
    (Answer.FINAL_REFUSAL, None): row(
        LOST, ProblemError(400, "malformed", "no", members={"is_final": True}), leads_to="has failed"
    ),
    (Answer.REFUSAL, None): row(ProblemError(403, "forbidden", "no"), leads_to="has failed"),
    (Answer.FAULT, None): row(ValueError("a bug"), leads_to="has failed, may be taken"),
}


@pytest.mark.parametrize(
    ("kind", "case"), [(kind, case) for kind in Answer for case in (None, *dict(RULES[kind].unless))]
)
def test_each_row_of_the_table_has_its_effect(kind, case):
    answers, setting, leads_to = ROWS[kind, case]
    assert outcome(*answers, **setting) == leads_to


def test_the_manual_shows_the_table_of_the_code():
    rows = [
        f"| {kind} | {doubt} | {step} | {'; '.join(f'{case}: {other}' for case, other in unless)} |".replace("  ", " ")
        for kind, (doubt, step, unless) in RULES.items()
    ]
    assert "\n".join(["|---|", *rows, "\n"]) in Path(rules.__file__).with_name("SENDING.md").read_text("utf-8")
