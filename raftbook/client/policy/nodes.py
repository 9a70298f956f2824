"""The nodes that a client knows, and the one it uses: it leaves a node that fails. Pure.

Error messages must not show a secret that is part of a URL. So the login is removed from each valid URL and kept for
requests alone. Messages about an invalid URL leave out what may be secret.
"""

import re
from base64 import b64encode
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

import httpx2
import msgspec

from raftbook.client.policy.failover_policy import Trouble
from raftbook.errors import ConfigError, NoNodeError, ProblemError, RaftbookError, UnreachableError
from raftbook.security.redaction import redacted
lazy from raftbook.client.values.answers import Answer

HIDDEN_S: Final = 600.0
"""The interval at which a client tries the nodes' own addresses, if it has never reached one and its proxy answers."""


class HiddenAddresses:
    """The nodes' own addresses, for a client that was given none of them and has never reached one.

    Behind a proxy, a firewall usually drops their packets. They are still the way around a proxy that has died.
    """

    def __init__(self) -> None:
        self._given: Sequence[str] = ()
        self._listed: Sequence[str] = ()
        self._tried_at: dict[str, float] = {}
        self._answers: dict[str, bool] = {}
        """For each URL that has ever answered, whether it has answered the last request."""

    def learn(self, given: Sequence[str], listed: Sequence[str]) -> None:
        self._given, self._listed = given, listed

    def note_try(self, url: str, now: float) -> None:
        self._tried_at[url] = now

    def note_end(self, url: str, *, has_answered: bool) -> None:
        if has_answered or url in self._answers:
            self._answers[url] = has_answered

    def may_be_proxy(self, url: str) -> bool:
        return bool(self._listed) and url in self._given and url not in self._listed

    def has(self, url: str) -> bool:
        """Whether `url` is such an address, and was tried in vain."""
        is_behind_proxy = not any(one in self._given or one in self._answers for one in self._listed)
        return is_behind_proxy and url in self._listed and url in self._tried_at

    @property
    def proxy(self) -> str | None:
        """A given address that answers, if the nodes' own addresses are hidden."""
        return next(filter(self._answers.get, self._given), None) if any(map(self.has, self._listed)) else None

    def must_wait(self, url: str, now: float) -> bool:
        return self.has(url) and now < self._tried_at[url] + HIDDEN_S and self.proxy is not None


