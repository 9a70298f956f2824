"""The short form of the log, for a person at a terminal: `09:11:25 n1 is the leader (term 1)`.

The terminal may be the only log. So an event keeps its text and all its values, unless a table below says otherwise.
"""

import logging
import os
import re
import textwrap
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final, TextIO

from raftbook.security.client_addresses import is_loopback
from raftbook.security.redaction import redacted

narrator: Final = logging.getLogger("raftbook.terminal")
"""Logs explanations that only the short form shows."""
narrator.propagate = False

FOLD_S: Final = 30.0
"""The maximum delay before the count of a repeated event is shown."""

ROUTINE: Final = ("websocket asked for", "connection open", "connection closed", "snapshot written")
"""The events that are hidden at level info."""

_SENTENCES: Final = {
    "node started": ("{node} of {cluster} is running. Ctrl-C stops it.", "api_address applied_index origin tls"),
    "instance ready": ("Your instance of {cluster} is ready. Ctrl-C stops it.", ""),
    "new leader": ("{leader} is the leader (term {term})", "before"),
    "peer_connected": ("peer_connected {peer}", "dialled fresh start"),
    "peer_disconnected": ("peer_disconnected {peer}", ""),
    "peer_not_connected": ("peer_not_connected {peer}", ""),
    "books taken": ("books taken from {url}", ""),
    "request": ("{method} {path} got {status} in {took_ms} ms, request {request_id}", ""),
}
"""Maps an event to its sentence and the names of the values to omit. All other values follow the sentence."""
_BLOCKS: Final = ("node started", "instance ready")
_LABELS: Final = {"page": "page, API", "peer_address": "for peers", "fix_address": "FIX"}
_NOT_VALUES: Final = ("event", "level", "logger", "timestamp", "node", "exception")
_CAUSES: Final = ("reason", "problem", "error", "detail", "why")
_GENERATED_ID: Final = re.compile(r"[0-9a-f]{12}-[0-9]+")
_INDENT: Final = " " * len("09:11:25 ")
_COLOURS: Final = {"WARNING": "33", "ERROR": "31", "CRITICAL": "1;31"}


def is_narrating() -> bool:
    """Whether this process shows info events in the short form, such as the summary at startup."""
    return bool(narrator.handlers) and narrator.isEnabledFor(logging.INFO)


def short_text(_logger: object, _method: str, fields: Mapping[str, Any]) -> str:
    """Renders a log event as short text, without its time.

    The `fix` field and a traceback get lines of their own. So does each value of an event in _BLOCKS.
    """
    event = text = str(fields["event"])
    values = {name: value for name, value in fields.items() if name not in _NOT_VALUES}
    if values.get("node_id") == fields["node"]:
        del values["node_id"]
    if event == "request" and not _remote_host(fields):
        values.pop("client", None)
    with suppress(KeyError):  # The event has no sentence, or lacks a value for it.
        sentence, left_out = _SENTENCES[event]
        text = sentence.format_map(fields)
        done = [*re.findall(r"{(\w+)}", sentence), *left_out.split()]
        values = {name: value for name, value in values.items() if name not in done and value is not None}
    if event in _BLOCKS:
        names = sorted(values, key=lambda name: name != "page")
        lines = [text, *(f"{_LABELS.get(name, name).replace('_', ' '):10} {_plain(values[name])}" for name in names)]
    else:
        level = [] if fields["level"] == "info" else [fields["level"]]
        text = ": ".join([*level, text, *(str(values.pop(name)) for name in _CAUSES if values.get(name))])
        fix = [f"fix: {values.pop('fix')}"] if "fix" in values else []
        pairs = (f"{name}={_quoted(_plain(value))}" for name, value in values.items())
        lines = [" ".join([f"{text};", *pairs]) if values else text, *fix]
    lines += str(fields.get("exception", "")).splitlines()
    return "\n".join(_escaped(redacted(line)) for line in lines)


def _plain(value: object) -> str:
    return ",".join(map(str, value)) if isinstance(value, list | tuple) else str(value)


def _quoted(text: str) -> str:
    return repr(text) if " " in text or not text else text


def _escaped(text: str) -> str:
    """Escapes control characters, so that a client's text cannot control the terminal or forge a log line."""
    return text if text.isprintable() else "".join(one if one.isprintable() else repr(one)[1:-1] for one in text)


