"""Removes secrets from text that people will read, such as those in URLs.

    redacted("GET https://me:word@host/v1/stream?token=abc")        # GET https://…@host/v1/stream?token=…

It hides the login before the host, the values of query parameters, the fragment, and the secret part of any API key.
The host, the path and the names of the parameters stay. Logs and error messages pass through this. Pure.
"""

import re
from re import Match
from typing import Final
from urllib.parse import unquote

HIDDEN: Final = "…"

_API_KEY: Final = re.compile(r"(rb_(?:read|trade|money|admin|join|token)_[a-z0-9]+_)[A-Za-z0-9_.\-]+", re.ASCII)
# A word contains at most one URL. In JSON, a backslash ends the word (\" and \n), unless it starts a \u escape. On a
# terminal, a colour code ends it.
_WORD: Final = re.compile(r'(?:[^\s"\\,\x1b]|\\u|,(?!https?://))+')
_CLOSING: Final = "'`,;:.!)]}>"
"""Characters at the end of a word that are more likely part of the sentence than of the URL."""
_QUERY: Final = re.compile(r"[?#]|%3f|%23", re.IGNORECASE)
_CELL_ERROR: Final = re.compile(r"#(N/A|N/D|DIV/0)[!;]*")
"""Spreadsheet error values, which would be mistaken for the fragment of a URL."""
_PORT: Final = re.compile(r"[0-9]{0,5}", re.ASCII)


def redacted(text: str) -> str:
    """Returns the text without secrets. It must stay O(length), since clients choose how long their URLs are."""
    if "rb_" in text:
        text = _API_KEY.sub(rf"\1{HIDDEN}", text)
    if "//" in text or _QUERY.search(text):
        text = _WORD.sub(_redacted_word, text)
    return text


def _redacted_word(match: Match[str]) -> str:
    word = match[0]
    if "/" not in word or _CELL_ERROR.fullmatch(word):
        return word
    url = word.rstrip(_CLOSING)
    before, slashes, rest = url.partition("//")
    if slashes:
        rest = _without_login(rest)
    else:
        before, rest = "", url
    mark = _QUERY.search(rest)
    if mark is not None:
        rest = rest[: mark.start()] + mark[0] + _names_alone(mark[0], rest[mark.end() :])
    return before + slashes + rest + word[len(url) :]


def _without_login(rest: str) -> str:
    """Hides the user name and password in `rest`, the part of a URL after the two slashes."""
    login, at, address = rest.rpartition("@")
    if at:
        # With a `?` or `#` before the `@`, the `@` may end a login or be part of the query. Then hide everything.
        return HIDDEN if _QUERY.search(login) else f"{HIDDEN}@{address}"
    host, colon, port = re.split(r"[/?#]", rest, maxsplit=1)[0].rpartition(":")
    if colon and not host.endswith(":") and "]" not in port and not _PORT.fullmatch(port):
        # This is a login without its `@host`, as in http://me:word
        return f"{host}:{HIDDEN}{rest[len(host) + 1 + len(port) :]}"
    return rest


def _names_alone(mark: str, query: str) -> str:
    """Returns the query with only the names of its parameters.

    Values, nameless parameters and the fragment are hidden.
    """
    if unquote(mark) == "#" or not query:
        return HIDDEN if query else ""
    query, fragment, _ = query.partition("#")
    parameters = (parameter.partition("=") for parameter in query.split("&"))
    shown = "&".join(f"{name}={HIDDEN}" if equals else HIDDEN for name, equals, _ in parameters)
    return f"{shown}#{HIDDEN}" if fragment else shown