class Nodes:
    """The known URLs: first the given ones, then those learnt from the cluster. `current` is the one in use."""

    def __init__(self, urls: Sequence[str], *, are_all: bool = False) -> None:
        """Starts at the first of `urls`. With `are_all`, the client never learns further nodes."""
        assert urls, "a client needs at least one node"
        self.given = tuple(urls)
        self.listed: Sequence[str] = ()
        """The nodes' own URLs, as the cluster lists them."""
        self.left: str | None = None
        """The last URL that the client has used and left."""
        self.slow: set[str] = set()
        """The URLs whose WebSocket handshakes the client has abandoned as too slow.

        A finished handshake clears the set.
        """
        self.hangs = Counter[str]()
        """How often each URL was found to hang or to be cut off, while another node was ready."""
        self.moves = Counter[Trouble]()
        """The subscribers' moves that have not helped; see `FailoverPolicy`."""
        self.distrusted: set[str] = set()
        """The URLs that have lied or withheld. No subscriber moves there because they claim a higher log index."""
        self.feed_urls: Sequence[str] = ()
        """The addresses for market data, in the order in which the client tries them."""
        self.account_feed_urls: Sequence[str] = ()
        """The feed addresses for an account's feeds. Only an instance has some, since it checks their nodes."""
        self.waiting_commands = 0
        """The number of calls whose commands wait for the list of nodes, or for the key's account."""
        self._reached: str | None = None
        self._urls = list(dict.fromkeys(urls))
        self._current = 0
        self.is_fixed = self.are_known = are_all
        """`are_known` is false at first and after a failure. The client then asks which nodes the cluster has."""
        self.is_instance = False
        """Whether the only URL leads to a participant's instance.

        The instance then does the failover for the client.
        """
        self.is_gateway = False
        """Whether the server is a shard gateway.

        `is_instance` is then true too, but the URL may lead to several gateways.
        """
        self.are_listed: bool | None = None
        """Whether the server lists the cluster's nodes. False at an instance, and None before its first answer."""
        self.log_index = 0
        """The highest log index in any answer so far."""
        self.stale_since: int | None = None
        """The time, in ns since the epoch, from which the last read may be out of date."""
        self.look_again_at = float("-inf")
        """While every node is cut off from the majority, the time at which a read next tries all nodes."""

    def __len__(self) -> int:
        return len(self._urls)

    @property
    def current(self) -> str:
        return self._urls[self._current]

    def stay_with(self, url: str) -> None:
        self._current, self._reached = self._urls.index(url), url

    def needs_probe(self, url: str) -> bool:
        """Whether `url` must be probed before it gets a request.

        That is so if the cluster listed it, the user did not give it, and it has not answered since the client last
        changed nodes.
        """
        return url != self._reached and url not in self.given

    def after(self, url: str) -> list[str]:
        """The other URLs, starting with the one that follows `url`."""
        urls = self.round()
        return urls[urls.index(url) + 1 :] + urls[: urls.index(url)] if url in urls else urls

    def round(self) -> list[str]:
        """Every node once, starting with the current one."""
        return self._urls[self._current :] + self._urls[: self._current]

    def learn(self, urls: Sequence[str]) -> None:
        """Updates the URLs to the cluster's current nodes. The user's URLs stay, since they may lead to a proxy."""
        self.is_instance = not urls and len(self._urls) == 1
        self.listed, self.are_listed = urls, bool(urls)
        if not self.is_fixed:
            current = self.current
            known = list(dict.fromkeys((*self.given, *urls, current)))
            # Assign both in one statement, since another thread may read them.
            self._urls, self._current = known, known.index(current)
            self.are_known = True

    def prefer(self, urls: Sequence[str]) -> None:
        """Puts these given URLs before the others, and moves to the first."""
        if urls:
            self.given = tuple(dict.fromkeys((*urls, *self.given)))
            self._urls, self._current = list(dict.fromkeys((*urls, *self._urls))), 0

    @contextmanager
    def hurried(self) -> Iterator[None]:
        """Counts its block among the `waiting_commands`."""
        self.waiting_commands += 1
        try:
            yield
        finally:
            self.waiting_commands -= 1

    def heard(self, log_index: int) -> None:
        self.log_index = max(self.log_index, log_index)

    def move_on(self, failed: str, *, to: str | None = None) -> None:
        """Moves from `failed` to the node `to`, or to the next one. Does nothing if the client has already moved on.

        So the client moves only once, even if a node's failure breaks several connections. `to` is assumed to be
        reachable, and is not probed.
        """
        if failed == self.current:
            if not self.needs_probe(failed):
                self.left = failed
            self._reached = to
            self._current = self._urls.index(to) if to in self._urls else (self._current + 1) % len(self._urls)
            self.are_known = self.is_fixed


UPSTREAM_CODES: Final = (UnreachableError.code, "shard_unreachable")
"""The answers of an instance and of a gateway that reach no node."""


def another_may_serve(error: RaftbookError) -> bool:
    """Returns whether another address may succeed. For a command, ask `may_have_been_taken` too.

    Status 503 means draining, not caught up, no quorum or too many connections. Status 507 means that its disk is full,
    421 that it belongs to another cluster, and 408 that the request came too slowly.
    """
    if isinstance(error, ProblemError):
        return error.status in (408, 421, 503, 507) or (error.status >= 500 and is_foreign(error))
    return isinstance(error, UnreachableError)


def is_wrong_cluster(error: RaftbookError) -> bool:
    """Returns whether the error is from a node of another cluster.

    For a result of `failure_of_all`, this also means that no node of the client's own cluster has answered.
    """
    return isinstance(error, ProblemError) and error.status == 421


