"""The rules of a session as scripts. `>` is what the client sends, `<` what it must get next, and `+` passes time."""

import random

import pytest

from raftbook.extras.fix.codec.codec import LongMessage, Numbered, Outgoing, Reader, framed_bytes
from raftbook.extras.fix.protocol.service import OwnNumbers, ReportsLostError
from raftbook.extras.fix.protocol.session import BYTES_A_POLL, Now, SessionProtocol
from tests.support.fix_text import has, stamp, texts_of, wire
from tests.tiers import seeds

START_S = 1_800_000_000
LOGON = "> 35=A|34=1|98=0|108=10; < 35=A|34=1|108=10"


class ScriptedService(OwnNumbers):
    """A Service and a Numbering. Each D gets a report."""

    def __init__(self, expected=1, *, awaits_resend=False, first_outgoing=1) -> None:
        super().__init__()
        self.first_outgoing = first_outgoing
        self.time_s, self.heard, self.reports, self.sent = 0.0, [], [], []
        self.is_paused = self.lacks_mark = self.has_forgotten = False
        self.has_room, self.expected, self.awaits_resend = True, expected, awaits_resend
        self.session = SessionProtocol("X", 5, self.now)

    @property
    def now(self) -> Now:
        return Now(self.time_s, int((START_S + self.time_s) * 1e9))

    def may_take(self, _message):
        return not self.is_paused and (self.awaits_resend or not self.reports)

    def take(self, message, _next_incoming):
        if message.kind == "D":
            self.reports.append(f"11={message.text(11)}\x01".encode())
        return message.kind == "D"

    def reject(self, reject, _next_incoming):
        self.session.send(reject.message())

    def take_own(self):
        return None if self.lacks_mark else super().take_own()

    def take_report(self):
        if not self.reports:
            return None
        self.sent.append(Numbered(super().take_own(), "8", self.reports.pop(0), self.now.wall_ns))
        return self.sent[-1]

    def first_report(self, first, last):
        if self.has_forgotten:
            raise ReportsLostError("lost")
        return next((report for report in self.sent if first <= report.number <= last), None)

    def poll(self) -> None:
        while True:
            self.heard += texts_of(self.session.poll(self.now, has_room=self.has_room))
            if logon := self.session.take_logon():
                self.next_outgoing = self.first_outgoing
                if logon.account == "eve":
                    self.session.refuse("no")
                else:
                    self.session.accept(self.now, self, self, self.expected, awaits_resend=self.awaits_resend)
            elif self.session.due_at_s > self.time_s:
                return

    def run(self, script: str) -> None:
        """Nothing may come that the script does not name."""
        self.poll()
        for step in script.split("; "):
            sign, text = step[0], step[2:].replace("NOW", stamp(START_S + self.time_s))
            assert sign == "<" or not self.heard, (step, self.heard)
            if sign == "<":
                assert has(self.heard.pop(0), text), step
            elif sign == "+":
                until_s = self.time_s + float(text)
                while self.session.due_at_s <= until_s:
                    self.time_s = self.session.due_at_s
                    self.poll()
                self.time_s = until_s
            elif sign == ">":
                usual = {"49": "alice", "56": "X", "52": stamp(START_S + self.time_s)}
                header = "".join(f"|{tag}={value}" for tag, value in usual.items() if f"|{tag}=" not in text)
                self.session.receive(wire(text + header))
            elif sign == "!":
                self.session.receive(text.encode())
            self.poll()
        assert (self.heard, self.session.is_closed) == ([], script.endswith("closed"))


