"""Stores request fields that reports must echo but orders lack: a buy's CashOrderQty, and the "route".

The route is the third-party routing fields, such as OnBehalfOfCompID. Both go into the order's `label`, such as
`fix:152=1000,115=FIRM`, so that any node can write its reports. A route that is too long is stored as its hash and its
CompIDs, such as `fix:#=0123456789ab,115=FIRM`.
"""

import re
from hashlib import blake2b
from typing import Final, final

from raftbook.extras.fix.codec.fields import Fields
from raftbook.vocabulary.types import CLIENT_ORDER_ID_PATTERN

_PAIRS: Final = {"115": "128", "116": "129", "144": "145"}
ROUTES: Final = {**_PAIRS, **{to: origin for origin, to in _PAIRS.items()}}
"""Maps a request's routing tag to the tag in the answer, such as OnBehalfOfCompID (115) to DeliverToCompID (128)."""
_COMP_IDS: Final = ("115", "128")
_MAX_ROUTE_CHARACTERS: Final = 256
_MOST_ROUTES: Final = 20_000
LABEL_PREFIX: Final = "fix:"
_HASH: Final = "#"
_TO_ESCAPE: Final = re.compile(r"[^!-~]|[,%]")
_ESCAPE: Final = re.compile(r"%(?!01)([0-9A-F]{2})")
_AMOUNT: Final = re.compile(r"fix:152=([0-9.]+)(?:,|$)")


def route_back(fields: Fields) -> str:
    """Returns the routing fields for the answer to a message with these fields. Empty if they are too long."""
    back = {ROUTES[tag]: value for tag, value in fields if tag in ROUTES and value}
    route = "".join([f"{tag}={value}\x01" for tag, value in back.items()])
    return route if len(route) <= _MAX_ROUTE_CHARACTERS else ""


def label_of(fields: Fields) -> str | None:
    """Encodes the fields as a label such as `fix:152=1000`. It may exceed the length limit of an order's label."""
    texts = [f"{tag}={_TO_ESCAPE.sub(lambda found: f'%{ord(found[0]):02X}', value)}" for tag, value in fields]
    return LABEL_PREFIX + ",".join(texts) if texts else None


def short_label(route: str, first: Fields = ()) -> str | None:
    """Encodes the fields `first` and the routing fields as an order's label. Hashes the route if it does not fit."""
    pairs = [text.partition("=") for text in route.split("\x01")[:-1]]
    asked = [(ROUTES[tag], value) for tag, _, value in pairs]
    label = label_of([*first, *asked])
    if label is None or CLIENT_ORDER_ID_PATTERN.fullmatch(label):
        return label
    hashed = [*first, (_HASH, _hash_of(route))]
    label = label_of([*hashed, *[field for field in asked if field[0] in _COMP_IDS]])
    return label if CLIENT_ORDER_ID_PATTERN.fullmatch(label or "") else label_of(hashed)


def _hash_of(route: str) -> str:
    return blake2b(route.encode(), digest_size=6).hexdigest()


def fields_in(label: str | None) -> list[tuple[str, str]]:
    """Decodes a label into (tag, value) pairs. Returns [] for other labels, such as those set through another API."""
    if label is None or not label.startswith(LABEL_PREFIX):
        return []
    pairs = [text.partition("=") for text in label.removeprefix(LABEL_PREFIX).split(",")]
    return [(tag, _ESCAPE.sub(lambda found: chr(int(found[1], 16)), value)) for tag, _, value in pairs]


def amount_in(label: str | None) -> str | None:
    """Returns a buy's CashOrderQty (152) from its label."""
    found = _AMOUNT.match(label or "")
    return None if found is None else found[1]


@final
class Routes:
    """Caches a connection's recent routing fields, so that reports can echo those that the Raft log does not store."""

    def __init__(self) -> None:
        self.by_request: dict[str | int, str] = {}
        """The routes by ClOrdID or ListID, and by MsgSeqNum for a Reject."""
        self._by_hash: dict[str | int, str] = {}

    def keep(self, request: str | int, route: str) -> None:
        if route:
            _keep(self.by_request, request, route)
            _keep(self._by_hash, _hash_of(route), route)
        else:
            self.by_request.pop(request, None)

    def of_label(self, label: str | None) -> str:
        fields = fields_in(label)
        return self._by_hash.get(dict(fields).get(_HASH, "")) or route_back(fields)


def _keep(routes: dict[str | int, str], key: str | int, route: str) -> None:
    routes.pop(key, None)
    if len(routes) >= _MOST_ROUTES:
        for oldest in [*routes][: _MOST_ROUTES // 2]:
            del routes[oldest]
    routes[key] = route
