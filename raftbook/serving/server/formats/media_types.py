# Compiled with mypyc.
"""The media types of request bodies and answers: JSON or CBOR, with the same fields."""

import re
from functools import lru_cache
from typing import Final

from starlette.requests import Request

from raftbook.errors import ProblemError
from raftbook.serving.server.formats.headers import header_of, list_header_of

JSON: Final = "application/json"
CBOR: Final = "application/cbor"
_OF_BODIES: Final = (JSON, CBOR)

_WEIGHT: Final = re.compile(r"0(\.[0-9]{0,3})?|1(\.0{0,3})?", re.ASCII)
_MOST_RANGES: Final = 32
"""The maximum number of media ranges that are read from an Accept header. No real client sends more."""


def body_media_type(request: Request) -> str:
    """The media type of the body: JSON or CBOR. Raises a 415 problem for any other."""
    scope = request.scope
    header = header_of(scope, b"content-type") or ""
    media_type, _, parameters = header.partition(";")
    media_type = media_type.strip().lower()
    charset = parameters.replace(" ", "").replace('"', "").lower()
    if media_type not in _OF_BODIES or charset not in ("", "charset=utf-8"):
        given = f"not {header[:80]!a}" if header else "but the request has no Content-Type"
        raise _unsupported(f"Content-Type must be {' or '.join(_OF_BODIES)}, {given}")
    encoding = header_of(scope, b"content-encoding")
    if encoding is not None and encoding.strip().lower() != "identity":
        raise _unsupported("Content-Encoding must be absent; send the body uncompressed")
    return media_type


def accepted_media_type(request: Request, available: tuple[str, ...]) -> str:
    """Returns the type in `available` that the client prefers. Raises a 406 problem if it accepts none of them.

    In a tie, the type of the request's body wins, or else the first type. A type gets the weight of the most specific
    range that includes it, and a weight of 0 excludes it (RFC 9110, 12.5.1).
    """
    header = list_header_of(request.scope, b"accept")
    best = _preferred(header, header_of(request.scope, b"content-type") or "", available)
    if best is None:
        detail = (
            f"the answer is available as {' or '.join(available)}, but the request has Accept: "
            f"{header[:80]!a}; accept one of these types"
        )
        raise ProblemError(406, "not_acceptable", detail, members={"available": list(available)})
    return best


@lru_cache(maxsize=64)
def _preferred(accept: str, content_type: str, available: tuple[str, ...]) -> str | None:
    """Returns the best available type, or None. It is cached, since a client repeats its headers in each request."""
    weights = weights_in(accept if accept.strip() else "*/*")
    own = content_type.partition(";")[0].strip().lower()
    ranks = [(_weight_of(media_type, weights), media_type == own) for media_type in available]
    best = max(ranks)
    return available[ranks.index(best)] if best[0] else None


def weights_in(accept: str) -> dict[str, float]:
    """The weight of each media range or coding. Elements with an invalid weight are ignored."""
    weights: dict[str, float] = {}
    for element in "".join(accept.lower().split()).split(",")[:_MOST_RANGES]:
        media_range, *parameters = element.split(";")
        weight = next((one.removeprefix("q=") for one in parameters if one.startswith("q=")), "1")
        if media_range and _WEIGHT.fullmatch(weight):
            weights[media_range] = float(weight)
    return weights


def _weight_of(media_type: str, weights: dict[str, float]) -> float:
    ranges = (media_type, f"{media_type.partition('/')[0]}/*", "*/*")
    return next((weights[media_range] for media_range in ranges if media_range in weights), 0.0)


def _unsupported(detail: str) -> ProblemError:
    return ProblemError(415, "unsupported_media_type", detail, members={"accepted": list(_OF_BODIES)})
