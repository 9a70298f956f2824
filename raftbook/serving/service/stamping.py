# Compiled with mypyc.
"""Checks the stamps of clients, limits their senders, and turns the refusals of stamped commands into submissions.

A stamp gives a command a sender and a number, so that it runs once even if it is sent to several nodes. One node's
refusal is therefore not final: another node may have taken the command. So the refusal goes through the log, and counts
only if no other copy has used the number before.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from hashlib import blake2b
from typing import Final, final

from raftbook.errors import ProblemError, RaftbookError
from raftbook.formats.json.fields import MAX_VALID_FOR_S
from raftbook.security.redaction import redacted
from raftbook.serving.server.formats.problems import malformed, problem_of, stamp_refused
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.node import Service
from raftbook.vocabulary.key_bytes import encode_mark
from raftbook.vocabulary.readers.encoded_orders import Submission
from raftbook.vocabulary.stamp_bytes import MINUTE, AdmissionRefusal, encode_stamp, minute_of
from raftbook.vocabulary.stamps import MAX_NUMBER, Stamp
from raftbook.vocabulary.types import ALL_ACCOUNTS, KEYS_LEVEL, STAMPS_LEVEL

MAX_SENDERS: Final = 250_000
MAX_SENDERS_OF_CALLER: Final = 2_000
"""The maximum number of senders (the names in stamps) that one caller may use at one node.

With this limit, one key cannot reach MAX_SENDERS, even if it uses all 100 nodes that a cluster can have.
"""
MAX_AHEAD_S: Final = MAX_VALID_FOR_S + 600
MAX_DETAIL_BYTES: Final = 640
_MAX_FIELD_BYTES: Final = 96
"""The size limit of the name of the faulty field, in a refusal that is written to the log.