DUP = "43=Y|122=NOW"
LATE = stamp(START_S + 121)
DAMAGED = wire("35=0|34=2").decode().replace("34=2", "34=3")
SCRIPTS = {
    "logout": f"{LOGON}; > 35=5|34=2; < 35=5|34=2; closed",
    "no logon in time": "+ 5; closed",
    "garbage first": "! GET /; closed",
    "not a logon": "> 35=0|34=1; closed",
    "bad interval": "> 35=A|34=1|108=0; < 35=5|34=1; closed",
    "interval too long": "> 35=A|34=1|108=3601; < 35=5|34=1; closed",
    "next expected number": "> 35=A|34=1|108=3600|141=N|789=7; < 35=A|34=1|108=3600",
    "bad clock": f"> 35=A|34=1|108=1|52={LATE}; < 35=5; closed",
    "unknown target": "> 35=A|34=1|108=1|56=Y; < 35=5; closed",
    "market data begins at 1": "> 35=A|34=2|108=1|56=X-MD; < 35=5; closed",
    "refused": "> 35=A|34=1|108=1|49=eve; < 35=5|58=no; closed",
    "refused while continuing": "> 35=A|34=7|108=1|49=eve; closed",
    "logon too high": f"> 35=A|34=3|108=9; < 35=A; < 35=2|7=1|16=0; > 35=4|34=1|{DUP}|123=Y|36=3; "
    "> 35=1|34=4|112=a; < 35=0|112=a",
    "reset": f"{LOGON}; > 35=0|34=2; > 35=A|34=1|108=9|141=Y; < 35=A|34=1|141=Y; > 35=1|34=2|112=a; < 35=0|34=2",
    "second logon": f"{LOGON}; > 35=A|34=2|108=9; < 35=5; closed",
    "too low": f"{LOGON}; > 35=0|34=1|{DUP}; > 35=0|34=1; < 58=MsgSeqNum too low, expecting 2 but received 1; closed",
    "early messages wait": f"{LOGON}; > 35=D|34=3|11=b; < 35=2|7=2|16=0; > 35=D|34=4|11=c; > 35=D|34=2|{DUP}|11=a; "
    f"< 11=a; < 11=b; < 11=c; > 35=D|34=3|{DUP}|11=b; > 35=0|34=6; < 35=2|7=5",
    "early logout": f"{LOGON}; > 35=5|34=9; < 35=5; closed",
    "early resend request": f"{LOGON}; > 35=2|34=3|7=1|16=0; < 35=4|34=1|36=2; < 35=2|7=2; > 35=0|34=2|{DUP}; "
    "> 35=1|34=4|112=a; < 112=a",
    "resend": f"{LOGON}; > 35=D|34=2|11=a; < 34=2; > 35=1|34=3|112=a; < 34=3; > 35=1|34=4|112=a; < 34=4; + 1; "
    f"> 35=2|34=5|7=1|16=99; < 35=4|34=1|43=Y|123=Y|36=2; < 35=8|34=2|43=Y|122={stamp(START_S)}|11=a; < 34=3|36=5",
    "resend of nothing": f"{LOGON}; > 35=2|34=2|7=2|16=0; < 35=3|371=7|373=5",
    "sequence reset": f"{LOGON}; > 35=4|34=0|36=1; < 35=3|45=0|373=5; > 35=4|34=0|36=25; > 35=1|34=25|112=a; < 112=a",
    "silence": f"{LOGON}; + 9.9; + 0.1; < 35=0; + 4.9; + 0.1; < 35=1; + 9.9; + 0.1; closed",
    "test answered": f"{LOGON}; + 15; < 35=0; < 35=1; > 35=0|34=2; + 10; < 35=0",
    "wrong sender": f"{LOGON}; > 35=0|34=2|49=bob; < 35=3|373=9; < 35=5; closed",
    "wrong target": f"{LOGON}; > 35=0|34=2|56=Y; < 35=3|371=56|373=9; < 35=5; closed",
    "too long": f"{LOGON}; ! 8=FIX.4.4\x019=65536\x01; closed",
    "wrong checksum first": f"! {DAMAGED}; closed",
    "wrong checksum": f"{LOGON}; ! {DAMAGED}; > 35=1|34=2|112=a; < 112=a",
    "empty and repeated": f"{LOGON}; > 35=D|34=2|11=; < 371=11|373=4; > 35=D|34=3|11=a|11=b; < 371=11|373=13",
    "wrong time": f"{LOGON}; > 35=0|34=2|52={LATE}; < 35=3|373=10; < 35=5; closed",
    "resent before it was sent": f"{LOGON}; > 35=0|34=1|43=Y|122={LATE}; < 373=10; < 35=5; closed",
    "resent without its time": f"{LOGON}; > 35=0|34=1|43=Y; < 371=122|373=1; > 35=0|34=2",
    "garbage": f"{LOGON}; ! 8=FIX garbage; > 35=1|34=2|112=a; < 112=a",
    "rejects count": f"{LOGON}; > 35=D|34=2; < 35=3|45=2|371=11|372=D|373=1; > 35=*|34=3; < 373=11; > 35=B|34=4; "
    "< 35=j|45=4|380=3; > 35=3|34=5|45=1; > 35=D|34=6|11=a|9999=|9999=b; < 35=8",
}


@pytest.mark.parametrize("name", SCRIPTS)
def test_the_session_sends_the_messages_that_the_script_expects(name):
    ScriptedService().run(SCRIPTS[name])


