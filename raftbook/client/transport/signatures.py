"""Asks all nodes for a signed text, and merges equal texts until a majority of the voters has signed one.

A node answers with its own signature, and an instance with those of a majority. No answer is believed for its URL:
only signatures that fit the list of voters count.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Final

from raftbook.client.transport.http import HttpExchange
from raftbook.errors import InvalidNoteError, NoQuorumError, NotEnabledError, ProblemError, RaftbookError
from raftbook.notary.notes import Note, lines_by_name
from raftbook.notary.voters import Voters

LATE_S: Final = 0.1
"""How long to wait for the other nodes once a majority has signed. A canceled request costs its connection."""
_ATTEMPTS: Final = 3
"""The answers differ while the list of voters changes, and while a block of the tape is sealed."""
_PAUSE_S: Final = 0.3
_NOT_DEFINITE: Final = (408, 421, 429)
_REPEATED: Final = ("account", "trade_id", "before", "size", "nonce", "hashes_from")
"""A note repeats these parameters of its request."""


class Answers:
    """What each URL has answered: a note whose signatures are not checked yet, or an error. Pure.

    A text counts only if `least_urls` have answered with it. Otherwise one node could replay an old note of a majority.
    """

    def __init__(self, least_urls: int = 1) -> None:
        self._least_urls = least_urls
        self.notes: dict[str, Note] = {}
        self.errors: dict[str, RaftbookError] = {}

    def signed_by(self, voters_of: Callable[[str], Iterable[Voters]]) -> Note | None:
        """Returns the text that a majority of each of its lists of voters has signed, or None.

        If there are several, it returns the one with the most signatures.
        """
        merged: dict[str, Note] = {}
        for note in self.notes.values():
            with suppress(InvalidNoteError):  # A wrong signature spoils only the answer that has it.
                for part in [voters.verified(note) for voters in voters_of(note.text)]:
                    merged[note.text] = merged.get(note.text, part).merged(part)
        urls = Counter(note.text for note in self.notes.values())
        for note in sorted(merged.values(), key=lambda note: -len(note.signatures)):
            if urls[note.text] < self._least_urls:
                continue
            if all(len(voters.signers(note)) >= voters.majority for voters in voters_of(note.text)):
                return note
        return None

    def failure(self, majority: int, node_at: Callable[[str], str]) -> RaftbookError:
        """Returns the refusal of `majority` nodes, or of all that were asked. Otherwise the matter is undecided."""
        refusals = {
            node_at(url): error
            for url, error in self.errors.items()
            if isinstance(error, ProblemError) and 400 <= error.status < 500 and error.status not in _NOT_DEFINITE
        }
        asked = {node_at(url) for url in (*self.notes, *self.errors)}
        for code, count in Counter(error.code for error in refusals.values()).most_common(1):
            if count >= min(majority, len(asked)):
                return next(error for error in refusals.values() if error.code == code)
        texts = list(dict.fromkeys(note.text for note in self.notes.values()))
        told = {url: str(error).partition(";")[0] for url, error in self.errors.items()}
        for url, note in self.notes.items():
            told[url] = "it signed" if len(texts) == 1 else f"it signed text {texts.index(note.text) + 1}"
        return NoQuorumError(
            "no majority of the voters has signed the same text with the keys of their list: "
            + "; ".join(f"{url}: {told[url]}" for url in sorted(told))
            + ". Try again when a majority can be reached from here"
        )


class Collector:
    """Asks the nodes at `urls`. It waits for each of them for `timeout_s`."""

    def __init__(self, http: HttpExchange, urls: Iterable[str], timeout_s: float) -> None:
        self._http, self._urls, self._timeout_s = http, tuple(urls), timeout_s

    async def signed(self, path: str, parameters: Mapping[str, str], voters: Voters) -> Note:
        """See `RaftbookClient.signed`."""
        least_urls = min(voters.majority, len(self._urls))
        for _ in range(_ATTEMPTS):
            answers, note = await self._collect(path, parameters, lambda _: [voters], least_urls)
            if note is not None or len({one.text for one in answers.notes.values()}) < 2:
                break
        if note is None:
            raise answers.failure(voters.majority, self._http.authenticator.node_at)
        return note

    async def voters(self, trusted: Voters | None) -> Note:
        """See `RaftbookClient.voters`."""
        earlier = [] if trusted is None else [trusted]
        for attempt in range(_ATTEMPTS):
            await asyncio.sleep(_PAUSE_S if attempt else 0)
            answers, note = await self._collect("/v1/voters", {}, lambda text: [Voters.of_text(text), *earlier])
            if note is not None or len(answers.notes) < 2:
                break
        offered = note or answers.signed_by(lambda text: [Voters.of_text(text)])
        if trusted is not None and offered is not None and (note or _cannot_follow(trusted, offered, answers)):
            trusted.followed_by(offered)  # It raises unless the list may follow the trusted one.
        if note is not None:
            return note
        # Without a list, the majority is unknown. One refusal decides, unless a node has signed.
        majority = trusted.majority if trusted is not None else len(self._urls) if answers.notes else 1
        error = answers.failure(majority, self._http.authenticator.node_at)
        if error.code == "no_such_endpoint":
            raise ProblemError(409, NotEnabledError.code, "this server signs nothing; ask a node of a newer release")
        raise error

    async def _collect(
        self,
        path: str,
        parameters: Mapping[str, str],
        voters_of: Callable[[str], Iterable[Voters]],
        least_urls: int = 1,
    ) -> tuple[Answers, Note | None]:
        answers = Answers(least_urls)
        asking = {asyncio.create_task(self._ask(url, path, parameters, answers)) for url in self._urls}
        try:
            while asking and answers.signed_by(voters_of) is None:
                done, asking = await asyncio.wait(asking, return_when=asyncio.FIRST_COMPLETED)
                await asyncio.gather(*done)
            if asking:
                await asyncio.wait(asking, timeout=LATE_S)
        finally:
            for task in asking:
                task.cancel()
            await asyncio.gather(*asking, return_exceptions=True)
        return answers, answers.signed_by(voters_of)

    async def _ask(self, url: str, path: str, parameters: Mapping[str, str], answers: Answers) -> None:
        timeout_s = self._timeout_s
        try:
            async with asyncio.timeout(timeout_s):
                answer = await self._http.request(
                    url, "GET", path, dict(parameters), timeout_s=timeout_s, busy_timeout_s=timeout_s
                )
            answers.notes[url] = _checked(Note.parse(str(answer.document)), parameters)
        except TimeoutError:
            answers.errors[url] = NoQuorumError(f"no answer within {timeout_s:g} s")
        except RaftbookError as error:
            answers.errors[url] = error


def _checked(note: Note, parameters: Mapping[str, str]) -> Note:
    """Raises InvalidNoteError if the note answers another request. A node could have kept it for this purpose."""
    said = {"size": note.text.partition("\n")[2].partition("\n")[0], **lines_by_name(note.text)}
    for name in _REPEATED:
        asked = parameters.get(name)
        is_repeated = asked is not None and (name != "before" or asked.isdecimal())  # A date becomes a number.
        if is_repeated and said.get(name) != asked:
            raise InvalidNoteError(f"it sent a note with another {name}")
    return note


def _cannot_follow(trusted: Voters, note: Note, answers: Answers) -> bool:
    """Whether waiting cannot help: the list is of another cluster, or lacks most of the trusted keys.

    Any node can make up a list. So the matter stays open while another node still shows the trusted one.
    """
    if any(other.text == trusted.format() for other in answers.notes.values()):
        return False
    offered = Voters.of_text(note.text)
    return (
        offered.cluster_id != trusted.cluster_id or len({*offered.verifiers} & {*trusted.verifiers}) < trusted.majority
    )
