"""Any name or API key is an account, which has its play money before the first read sees it."""

from __future__ import annotations

import re
from collections.abc import Coroutine, Iterable, Sequence
from hashlib import sha256
from itertools import takewhile
from typing import Any, Final, cast
from urllib.parse import parse_qs

from starlette.types import Scope

from raftbook.errors import NoQuorumError, RaftbookError
from raftbook.sandbox.nodes.service import SandboxService
from raftbook.serving.server.conversation import TRY_AGAIN_LATER, Begin, Socket
from raftbook.vocabulary.types import IDENTIFIER_PATTERN

KEY_HEADER: Final = b"x-mbx-apikey"
_KEY: Final = re.compile(rb'("apiKey"\s*:\s*")([^"\\]+)')
_NAME: Final = re.compile(rb'"(?:apiKey|account)"\s*:\s*"([^"\\]{1,36})"')
_POSITION: Final = re.compile(rb'"from_sequence"\s*:\s*[0-9]+')
_ACCOUNTS_PATH: Final = "/v1/accounts/"


def account_of_key(key: bytes) -> str:
    """The key itself, if an account can have this name. Otherwise its beginning, and a digest of all of it."""
    text = key.decode("latin-1")
    if IDENTIFIER_PATTERN.fullmatch(text):
        return text
    return f"{re.sub(r'[^A-Za-z0-9]', '_', text[:16])}.{sha256(key).hexdigest()[:16]}"


def accounts_of_request(scope: Scope) -> list[str]:
    """Those that its key, its query and its path name. The key is replaced by the name of its account."""
    accounts = parse_qs(scope["query_string"].decode("latin-1")).get("account", [])[:1]
    if scope["path"].startswith(_ACCOUNTS_PATH):
        accounts.append(scope["path"].removeprefix(_ACCOUNTS_PATH))
    for place, (name, value) in enumerate(scope["headers"]):
        if name == KEY_HEADER and value:
            accounts.append(account_of_key(value))
            scope["headers"][place] = (name, accounts[-1].encode())
    return accounts


async def open_accounts(service: SandboxService, accounts: Iterable[str]) -> None:
    """Returns when they have money. Raises a RaftbookError if the cluster cannot give it now."""
    if not await service.submit_own(service.play_money(accounts)):
        raise NoQuorumError("the sandbox has no leader to give this account its play money; try again")


class OpeningConversation:
    """Stands between a WebSocket and its door. A message that names a new account waits for its play money.

    Unless it `may_resume`, a subscriber gets a snapshot: the sequence that it knows may be from before a reset.
    """

    def __init__(self, service: SandboxService, begin: Begin, socket: Socket, *, may_resume: bool) -> None:
        self._service = service
        self._may_resume = may_resume
        self._socket = socket
        self._held = _HeldSocket(socket)
        self._door = begin(cast("Socket", self._held))

    @property
    def is_busy(self) -> bool:
        return self._door.is_busy

    def take(self, messages: Sequence[bytes], is_text: bool) -> int:
        if not is_text:
            return self._door.take(messages, is_text)
        messages = [_KEY.sub(lambda key: key[1] + account_of_key(key[2]).encode(), message) for message in messages]
        if not self._may_resume:
            messages = [_POSITION.sub(b'"from_sequence":null', message) for message in messages]
        if known := [*takewhile(lambda message: not self._service.play_money(_accounts_in(message)), messages)]:
            return self._door.take(known, is_text)
        self._socket.hold(self._open_and_take(messages[0]))
        return 1

    async def _open_and_take(self, message: bytes) -> None:
        try:
            await open_accounts(self._service, _accounts_in(message))
        except RaftbookError:
            self._socket.end(TRY_AGAIN_LATER, "the account cannot get its play money now")
            return
        works: list[Coroutine[None, None, None]] = []
        self._held.works = works
        self._door.take([message], True)
        self._held.works = None
        for work in works:
            await work

    def leave(self) -> None:
        self._door.leave()

    async def closed(self) -> None:
        await self._door.closed()


def _accounts_in(message: bytes) -> list[str]:
    return [name.decode("latin-1") for name in _NAME.findall(message)]


class _HeldSocket:
    """The socket as the door sees it. A socket is held for one work at a time, so that of the door waits in `works`."""

    def __init__(self, socket: Socket) -> None:
        self._socket = socket
        self.works: list[Coroutine[None, None, None]] | None = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self._socket, name)

    def hold(self, work: Coroutine[None, None, None]) -> None:
        if self.works is None:
            self._socket.hold(work)
        else:
            self.works.append(work)
