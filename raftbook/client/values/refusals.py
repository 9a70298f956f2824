"""Turns the report of a command that was not accepted into an exception. Pure."""

from typing import Final

from raftbook.errors import OutcomeUnknownError, RefusedError
from raftbook.vocabulary.types import Reason
lazy from raftbook.client.values.documents import Report

_OF_THIS_TRY: Final = (Reason.SUBMISSION_EXPIRED, Reason.TOO_MANY_TRANSFERS)


def accepted(report: Report) -> Report:
    """Returns the report if its command was accepted, now or earlier.

    Raises RefusedError for a refusal, and OutcomeUnknownError if the report is `pending` or `skipped`.

    The error's `is_final` is false if the same call may succeed later: it came too late, the venue could not take it
    now, the key lacks a right, or the hold that it names may still be on its way. Repeat such a call with the same id
    or reference. After a final refusal, a new try needs a new one. That never means "unpaid", since
    `duplicate_reference` can follow a payment.
    """
    given: object = report
    if isinstance(given, list) or "transfers" in report:
        raise TypeError("accepted() takes the report of one command; loop over a list, and read a lookup's status")
    if report["status"] == "accepted":
        return report
    if report["status"] != "rejected":
        raise OutcomeUnknownError(
            f"the report is {report['status']}, so the command may or may not run; send it again with the same id",
            positions=[0],
            reports=[report],
        )
    reason = report["reason"]
    may_come = reason == Reason.UNKNOWN_HOLD and "again later" in report.get("detail", "")
    # A reason that the engine does not have is a node's or a gateway's, and is not about the command.
    raise RefusedError(report, is_final=reason in Reason and reason not in _OF_THIS_TRY and not may_come)
