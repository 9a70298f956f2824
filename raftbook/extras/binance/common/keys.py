# Compiled with mypyc.
"""Authenticates signed requests. A request names its API key by id, and signs its parameters with the secret.

A signature covers only the parameters, so it is valid at every node. Resent orders are detected by client order id. So
an order without an id gets one derived from the signature, unless `[binance] strict` is set.
"""

import re
import secrets
from base64 import b64decode, urlsafe_b64encode
from hashlib import sha256
from typing import Final

from raftbook.extras.binance.common.calls import Signer, number, read_time, rules_of
from raftbook.extras.binance.common.errors import (
    BAD_KEY,
    EARLY,
    LATE,
    LONG_WINDOW,
    MALFORMED,
    REFUSED_KEY,
    TOO_PRECISE,
    UNAVAILABLE,
    WRONG_SIGNATURE,
    BinanceError,
)
from raftbook.security.hmac_secrets import is_signed, secret_of
from raftbook.security.signing import verify_bytes
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.vocabulary.records import KeyRecord
from raftbook.vocabulary.types import ALL_ACCOUNTS, IDENTIFIERS, KEY_ID_PATTERN, Role

MOST_AHEAD_NS: Final = 1_000_000_000
WINDOW_NS: Final = 5_000_000_000
_LONGEST_WINDOW_NS: Final = 60_000_000_000
_MILLISECOND_DECIMALS: Final = 6
"""Scaling milliseconds by 10**6 gives nanoseconds."""

_HMAC: Final = re.compile(r"[0-9A-Fa-f]{64}", re.ASCII)
_ED25519: Final = re.compile(r"[A-Za-z0-9+/]{86}==", re.ASCII)


class Signatures:
    """Checks requests against the cluster's API keys. If no keys are required, an account's name is its key."""

    def __init__(self, service: NodeExchangeService) -> None:
        self._service = service

    def signer(
        self,
        caller: Caller,
        key: str,
        signed: bytes | None,
        signature: str,
        given: dict[str, str],
        role: Role,
        now: int,
    ) -> Signer:
        """Authenticates a request: checks its API key, its timestamp, and its signature of `signed`. Takes 100 µs.

        If `signed` is None, the signature covers the parameters in `given`, sorted by name. Removes `timestamp`,
        `recvWindow`, `signature` and `apiKey` from `given`. `now` is the node's clock in ns (`log_time_now`).
        """
        record = self._find(key, role)
        if not signature:
            raise BinanceError(MALFORMED, "signature")
        if "timestamp" not in given:
            raise BinanceError(MALFORMED, "timestamp")
        needs_id = _has_unnamed_order(given)
        if signed is None:
            signed = _sorted_parameters(given) if needs_id or record is not None else b""
        times = self._take_times(given, now)
        # A generated order id is a hash of `proof`. On a node without API keys, the signature may be a constant dummy,
        # so `proof` includes the parameters too.
        proof = signed + signature.encode() if record is None else self._checked(record, signed, signature)
        order_id = id_made_of(proof) if needs_id else ""
        return _signed_in(caller, record, key, times, order_id)

    def of_session(self, caller: Caller, key: str, given: dict[str, str], role: Role, now: int) -> Signer:
        """Authenticates an unsigned request on a connection that has logged on with `key`."""
        record = self._find(key, role)
        order_id = random_id() if _has_unnamed_order(given) else ""
        return _signed_in(caller, record, key, self._take_times(given, now), order_id)

    def _find(self, key: str, role: Role) -> KeyRecord | None:
        """Returns the API key's record, or None if the node requires no keys. Raises if the key is refused."""
        if self._service.keys is None:
            if not (key.isascii() and IDENTIFIERS.allows(key.encode())):
                raise BinanceError(BAD_KEY)
            return None
        if KEY_ID_PATTERN.fullmatch(key) is None:
            raise BinanceError(BAD_KEY)
        record = self._service.keys.find(key)
        if record is None and self._service.reads.stale_since is not None:
            raise BinanceError(UNAVAILABLE)  # The key may be newer than this node's state.
        if (
            record is None
            or record.revoked_at is not None
            or not record.role.includes(role)
            or len(record.accounts) != 1
            or record.accounts[0] == ALL_ACCOUNTS
        ):
            raise BinanceError(REFUSED_KEY)
        return record

    def _take_times(self, given: dict[str, str], now: int) -> tuple[int, int | None]:
        """Pops the signing parameters. Returns when the request was sent (by default `now`), and when it expires."""
        given.pop("signature", None)
        given.pop("apiKey", None)
        window = given.pop("recvWindow", None)
        window_ns = WINDOW_NS if window is None else self._read_window(window)
        text = given.pop("timestamp", None)
        if text is None:
            return now, None if window is None else now + window_ns
        try:
            timestamp = read_time(text)
        except ValueError:
            raise BinanceError(MALFORMED, "timestamp") from None
        if timestamp > now + MOST_AHEAD_NS:
            raise BinanceError(EARLY)
        if timestamp + window_ns < now:
            raise BinanceError(LATE)
        return timestamp, timestamp + window_ns

    def _read_window(self, text: str) -> int:
        """Parses `recvWindow`, which is in milliseconds with up to three decimals on Binance, and returns ns."""
        try:
            window_ns = number(text).to_units(_MILLISECOND_DECIMALS)
        except ValueError:
            window_ns = None
        if window_ns is None:
            raise BinanceError(MALFORMED, "recvWindow")
        if window_ns > _LONGEST_WINDOW_NS:
            raise BinanceError(MALFORMED if rules_of(self._service.reads) is None else LONG_WINDOW, "recvWindow")
        if window_ns % 1_000 and rules_of(self._service.reads) is not None:
            raise BinanceError(TOO_PRECISE, "recvWindow")
        return window_ns

    def _checked(self, record: KeyRecord, signed: bytes, signature: str) -> bytes:
        """Verifies the signature, and returns its bytes. Raises BinanceError if it is wrong."""
        master = self._service.hmac_master
        if is_hmac(signature):
            if master is not None and is_signed(secret_of(master, record), signature, signed):
                return bytes.fromhex(signature)
            raise BinanceError(WRONG_SIGNATURE)
        text = signature.replace(" ", "+")  # Some clients do not percent-encode it.
        raw = b64decode(text) if _ED25519.fullmatch(text) is not None else b""
        if not verify_bytes(record.public_key, raw, signed):
            raise BinanceError(WRONG_SIGNATURE)
        return raw


def random_id() -> str:
    return secrets.token_urlsafe(16)


def id_made_of(data: bytes) -> str:
    return urlsafe_b64encode(sha256(data).digest())[:22].decode()


def id_of_cancel(order_id: int) -> str:
    """Generates the client id of a cancel that has none. The response and the event both compute this same id."""
    return id_made_of(b"cancel %d" % order_id)


def is_hmac(signature: str) -> bool:
    return _HMAC.fullmatch(signature) is not None


def _has_unnamed_order(given: dict[str, str]) -> bool:
    """Whether the request places an order or a list, and has no `newClientOrderId`."""
    return "newClientOrderId" not in given and ("side" in given or "workingSide" in given)


def _sorted_parameters(given: dict[str, str]) -> bytes:
    return "&".join([f"{name}={given[name]}" for name in sorted(given) if name != "signature"]).encode()


def _signed_in(
    caller: Caller, record: KeyRecord | None, key: str, times: tuple[int, int | None], order_id: str
) -> Signer:
    if record is not None:
        caller.sign_in(record)
    return Signer(caller, key if record is None else record.accounts[0], times[0], times[1], order_id)