class TerminalHandler(logging.StreamHandler[TextIO]):
    """Hides routine events, collapses repeats into one line and a count, and wraps lines to the terminal's width.

    Repeats are collapsed only if they are consecutive, so "connected, disconnected, connected" stays three lines.
    Repeats of an HTTP request are collapsed even if other events come between them.
    """

    def __init__(self, stream: TextIO, *, has_colour: bool) -> None:
        super().__init__(stream)
        self._has_colour = has_colour
        self._repeats: dict[str, int] = {}
        self._last_event = ""
        self._timer: threading.Timer | None = None

    def format(self, record: logging.LogRecord) -> str:
        return self._laid_out(super().format(record), record.created, record.levelname)

    def emit(self, record: logging.LogRecord) -> None:
        fields: Mapping[str, Any] = record.msg if isinstance(record.msg, dict) else {"event": record.msg}
        if record.levelno == logging.INFO and fields.get("event") in ROUTINE:
            return
        try:
            text, request = super().format(record), _kind_of_request(fields)
            kind = request or text
            if kind in self._repeats:
                self._repeats[kind] += 1
            else:
                if not request:
                    self.show_counts()
                    self._repeats.pop(self._last_event, None)
                    self._last_event = kind
                self._repeats[kind] = 0
                self.stream.write(f"{self._laid_out(text, record.created, record.levelname)}\n")
            if self._timer is None:
                self._start_timer()
        except Exception:  # noqa: BLE001 (as in every handler: a log line must not stop its caller)
            self.handleError(record)

    def show_counts(self) -> None:
        """Writes how often each event was repeated since it was last shown."""
        assert self.lock is not None
        with self.lock:
            counts = {kind: count for kind, count in self._repeats.items() if count}
            self._repeats = dict.fromkeys(self._repeats, 0)
            for kind, count in counts.items():
                text = f"{'once more' if count == 1 else f'{count:,} more times'}: {kind.splitlines()[0]}"
                self.stream.write(f"{self._laid_out(text, time.time(), 'INFO')}\n")

    def _start_timer(self) -> None:
        self._timer = threading.Timer(FOLD_S, self._on_timer)
        self._timer.daemon = True
        self._timer.start()

    def _on_timer(self) -> None:
        """Shows the counts, and forgets the events that were not repeated."""
        assert self.lock is not None
        with self.lock:
            self._timer = None
            self._repeats = {kind: count for kind, count in self._repeats.items() if count}
            self.show_counts()
            if self._repeats:
                self._start_timer()

    def _laid_out(self, text: str, at_s: float, level: str) -> str:
        columns = 80
        with suppress(OSError):
            columns = os.get_terminal_size(self.stream.fileno()).columns or columns
        wrapper = textwrap.TextWrapper(max(columns - len(_INDENT), 20), break_long_words=False, break_on_hyphens=False)
        # Do not wrap a line that contains a command, so that it can be copied.
        lines = (part for line in text.split("\n") for part in ([line] if "`" in line else wrapper.wrap(line)))
        clock, text = time.strftime("%H:%M:%S", time.gmtime(at_s)), f"\n{_INDENT}".join(lines)
        if self._has_colour:
            return f"\x1b[2m{clock}\x1b[0m \x1b[{_COLOURS.get(level, '0')}m{text}\x1b[0m"
        return f"{clock} {text}"


def _kind_of_request(fields: Mapping[str, Any]) -> str | None:
    """Returns the text under which repeats of a request are collapsed, or None if they must not be.

    A request whose id the client chose is never collapsed, since the client may search for that id.
    """
    if fields.get("event") != "request" or not _GENERATED_ID.fullmatch(fields.get("request_id", "")):
        return None
    key = f"; key_id={fields['key_id']}" if fields["key_id"] else ""
    client = f"; client={host}" if (host := _remote_host(fields)) else ""
    return _escaped(redacted(f"{fields['method']} {fields['path']} got {fields['status']}{key}{client}"))


def _remote_host(fields: Mapping[str, Any]) -> str:
    """Returns the client's address, without the port if it is IPv4. Returns "" for a client on this machine."""
    client = str(fields.get("client", ""))
    host = client.rpartition(":")[0]
    return "" if is_loopback(host) else host if "." in host else client
