"""The exit codes, and error messages that say what to do next.

Commands raise their errors. The root of all commands (root_group.py) prints them and chooses the exit code.
"""

import os
import re
import shlex
import sys
from collections.abc import Mapping
from enum import IntEnum
from pathlib import Path
from typing import Final

from raftbook.basics.journal import is_journal, with_priority
from raftbook.errors import InvalidCommandError, ProblemError, RaftbookError, UnreachableError
lazy from raftbook.security.redaction import redacted

BROKEN_PIPE_EXIT_CODE: Final = 141
"""The exit code if the output pipe was closed. A shell reports the same for a program killed by SIGPIPE."""


class ExitCode(IntEnum):
    """The exit codes of `raftbook`. Scripts rely on these values."""

    DONE = 0
    FAILED = 1
    """Refused or failed."""
    WRONG_USAGE = 2
    OUTCOME_UNKNOWN = 3
    """Resubmit with the same client order id."""


class WrongUsageError(RaftbookError):
    """Options that are not valid, or that contradict each other."""

    code = "wrong_usage"


def sentence_of(error: RaftbookError) -> str:
    """What happened and what to do next, in the terms of the command line. Pure."""
    if isinstance(error, UnreachableError) and any(";" in reason for reason in error.reasons.values()):
        # A reason with a semicolon comes from a server that answered, and includes advice. So do not suggest starting a
        # node.
        reasons = {url: _DID_NOT_ANSWER.sub(r"\1", reason) for url, reason in error.reasons.items()}
        return "cannot talk to " + ", ".join(f"{url} ({reason})" for url, reason in reasons.items())
    if isinstance(error, ProblemError) and error.code in _NEXT_COMMANDS:
        return f"{error}; {_NEXT_COMMANDS[error.code]}"
    if isinstance(error, InvalidCommandError):
        return _FIELDS_AT_FAULT.sub(lambda match: ", ".join(map(option_of, match[0].split(", "))), str(error))
    sentence = str(error)
    for path, command in (("instruments", "instruments"), ("assets", "asset list"), ("fix/sessions", "fix sessions")):
        sentence = sentence.replace(f"GET /v1/{path} lists", f"`raftbook {command}` lists")
    return sentence.replace("set accept_report_loss", "add --accept-report-loss")


def option_of(field: str) -> str:
    """The option for a field of a command: `--valid-for` for `valid_for_s`; AMOUNT is an argument. Pure."""
    if field in ("amount", "asset", "credit_limit", "node_id"):
        return field.rpartition("_")[2].upper()
    return _OTHER_NAMES.get(field, f"--{field.removesuffix('_s').replace('_', '-')}")


_OTHER_NAMES: Final = {
    "explanation": "--reason",
    "from_account": "--from",
    "answers": "--answer",
    "winners": "--winner",
    "to_account": "--to",
    **{field: field.upper() for field in ("trade_id", "paid_asset", "question")},
}
_DID_NOT_ANSWER: Final = re.compile(r"^.* did not answer \((.*)\)$", re.DOTALL)
"""Matches the error text "NODE did not answer (CAUSE)", and captures the cause."""
_FIELDS_AT_FAULT: Final = re.compile(r"^[a-z_]+(, [a-z_]+)*(?=: )")
"""Matches the field names at the start of an InvalidCommandError's message."""
_NEXT_COMMANDS: Final[Mapping[str, str]] = {
    "invalid_question": "use `raftbook question settle`",
    "no_quorum": "`raftbook cluster status` shows which nodes are missing and how to start them",
    "unauthenticated": "an administrator creates one with `raftbook account create NAME --role read`",
    "unknown_order": "`raftbook orders --account ACCOUNT` lists the orders of an account",
    "unknown_payment": "`raftbook payment REFERENCE` shows whether it was refused",
}
"""Code of a problem -> the command that helps, if the problem's message names none."""


def tell(sentence: str, level: str = "info") -> None:
    """Writes one line to standard error, and hides any secrets in its URLs.

    `level` sets the line's priority if standard error goes to systemd's journal.
    """
    # Escape control characters. They may come from a file that the message quotes.
    shown = "".join(one if one.isprintable() or one == "\n" else repr(one)[1:-1] for one in redacted(sentence))
    line = f"raftbook: {shown}"
    print(with_priority(line, level) if is_journal(sys.stderr, os.environ) else line, file=sys.stderr, flush=True)


def tell_warning(document: Mapping[str, object], line: int | None = None) -> None:
    """Writes the `warning` of a node's answer to standard error, if any. `line` is a line number in an order file."""
    place = "" if line is None else f"line {line}: "
    for sentence in str(document.get("warning", "")).splitlines():
        tell(f"warning: {place}{sentence}")


def start_command(config: str | Path, node_id: str, data_dir: Path | None = None) -> str:
    """The command that starts this node, for messages."""
    folder = f" --data-dir {shlex.quote(str(data_dir))}" if data_dir else ""
    return f"raftbook node start --config {shlex.quote(str(config))} --id {node_id}{folder}"


def tell_gap(complete_from: int | None) -> None:
    if complete_from:
        tell(f"this node does not know everything from before log index {complete_from}; another node may know more")
