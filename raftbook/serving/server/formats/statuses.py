"""The reason phrases of HTTP status codes, identical on every version of Python."""

from __future__ import annotations

from http import HTTPStatus
from typing import Final

_RENAMED: Final = {
    413: "Content Too Large",
    414: "URI Too Long",
    416: "Range Not Satisfiable",
    422: "Unprocessable Content",
}
"""The phrases that RFC 9110 has changed. Python has them only from 3.13 on."""


def phrase_of(status: int) -> str:
    return _RENAMED.get(status) or HTTPStatus(status).phrase
