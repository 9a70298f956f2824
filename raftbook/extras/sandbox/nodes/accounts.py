"""Turns any name or API key into an account, and deposits its play money before the first read."""

import re
from collections.abc import Iterable
from hashlib import sha256
from typing import Final
from urllib.parse import parse_qs

from starlette.types import Scope

from raftbook.errors import NoQuorumError
from raftbook.extras.sandbox.nodes.service import SandboxService
from raftbook.vocabulary.types import IDENTIFIER_PATTERN

KEY_HEADER: Final = b"x-mbx-apikey"
_KEY: Final = re.compile(rb'("apiKey"\s*:\s*")([^"\\]+)')
_NAME: Final = re.compile(rb'"(?:apiKey|account)"\s*:\s*"([^"\\]{1,36})"')
_ACCOUNTS_PATH: Final = "/v1/accounts/"


def account_of_key(key: bytes) -> str:
    """Returns the API key's account: the key itself if it is a valid name, else a prefix of it plus a hash."""
    text = key.decode("latin-1")
    if IDENTIFIER_PATTERN.fullmatch(text):
        return text
    return f"{re.sub(r'[^A-Za-z0-9]', '_', text[:16])}.{sha256(key).hexdigest()[:16]}"


def accounts_of_request(scope: Scope) -> list[str]:
    """Returns the accounts named by a request's API key, query and path. Rewrites the key header to the account."""
    accounts = parse_qs(scope["query_string"].decode("latin-1")).get("account", [])[:1]
    if scope["path"].startswith(_ACCOUNTS_PATH):
        accounts.append(scope["path"].removeprefix(_ACCOUNTS_PATH))
    for place, (name, value) in enumerate(scope["headers"]):
        if name == KEY_HEADER and value:
            accounts.append(account_of_key(value))
            scope["headers"][place] = (name, accounts[-1].encode())
    return accounts


async def open_accounts(service: SandboxService, accounts: Iterable[str]) -> None:
    """Deposits play money for new accounts, and waits for it. Raises a RaftbookError if the cluster cannot."""
    if not await service.submit_own(service.submissions.play_money(accounts)):
        raise NoQuorumError("the sandbox has no leader to give this account its play money; try again")


def with_account_names(message: bytes) -> bytes:
    """Returns the WebSocket message with each `apiKey` value replaced by its account name."""
    return _KEY.sub(lambda key: key[1] + account_of_key(key[2]).encode(), message)


def accounts_in(message: bytes) -> list[str]:
    return [name.decode("latin-1") for name in _NAME.findall(message)]
