"""Sessions in scripts. `1.3` is the session 1 with the connection 3.

logon alice[@desk2] seen=0 [drop_copy] [reset] [cancel] [at=n2.1] [ticket=1] [out=5] [not_after=60]
1.3 in=2 [name=b] [side=buy] [symbol=…] [order_type=…] [time_in_force=…]: alice replace a quantity=4
1.3 in=2 refusal TEXT
1.3 in=2 mark reports|own out=5
1.3 logoff [in=2] [out=5] [orderly]
session 1 end|reset|forget [refuses_loss] [not_after=60]
outbox 1                                 shows the reports that are kept, with their outgoing numbers
"""

import re

from raftbook.engine import Exchange, Malformed, OrderType, Side, TimeInForce
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import (
    LoggedCommand,
    SessionControl,
    SessionLogoff,
    SessionLogon,
    SessionMark,
    SessionRefusal,
    SessionRequest,
)
from raftbook.vocabulary.events import SessionReport
from raftbook.vocabulary.types import SessionAction, SessionType
from tests.engine.script_commands import parse_command, parse_time

WORDS = {"side": Side, "order_type": OrderType, "time_in_force": TimeInForce}
NUMBERS = {"in": "next_incoming", "out": "next_outgoing", "seen": "connection", "ticket": "ticket"}
FLAGS = {"reset": "resets", "cancel": "cancel_on_disconnect"}


def parse_logged(line: str) -> LoggedCommand:
    """As `parse_command`, also for the commands of sessions. A term that the command lacks is a TypeError."""
    if not re.match(r"(logon|session|\d+\.\d+) ", line):
        return parse_command(line)
    head, _, inner = line.partition(": ")
    named = dict(_term(*word.split("=")) for word in head.split() if "=" in word)
    first, *words = [word for word in head.split() if "=" not in word]
    if first == "logon":
        account, _, suffix = words.pop(0).partition("@")
        session_type = SessionType.DROP_COPY if "drop_copy" in words else SessionType.TRADING
        flags = {FLAGS[word]: True for word in words if word != "drop_copy"}
        return SessionLogon(account, suffix or None, session_type, **{"origin": "n1.1", "ticket": 0, **flags, **named})
    if first == "session":
        return SessionControl(int(words[0]), SessionAction[words[1].upper()], "refuses_loss" in words, **named)
    connection = [int(number) for number in first.split(".")]
    match words:
        case []:
            command = parse_command(inner)
            raw = b"\xff" if isinstance(command, Malformed) else encode_command(command)
            return SessionRequest(*connection, command=raw, **named)
        case ["refusal", *text]:
            return SessionRefusal(*connection, note=" ".join(text), **named)
        case ["mark", ("reports" | "own") as what]:
            return SessionMark(*connection, sends_reports=what == "reports", **named)
        case ["logoff"] | ["logoff", "orderly"]:
            return SessionLogoff(*connection, is_orderly="orderly" in words, **named)
    raise ValueError(f"no command: {line}")


def _term(name: str, text: str) -> tuple[str, object]:
    if name in NUMBERS:
        return NUMBERS[name], int(text)
    if name in WORDS:
        return name, WORDS[name][text.upper()]
    return {"at": "origin"}.get(name, name), parse_time(text) if name == "not_after" else text


def render_outbox(exchange: Exchange, session_id: int) -> list[str]:
    """`report 2 as 4: 7-1 trade a …`: its number, its outgoing number, and the log index and number of its event."""
    outbox = exchange.sessions.get(session_id).outbox
    outgoing, number = {}, outbox.first_resendable
    while (found := outbox.numbered_from(number)) is not None:
        outgoing[found[1]], number = found[0], found[0] + 1
    lines = [f"  lost below {outbox.first_resendable}"] if outbox.first_resendable > 1 else []
    for report_number in range(outbox.first, outbox.end):
        sent_as = f" as {outgoing[report_number]}" if report_number in outgoing else ""
        lines.append(f"  report {report_number}{sent_as}: {_render_report(outbox.report(report_number))}")
    return lines or ["  empty"]


def _render_report(report: SessionReport) -> str:
    words = [f"{report.log_index}-{report.event_number}", report.kind.label, report.reason, report.note, report.name]
    words += [f"(was {report.former_name})"] if report.former_name else []
    words += ["duplicate"] if report.duplicate else []
    words += [] if report.canceled_count is None else [f"{report.canceled_count} orders"]
    if report.fill is not None:
        words.append(f"{report.fill.quantity} @ {report.fill.price} as {'maker' if report.fill.is_maker else 'taker'}")
        words += [] if report.fill.fee is None else [f"for a fee of {report.fill.fee.mantissa}"]
    words += [f"of event {report.fill_event_number}"] if report.fill_event_number else []
    if (order := report.order) is not None:
        amounts = f"filled {order.filled_quantity}, leaves {order.leaves_quantity}"
        words.append(f"[#{order.order_id} {amounts}, {order.status.label}]")
    return " ".join(filter(None, words))