Together with MAX_DETAIL_BYTES, it keeps such a refusal shorter than the longest command that a trader can send.
"""
_ABOUT_THE_COMMAND: Final = (400, 403, 409)


def admission_refusal(caller: Caller, error: RaftbookError) -> AdmissionRefusal:
    """Returns the refusal that is written to the log in place of a stamped command that failed with `error`.

    Raises `error` instead if the fault lies with the request or the node rather than with the command, or if the caller
    may not submit commands at all.
    """
    problem = problem_of(error)
    if problem.status not in _ABOUT_THE_COMMAND or not caller.may_submit:
        raise error
    account = caller.record.accounts[0] if caller.record is not None and caller.record.accounts else ALL_ACCOUNTS
    named = problem.members.get("field")
    field = _loggable(named, _MAX_FIELD_BYTES) if isinstance(named, str) else None
    return AdmissionRefusal(
        caller.key_id, account, problem.status, problem.code, _loggable(problem.detail, MAX_DETAIL_BYTES), field
    )


def with_refusals(
    caller: Caller, allowed: Sequence[Submission], errors: Mapping[int, RaftbookError]
) -> list[Submission]:
    """Reassembles a stamped batch after `NodeExchangeService.sort_out`, with a refusal in place of each error."""
    if errors and not caller.may_submit:
        raise stamp_refused("a key without accounts and a join token can stamp only commands that they may submit")
    rest, count = iter(allowed), len(allowed) + len(errors)
    return [admission_refusal(caller, errors[place]) if place in errors else next(rest) for place in range(count)]


def _loggable(text: str, max_bytes: int) -> str:
    """Redacts and truncates the text. An error may quote an API key that a client put into the wrong field."""
    raw = redacted(text).encode("utf-8", "replace")
    return raw.decode() if len(raw) <= max_bytes else raw[: max_bytes - 3].decode("utf-8", "ignore") + "…"


def final_problem(refusal: AdmissionRefusal) -> ProblemError:
    """Returns the error to send on a WebSocket for a stamped command whose refusal is in the log, and so is final."""
    members: dict[str, object] = {} if refusal.field is None else {"field": refusal.field}
    return ProblemError(refusal.status, refusal.code, refusal.detail, members={**members, "is_final": True})


@final
class _Sender:
    """A sender of stamped commands that has used this node.

    `logged` is the sender's id in the log. `owner` is the caller whose limit of senders it counts against.
    """

    __slots__ = ("logged", "owner", "until")

    def __init__(self, logged: int, owner: str) -> None:
        self.logged = logged
        self.owner = owner
        self.until = 0


@final
class Stamping:
    """Checks the stamps that arrive at one node, encodes them and the keys for the log, and limits the senders.

    A sender counts against its caller's limit while it is in the engine's table of senders, or while one of its
    commands could still add it to that table.
    """

    def __init__(self, service: Service) -> None:
        self._service = service
        self._senders: dict[tuple[str, int], _Sender] = {}
        self._counts: Counter[str] = Counter()
        self._review_at = 0

    def now(self) -> int:
        """Returns the current log time, to pass to `admit`. Once a minute, it also forgets expired senders.

        Raises a 409 problem if the node accepts no stamps.
        """
        if not self._service.takes_stamps:
            raise stamp_refused(f"stamps need a cluster of feature level {STAMPS_LEVEL} (`raftbook cluster upgrade`)")
        now = self._service.log_time_now
        if now >= self._review_at:
            self._review_at = now + MINUTE
            self._senders = {name: one for name, one in self._senders.items() if self._is_live(one, now)}
            self._counts = Counter([one.owner for one in self._senders.values()])
        return now

    def _is_live(self, sender: _Sender, now: int) -> bool:
        """Returns whether the sender has not expired yet, and so still counts against its caller's limit.

        The expiry in the engine's table of senders counts too, since a command sent to another node may have extended
        it. One more minute is allowed for commands that are still on their way to the log.
        """
        row = self._service.state.exchange.senders.rows.get(sender.logged)
        return max(minute_of(sender.until), 0 if row is None else int(row.until)) + 1 >= minute_of(now)

    def mark_of(self, caller: Caller) -> bytes:
        """Returns the mark that precedes the caller's commands in the log. It is empty below KEYS_LEVEL."""
        if self._service.state.exchange.feature_level < KEYS_LEVEL:
            return b""
        return encode_mark(caller.key_id, caller.sees_all)

    def logged_batch(self, caller: Caller, stamp: Stamp, count: int) -> list[bytes]:
        """Checks the stamp of a batch, and returns an encoded stamp for each of its `count` commands.

        The numbers are consecutive, and each command may run only after the previous one.
        """
        sender, first, after, until = stamp
        if first + count - 1 > MAX_NUMBER:
            malformed("stamp", f"the last command would have a number above {MAX_NUMBER}; use a new sender")
        logged = self.admit(caller, sender, until, self.now())
        return [encode_stamp(logged, first + at, first + at - 1 if at else after, until) for at in range(count)]

    def admit(self, caller: Caller, sender: int, until: int, now: int) -> int:
        """Checks a client's stamp, and returns its sender's id in the log.

        Raises a 409 problem if `until` is out of range, or if there are too many senders.
        """
        if not now <= until <= now + MAX_AHEAD_S * 1_000_000_000:
            raise stamp_refused(f"until must lie within the {MAX_AHEAD_S} s after the log time, which is {now} ns")
        known = self._senders.get((caller.key_id, sender))
        if known is None:
            known = self._add(caller, sender)
        known.until = max(known.until, until)
        return known.logged

    def _add(self, caller: Caller, sender: int) -> _Sender:
        # The sender's id in the log is a hash of the key id and the sender. Leave out the client's address, since each
        # node may see a different one. Keep 62 bits, since compiled code is fastest with integers of up to that size.
        logged = int.from_bytes(blake2b(f"{caller.key_id} {sender}".encode(), digest_size=8).digest()) >> 2
        rows = self._service.state.exchange.senders.rows
        if logged not in rows:
            if self._counts[caller.name] >= MAX_SENDERS_OF_CALLER:
                raise stamp_refused(f"{caller.name} has {MAX_SENDERS_OF_CALLER} senders, which is the limit")
            if max(len(rows), len(self._senders)) >= MAX_SENDERS:
                raise stamp_refused(f"the cluster has {MAX_SENDERS} senders, which is the limit")
        self._counts[caller.name] += 1
        added = self._senders[caller.key_id, sender] = _Sender(logged, caller.name)
        return added
