"""Verifies the tokens and signatures of callers, and notifies connections when API keys change.

Only the node that receives a request checks it. Commands in the log are not checked again. A key is looked up in the
replicated state each time: it is valid as soon as this node has applied its creation, and refused as soon as it has
applied its revocation. Every failure is a 401 problem, unless the node has no keys yet.
"""

import time
import weakref
from collections.abc import Callable, Iterable
from typing import Protocol

from raftbook.engine.state.state import ApiKeys
from raftbook.errors import NotReadyError, ProblemError
from raftbook.security.authentication import Authenticator, SignedClaim, unauthenticated
from raftbook.serving.service.caller import Caller, JoiningCaller
from raftbook.serving.service.node import Service
from raftbook.vocabulary.records import KeyRecord


class KeyHolder(Protocol):
    """A long-lived user of an API key, such as a subscriber.

    It sends no requests at which its key would be checked again, so it must be notified when keys are revoked.
    """

    def end_if_revoked(self) -> None:
        """Stop if the key is no longer valid. Called when keys have changed."""


class Keys:
    """Verifies a caller's credentials, and returns the record of its API key.

    `origin` identifies this run of the process, and clients include it in their signatures. `find` looks up a key by
    id, even a revoked one. If the voters' clocks disagree, another clock may be right and this machine's wrong.
    `rivals_ahead_ns` returns how far each such clock is ahead of this machine's.
    """

    bearer_advice = ""
    """The start of the refusal of a request without credentials, if this server also takes a token of its own."""

    def __init__(
        self, origin: str, find: Callable[[str], KeyRecord | None], rivals_ahead_ns: Callable[[], Iterable[int]]
    ) -> None:
        self.find = find
        self._rivals_ahead_ns = rivals_ahead_ns
        self._authenticator = Authenticator(origin, find)
        self.current = self._authenticator.current
        self.of_fix_password = self._authenticator.check_fix_password

    @property
    def incarnation(self) -> str:
        """The server name that a client must include in the text that it signs.

        The name starts as `origin`. It changes if the clock jumps back so far that an old request could be replayed.
        """
        return self._authenticator.incarnation

    def of_token(self, token: str) -> KeyRecord:
        self._require_keys_known()
        return self._authenticator.check_token(token)

    def of_claim(self, claim: SignedClaim) -> Callable[[str, str, bytes], KeyRecord]:
        """Checks a signed request as far as possible without its body, so that no body is read for an invalid claim.

        Returns a function of the method, the target and the body, which verifies their signature and returns the key.
        """
        self._require_keys_known()
        now, *rivals = self._clocks()
        record = self._authenticator.check_claim(claim, now, self._stood_still_s, rivals)

        def verify(method: str, target: str, body: bytes) -> KeyRecord:
            # Read the clocks again. If the body arrived slowly, the earlier reading would be so old that the
            # authenticator would think that the clock had jumped back.
            now, *rivals = self._clocks()
            self._authenticator.check_signature(
                claim, record, method=method, target=target, body=body, now=now, rivals=rivals
            )
            return self.current(record)  # Look the key up again: it may have been revoked while the body arrived.

        return verify

    def _clocks(self) -> list[int]:
        """Returns this machine's time, and then the times of the clocks that disagree with it but may be right."""
        now = time.time_ns()
        return [now, *[now + ahead_ns for ahead_ns in self._rivals_ahead_ns()]]

    def _require_keys_known(self) -> None:
        """Raises a 503 problem if this process has not loaded the keys yet, and so cannot verify any."""

    @property
    def _stood_still_s(self) -> float:
        """How long this process was stalled, in seconds. A request may have waited unread for that long."""
        return 0.0

    def joining(self, _caller: Caller, _token: str, /) -> JoiningCaller:
        """Verifies a join token, and returns a caller with its rights. Only a node accepts such tokens."""
        raise unauthenticated("this token is only for `raftbook node join`, at a node")

    def watch(self, holder: KeyHolder, /) -> None:
        """Registers `holder`, by a weak reference, to be notified when keys change. Does nothing for fixed keys."""


class ClusterKeys(Keys):
    """The API keys in a node's replicated state."""

    def __init__(self, service: Service) -> None:
        super().__init__(service.origin, self._find, lambda: service.rival_clocks_ahead_ns)
        self._service = service
        self._holders: weakref.WeakSet[KeyHolder] = weakref.WeakSet()
        self._known: tuple[ApiKeys, int] | None = None
        service.listen_to_feed(self._tell_holders, self._have_changed)

    @property
    def _keys(self) -> ApiKeys:
        """The current table of keys. It is not cached, because a snapshot may replace it."""
        return self._service.state.exchange.api_keys

    @property
    def _stood_still_s(self) -> float:
        return self._service.stood_still_s

    def _require_keys_known(self) -> None:
        if not self._keys.records and not self._service.ready:
            raise ProblemError(
                503,
                NotReadyError.code,
                "this node has not got the log of its cluster yet, so it knows no keys; start the other nodes, and "
                "check that they reach each other (the nodes log `peer_not_connected` with the reason)",
            )

    def _find(self, key_id: str) -> KeyRecord | None:
        return self._keys.records.get(key_id)

    def joining(self, caller: Caller, token: str, /) -> JoiningCaller:
        cluster = self._service.config.cluster.name
        invitation = self._authenticator.check_join_token(token, cluster, time.time_ns()).invitation

        def check_unspent() -> None:
            if self._service.state.exchange.is_spent(invitation):
                raise unauthenticated(
                    "this token has added a node that was removed, and it works only once; create another one with "
                    "`raftbook cluster token`",
                    "key_revoked",
                )

        check_unspent()
        return JoiningCaller(caller, invitation, check_unspent)

    def watch(self, holder: KeyHolder, /) -> None:
        self._holders.add(holder)

    def _have_changed(self) -> bool:
        keys = self._keys
        return (keys, keys.changes) != self._known

    def _tell_holders(self) -> None:
        """Makes each holder recheck its key if keys have changed. Runs after a loop iteration that applied entries."""
        if not self._have_changed():
            return
        self._known = (self._keys, self._keys.changes)
        for holder in list(self._holders):
            holder.end_if_revoked()