def may_serve_later(error: RaftbookError) -> bool:
    """Whether the same request may succeed later, at this node or another.

    Waiting does not help against `too_many_subscriptions`, although its status is 429 too, nor against
    `wrong_cluster`.
    """
    is_rate = isinstance(error, ProblemError) and error.status == 429 and error.code != "too_many_subscriptions"
    return is_rate or (another_may_serve(error) and not is_wrong_cluster(error))


def is_foreign(error: RaftbookError) -> bool:
    """Whether something other than raftbook has answered a request, such as a proxy with an error page."""
    return isinstance(error, ProblemError) and error.code in ("unexpected_answer", "no_node") and error.status != 101


def is_throttled(error: BaseException) -> bool:
    """Whether a proxy has answered 429. Unlike a key's own rate limit, that concerns only this address."""
    return isinstance(error, ProblemError) and error.status == 429 and is_foreign(error)


def _is_of_proxy(problem: ProblemError) -> bool:
    return problem.status >= 500 and is_foreign(problem)


def as_not_taken(problem: ProblemError) -> ProblemError:
    """Converts a proxy's 5xx into 503 `no_node`, which means that no node has accepted a command.

    Use it only if no command was sent.
    """
    return ProblemError(503, "no_node", problem.detail, retry_after_s=1.0) if _is_of_proxy(problem) else problem


def is_passing_fault(error: RaftbookError) -> bool:
    """Whether a stream that has worked before should reconnect, although this error would end a first attempt.

    Such errors can be temporary. During an outage, a proxy may answer with any error page. Even a valid key's signature
    is refused if the request is delayed, or if a proxy keeps switching nodes.
    """
    if not isinstance(error, ProblemError) or may_serve_later(error):
        return False
    is_signature = error.code in ("signature_invalid", "timestamp_outside_window", "replayed")
    return error.status >= 500 or is_signature or is_foreign(error)


def asked_pause_s(error: RaftbookError, *, at_most_s: float) -> float:
    asked_s = error.retry_after_s if isinstance(error, ProblemError) else None
    return min(asked_s or 0.0, at_most_s)


def may_have_been_taken(problem: ProblemError) -> bool:
    """Whether a node may have accepted the commands in spite of this error.

    With `not_held`, the node accepted them, but no longer has their reports. An internal error can occur before or
    after the node accepts them. So can any 5xx without a raftbook problem document: Envoy answers 503 if a node dies
    mid-request. With `replayed`, a proxy may have sent the request twice, and lost the answer to the first copy.
    """
    is_taken = problem.code in ("not_held", "outcome_unknown", "replayed")
    is_refusal = problem.status in (503, 507) and problem.code != "unexpected_answer"
    return is_taken or (problem.status >= 500 and not is_refusal)


def failure_of_all(failures: Sequence[RaftbookError]) -> RaftbookError:
    """One error for the failures of all nodes.

    It prefers an answer from the client's own cluster, then one from another cluster, then "unreachable". A proxy's
    5xx, an instance's `unreachable` and a gateway's `shard_unreachable` become NoNodeError. If a command is in doubt,
    the caller raises OutcomeUnknownError instead.
    """
    assert failures, "at least one node was asked"
    reasons: dict[str, str] = {}
    latest_first = reversed(failures)
    for failure in sorted(latest_first, key=is_wrong_cluster):
        if isinstance(failure, ProblemError):
            return NoNodeError(failure) if _is_of_proxy(failure) or failure.code in UPSTREAM_CODES else failure
        if not isinstance(failure, UnreachableError):
            return failure
        reasons = failure.reasons | reasons
    return failures[0] if len(failures) == 1 else unreachable(reasons)


