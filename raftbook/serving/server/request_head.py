# Compiled with mypyc.
"""The head of an HTTP request, and the rules of RFC 9110 and 9112 that the parser does not check. Pure."""

import re
from typing import Final, final

from raftbook.errors import ProblemError

_HOST: Final = re.compile(rb"(?:\[[\w:.%~-]+\]|[\w.~!$&'()*+,;=%-]*)(?::\d*)?")
_WHOLE_URL: Final = re.compile(rb"https?://([^/?]+)/?(.*)", re.IGNORECASE | re.DOTALL)


@final
class RequestHead:
    """A request line and its headers. The names in `fields` are in lower case, and the values are stripped."""

    def __init__(self, method: str, target: bytes, version: str, fields: list[tuple[bytes, bytes]]) -> None:
        self.method = method
        self.target = target
        self.version = version
        self.fields = fields

    def values(self, name: bytes) -> list[bytes]:
        return [value for field, value in self.fields if field == name]

    def has(self, name: bytes, value: bytes) -> bool:
        return any(field == name and given.lower() == value for field, given in self.fields)

    @property
    def asks_for_websocket(self) -> bool:
        return self.method == "GET" and self.version == "1.1" and self.has(b"upgrade", b"websocket")

    @property
    def expects_continue(self) -> bool:
        return self.version == "1.1" and self.has(b"expect", b"100-continue")

    def without(self, name: bytes) -> RequestHead:
        return RequestHead(self.method, self.target, self.version, [field for field in self.fields if field[0] != name])

    def handshake(self) -> RequestHead:
        """Returns only what the handshake of a WebSocket depends on. `websockets` takes no line of over 8 kB."""
        names = (b"connection", b"upgrade", b"content-length", b"transfer-encoding")
        fields = [field for field in self.fields if field[0] in names or field[0].startswith(b"sec-websocket-")]
        return RequestHead(self.method, b"/", self.version, fields)

    def to_bytes(self) -> bytes:
        first = b"%s %s HTTP/%s" % (self.method.encode(), self.target, self.version.encode())
        return b"\r\n".join([first, *[b"%s: %s" % field for field in self.fields], b"", b""])

    def checked(self) -> RequestHead | ProblemError:
        """Validates the head.

        Returns it with an absolute URL reduced to its path, or else the problem to answer with.
        """
        if self.version not in ("1.1", "1.0"):
            return _malformed("this server speaks HTTP/1.1")
        codings = self.values(b"transfer-encoding")
        if self.method == "CONNECT" or (codings and b",".join(codings).lower() != b"chunked"):
            detail = "this server supports neither CONNECT nor a Transfer-Encoding other than chunked"
            return ProblemError(501, "not_implemented", f"{detail}; nothing was taken")
        if codings and self.version == "1.0":
            return _malformed("HTTP/1.0 has no Transfer-Encoding; send Content-Length")
        hosts = self.values(b"host")
        if len(hosts) > 1 or (not hosts and self.version == "1.1"):
            return _malformed(f"the request has {len(hosts)} Host fields; send exactly one")
        if hosts and not _HOST.fullmatch(hosts[0]):
            return _malformed("the Host field is not valid; expected HOST or HOST:PORT")
        if b"#" in self.target:
            return _malformed("the target of the request has a #; write it as %23")
        if self.target.startswith(b"/") or (self.method, self.target) == ("OPTIONS", b"*"):
            return self
        url = _WHOLE_URL.fullmatch(self.target)
        if url is None or not _HOST.fullmatch(url[1]):
            return _malformed("the target of the request is not valid; expected a path, such as /v1/orders")
        # The host in an absolute URL replaces the Host field (RFC 9112, section 3.2.2).
        fields = [(b"host", url[1]), *self.without(b"host").fields]
        return RequestHead(self.method, b"/" + url[2], self.version, fields)


def _malformed(reason: str) -> ProblemError:
    return ProblemError(400, "malformed_request", f"{reason}; nothing was taken")
