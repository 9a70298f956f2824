"""The URLs that a client is given: what is taken, and what of them is shown."""

import pytest

from raftbook.client import DEFAULT_URL, RaftbookClient
from raftbook.client.policy.nodes import checked_urls_of
from raftbook.errors import ConfigError, UnreachableError


@pytest.mark.parametrize(
    ("given", "urls"),
    [
        ([], [DEFAULT_URL]),
        (["http://a:1/"], ["http://a:1"]),
        (["http://a:1, https://b:2", ["http://[::1]:3"]], ["http://a:1", "https://b:2", "http://[::1]:3"]),
        (["https://exchange.example.com/node/"], ["https://exchange.example.com/node"]),
        (["http://a:1/v1", "http://b:2/v1/orders", "http://c:3/v10"], ["http://a:1", "http://b:2", "http://c:3/v10"]),
    ],
)
def test_the_client_accepts_one_url_or_several(given, urls):
    assert checked_urls_of(given) == dict.fromkeys(urls)


def test_url_credentials_are_moved_into_the_authorization_header():
    assert checked_urls_of(["https://me:hunter%202@a:1/"]) == {"https://a:1": "Basic bWU6aHVudGVyIDI="}


@pytest.mark.parametrize(
    "url",
    [
        "http://a:1?key=hunter2",
        "http://me:hunter2",
        "http://me:/hunter2@a:1",
        "http://me:,hunter2@a:1",
        "//me:hunter2@a:1",
    ],
)
def test_the_error_for_an_invalid_url_does_not_reveal_a_password_in_the_url(url):
    with pytest.raises(ConfigError, match="expected one such as http://") as caught:
        RaftbookClient(url)
    assert "hunter2" not in str(caught.value)
    assert caught.value.__suppress_context__ or caught.value.__context__ is None, "a traceback shows no other error"


async def test_an_unreachable_error_names_the_node_url_without_its_credentials():
    async with RaftbookClient("http://me:hunter2@127.0.0.1:1") as client:
        with pytest.raises(UnreachableError) as caught:
            await client.node()
    assert client.url == "http://127.0.0.1:1"
    assert list(caught.value.reasons) == ["http://127.0.0.1:1"]
    assert "hunter2" not in str(caught.value)
