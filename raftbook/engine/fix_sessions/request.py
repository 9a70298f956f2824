# Compiled with mypyc.
"""The current SessionRequest. Its fields are read in place from the log entry.

8f 01 18 66  session_id connection next_incoming command name  symbol … canceled_before
"""

from typing import TYPE_CHECKING, Final, final

from raftbook.vocabulary.cbor import BYTES, HEAD_SIZES, NULL, TEXT, UNSIGNED, head_at, size_of_string
from raftbook.vocabulary.command_bytes import MAX_COMMAND_BYTES, REQUEST_HEAD, decode_of_session
from raftbook.vocabulary.commands import SessionRequest
from raftbook.vocabulary.types import CLIENT_ORDER_IDS

if TYPE_CHECKING:
    from mypy_extensions import i64

_MOST_TERMS: Final = 1_000


@final
class RequestOfSession:
    """The parsed fields of the current SessionRequest. Its inner command is `raw[begin:end]`.

    `terms` is a cached SessionRequest that other requests share. Read only its fields that follow `name`.
    """

    __slots__ = ("_known_terms", "begin", "connection", "end", "name", "next_incoming", "raw", "session_id", "terms")

    def __init__(self) -> None:
        self.session_id: i64 = 0
        self.connection: i64 = 0
        self.next_incoming: i64 = 0
        self.raw = b""
        self.begin: i64 = 0
        self.end: i64 = 0
        self.name: str | None = None
        self.terms = SessionRequest(0, 0, 0, b"")
        self._known_terms: dict[bytes, SessionRequest] = {}
        """A cache of decoded requests, keyed by the bytes after the name."""

    @property
    def command(self) -> bytes:
        return self.raw[self.begin : self.end]

    def read(self, raw: bytes, begin: i64, end: i64) -> bool:
        """Reads a command for which `is_of_session` is true. Returns False if it is not a valid SessionRequest."""
        if raw[begin] != REQUEST_HEAD[0] or raw[begin + 3] != REQUEST_HEAD[3] or end - begin > MAX_COMMAND_BYTES:
            return False
        try:
            at = self._read_up_to_terms(raw, begin + 4)
        except ValueError, IndexError:
            return False
        if at >= end:  # In compiled code, a slice that ends before its start raises.
            return False
        key = raw[at:end]
        terms = self._known_terms.get(key)
        if terms is None:
            decoded = decode_of_session(raw[begin:end])
            if not isinstance(decoded, SessionRequest):
                return False
            if len(self._known_terms) >= _MOST_TERMS:
                self._known_terms.clear()
            terms = self._known_terms[key] = decoded
        self.terms = terms
        return True

    def _read_up_to_terms(self, raw: bytes, at: i64) -> i64:
        self.session_id = head_at(raw, at, UNSIGNED)
        at += HEAD_SIZES[raw[at]]
        self.connection = head_at(raw, at, UNSIGNED)
        at += HEAD_SIZES[raw[at]]
        self.next_incoming = head_at(raw, at, UNSIGNED)
        at += HEAD_SIZES[raw[at]]
        if self.session_id == 0 or self.connection == 0 or self.next_incoming == 0:
            raise ValueError("these numbers count from 1")
        self.raw = raw
        self.begin = at + HEAD_SIZES[raw[at]]
        at += size_of_string(raw, at, BYTES)
        self.end = at
        if raw[at] == NULL:
            self.name = None
            return at + 1
        end = at + size_of_string(raw, at, TEXT)
        name = raw[at + HEAD_SIZES[raw[at]] : end]
        if not CLIENT_ORDER_IDS.allows(name):
            raise ValueError("not a valid name")
        self.name = name.decode()
        return end