def unreachable(reasons: dict[str, str]) -> UnreachableError:
    """The error for nodes that do not answer, with the reason for each URL."""
    where = ", ".join(f"{url} ({reason})" for url, reason in reasons.items())
    if any(reason.startswith("proxy ") for reason in reasons.values()):
        advice = "check the proxy (--proxy or RAFTBOOK_PROXY on the command line) and the node's URL"
        return UnreachableError(f"no node answers at {where}; {advice}", reasons)
    # Choose which start command to suggest. A user of the default URL may never have started a node. Any other URL may
    # belong to a node or to a participant's instance.
    start = (
        "the command that you used before, or with `raftbook node start --config single` if you have no node yet"
        if list(reasons) == [DEFAULT_URL]
        else "`raftbook instance start` if you are a participant, or with `raftbook node start --config FILE --id ID` "
        "if you operate the cluster"
    )
    return UnreachableError(
        f"no node answers at {where}; start one with {start}, or give the URL of another one "
        "(--url or RAFTBOOK_URL on the command line)",
        reasons,
    )


DEFAULT_URL: Final = "http://127.0.0.1:8101"


def checked_urls_of(
    urls: Iterable[str | Iterable[str]], default: Sequence[str] = (DEFAULT_URL,)
) -> dict[str, str | None]:
    """Maps each URL to the Authorization header for its login, or to None. The login is for a proxy before the node.

    Each string may hold several URLs, separated by commas. Without any URL, the result holds the default.
    """
    texts: list[str] = []
    for given in urls:
        texts += [given] if isinstance(given, str) or not isinstance(given, Iterable) else given
    for text in texts:
        if not isinstance(text, str):
            raise ConfigError(f"{text!r} is not a URL; expected one such as {DEFAULT_URL}")
    return dict(_checked_url(url.strip()) for text in texts or default for url in text.split(","))


def _checked_url(text: str) -> tuple[str, str | None]:
    try:
        parsed = httpx2.URL(text)
    except httpx2.InvalidURL:
        # Hide the error of httpx2, since it may quote part of a password.
        raise ConfigError(f"{_shown(text)!r} is not a URL; expected one such as {DEFAULT_URL}") from None
    is_url = parsed.scheme in ("http", "https") and parsed.host and not (parsed.query or parsed.fragment)
    # An @ in the path comes from a login with a slash, which must be written as %2F.
    if not is_url or "@" in parsed.path:
        raise ConfigError(f"{_shown(text)!r} is not the URL of a node; expected one such as {DEFAULT_URL}")
    # Strip the path from /v1 on, since users paste URLs such as http://127.0.0.1:8101/v1/orders.
    _, _, rest = re.sub(r"/v1(/.*)?\Z", "", text).rstrip("/").partition("://")
    login, _, address = rest.rpartition("@")
    encoded = b64encode(f"{parsed.username}:{parsed.password}".encode()).decode()
    return f"{parsed.scheme}://{address}", f"Basic {encoded}" if login else None


def _shown(text: str) -> str:
    """Returns a URL with its secrets redacted, even if it lacks a scheme, as it may after a split at a comma."""
    return redacted(text) if "//" in text else redacted(f"//{text}").removeprefix("//")


def is_https(url: str) -> bool:
    return url.startswith("https:")


class _Member(msgspec.Struct):
    id: str
    api_address: str


class _Members(msgspec.Struct):
    nodes: list[_Member]
    is_instance: bool = False


def urls_of_members(answer: Answer) -> list[str]:
    """Returns the URLs of all nodes in an answer to GET /v1/cluster, with the scheme of the URL that answered.

    The list is empty for an instance, so that its clients never bypass it. Raises ProblemError if the answer lists no
    nodes.
    """
    try:
        cluster = msgspec.convert(answer.document, _Members)
    except msgspec.ValidationError as error:
        raise ProblemError(
            200, "unexpected_answer", f"{answer.url} did not list the nodes of its cluster: {error}"
        ) from error
    scheme = answer.url.partition("://")[0]
    return [f"{scheme}://{member.api_address}" for member in cluster.nodes if not cluster.is_instance]