@pytest.mark.parametrize(("cause", "value"), [("lacks_mark", True), ("has_room", False), ("is_paused", True)])
def test_a_paused_session_keeps_answers_in_order_and_does_not_time_out_the_client(cause, value):
    venue = ScriptedService()
    venue.run("> 35=A|34=1|108=100; < 35=A")
    setattr(venue, cause, value)
    venue.run("> 35=1|34=2|112=a; > 35=D|34=3|11=b; > 35=1|34=4|112=c; + 99")
    venue.time_s += 500
    setattr(venue, cause, not value)
    venue.run("< 112=a|34=2; < 11=b|34=3; < 112=c|34=4")


def test_new_reports_wait_up_to_a_second_for_a_resend_request():
    for script in ("+ 0.9; + 0.1; < 11=a", "> 35=2|34=6|7=1|16=0; < 35=4; < 11=a"):
        venue = ScriptedService(5, awaits_resend=True)
        venue.reports.append(b"11=a\x01")
        venue.run(f"> 35=A|34=5|108=10; < 35=A; < 35=1; {script}")


@pytest.mark.parametrize(
    "script",
    [
        "> 35=A|34=5|108=10; < 35=A; < 35=1|112=1; > 35=0|34=6; > 35=0|34=7|112=other",
        f"> 35=A|34=7|108=10; < 35=A; < 35=2|7=5; < 35=1|112=1; > 35=4|34=5|{DUP}|123=Y|36=8",
    ],
)
def test_new_reports_stop_waiting_when_the_client_answers_the_test_request_after_the_logon(script):
    venue = ScriptedService(5, awaits_resend=True)
    venue.reports.append(b"11=a\x01")
    venue.run(f"{script}; > 35=0|34=8|112=1; < 11=a")


RESENT = "< 35=8|34=2|43=Y|11=a; < 35=4|34=3|43=Y|123=Y|36=5"


@pytest.mark.parametrize(
    "script",
    [
        f"> 35=A|34=5|108=10|789=2; < 35=A|34=4|789=6; {RESENT}; < 34=5|11=new",
        "> 35=A|34=5|108=10|789=4; < 35=A|34=4|789=6; < 34=5|11=new",
        "> 35=A|34=5|108=10|789=5; < 35=A|34=4|789=6; < 34=5|11=new",
        "> 35=A|34=5|108=10|789=x; < 35=A|34=4; < 34=5|11=new",
        "> 35=A|34=5|108=10|789=-2; < 35=A|34=4; < 34=5|11=new",
        (
            f"> 35=A|34=7|108=10|789=2; < 35=A|789=5; {RESENT}; < 35=1|34=5; < 11=new; > 35=D|34=5|{DUP}|11=b; < 11=b; "
            f"> 35=4|34=6|{DUP}|123=Y|36=8; > 35=1|34=8|112=c; < 35=0|112=c"
        ),
        "> 35=A|34=7|108=10|789=4; < 35=A|789=5; < 35=1; < 11=new; > 35=0|34=8|112=4; < 35=2|7=5|16=0",
    ],
    ids=["missed", "none missed", "one too high", "malformed", "negative", "both have missed", "no resend"],
)
def test_a_logon_with_the_next_expected_number_gets_missed_reports_before_new_ones(script):
    venue = ScriptedService(5, first_outgoing=4)
    venue.sent.append(Numbered(2, "8", b"11=a\x01", venue.now.wall_ns))
    venue.reports.append(b"11=new\x01")
    venue.may_take = lambda _: True
    venue.run(script)


FILL = f"35=4|{DUP}|123=Y"


@pytest.mark.parametrize(
    "script",
    [
        f"> 35=A|34=5|108=10|789=4; < 35=A|789=6; > {FILL}|34=6|36=8; < 35=2|7=6|16=0; > 35=D|34=6|{DUP}|11=a; < 11=a",
        (
            f"> 35=A|34=6|108=10|789=5; < 35=A|789=5; < 35=1; > {FILL}|34=5|36=8; < 35=2|7=5|16=0; "
            f"> 35=D|34=5|{DUP}|11=a; < 11=a"
        ),
        (
            f"> 35=A|34=5|108=10|789=4; < 35=A; > 35=D|34=7|11=b; < 35=2|7=6; > {FILL}|34=6|36=8; < 35=2|7=6; "
            f"> 35=D|34=6|{DUP}|11=a; < 11=a; < 11=b"
        ),
        f"> 35=A|34=5|108=10|789=4; < 35=A; > {FILL}|34=6|36=8; < 35=2; > {FILL}|34=6|36=8; > 35=D|34=8|11=a; < 11=a",
        f"> 35=A|34=6|108=10|789=4; < 35=A; < 35=1; > {FILL}|34=5|36=7; > 35=D|34=7|11=a; < 11=a",
        f"> 35=A|34=5|108=10; < 35=A; > {FILL}|34=6|36=8; > 35=D|34=8|11=a; < 11=a",
    ],
    ids=["in sequence", "ahead", "after a request", "repeated", "up to the logon", "without 789"],
)
def test_a_gap_fill_that_answers_789_and_skips_numbers_after_the_logon_counts_only_when_repeated(script):
    """QuickFIX/Go sends such a gap fill instead of its stored requests."""
    ScriptedService(5, first_outgoing=4).run(script)


@pytest.mark.parametrize(("field", "then"), [("|789=4", "> 35=D|34=7|11=b; < 11=b"), ("", "< 35=3|371=36")])
def test_an_empty_gap_fill_is_ignored_only_after_a_logon_with_789(field, then):
    """QuickFIX/J sends one after the requests that it has stored since its Logon."""
    script = f"> 35=A|34=5|108=10{field}; < 35=A; > 35=D|34=6|{DUP}|11=a; < 11=a; > {FILL}|34=7|36=7; {then}"
    ScriptedService(5, first_outgoing=4).run(script)


def test_a_resend_request_for_a_lost_report_ends_the_session():
    venue = ScriptedService()
    venue.has_forgotten = True
    venue.run(f"{LOGON}; > 35=2|34=2|7=1|16=0; < 35=5|58=lost; closed")


def test_a_reject_from_the_client_is_recorded_and_gets_no_answer():
    venue = ScriptedService()
    venue.run(f"{LOGON}; > 35=3|34=2|45=1|58=why; > 35=j|34=3|45=1")
    assert venue.session.notes == ["the client rejected message 1: why", "the client rejected message 1: no text"]


def test_up_to_a_thousand_messages_after_a_sequence_gap_are_buffered():
    venue = ScriptedService()
    venue.run(f"{LOGON}; > 35=0|34=3; < 35=2; " + "; ".join(f"> 35=0|34={n}" for n in (*range(4, 1_010), 2)))
    assert venue.session.next_incoming == 1_003


def test_messages_buffered_after_a_sequence_gap_use_bounded_memory():
    venue = ScriptedService()
    venue.run(f"{LOGON}; > 35=0|34=3; < 35=2; " + "; ".join(f"> 35=0|34={n}|58={'x' * 60_000}" for n in range(4, 24)))
    assert venue.session.held_bytes <= 1 << 20


@pytest.mark.parametrize("seed", seeds(300, quick=5))
def test_random_messages_raise_no_exception_and_leave_no_gap_in_sequence_numbers(seed):
    draw, venue = random.Random(seed), ScriptedService()
    venue.run(LOGON)
    for _ in range(100):
        tags = draw.sample(["7", "16", "36", "11", "112", "123", "43", "122", "141", "45"], draw.randrange(6))
        more = "".join(f"|{tag}={draw.choice(['', 'Y', 'N', '0', '1', '-1', '40', stamp(START_S)])}" for tag in tags)
        number = venue.session.next_incoming + draw.choice([0, 0, 0, 1, 2])
        venue.session.receive(wire(f"35={draw.choice('01234Dj*')}|34={number}|49=alice|56=X|52={stamp(START_S)}{more}"))
        venue.poll()
    numbers = [text.split("|")[1] for text in venue.heard if not has(text, "43=Y")]
    assert numbers == [f"34={number}" for number in range(2, venue.next_outgoing)]


def test_a_long_message_is_written_in_chunks_without_other_messages_in_between():
    venue, reader = ScriptedService(), Reader()
    session = venue.session
    session.receive(wire(f"35=A|49=alice|56=X|34=1|52={stamp(START_S)}|98=0|108=10"))
    venue.poll()
    pieces = [b"58=", *(bytes([letter]) * BYTES_A_POLL for letter in b"ab\xff"), b"", b"\x01"]
    session.send_long(LongMessage("W", pieces))
    session.send(Outgoing("0", ""))
    written = list(iter(lambda: session.poll(venue.now), b""))
    assert max(map(len, written)) < 2 * BYTES_A_POLL
    whole, _, heartbeat = b"".join(written).rpartition(b"8=FIX")
    body = whole[whole.index(b"35=") : -len(b"10=000\x01")]
    assert body.endswith(b"".join(pieces))
    assert whole == framed_bytes(body)
    reader.feed(b"8=FIX" + heartbeat)
    assert (reader.read().whole(34), session.backlog_bytes) == (3, 0)
