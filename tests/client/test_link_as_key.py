"""A client takes the link of a card as its key. A node does not."""

import pytest

from raftbook.client import RaftbookClient
from raftbook.errors import InvalidKeyError
from raftbook.extras.classroom.cards import link_of
from tests.support.keyed_venue import ALICE, READER, assert_refused, config_with_keys, venue_of

LINK = link_of("https://game.invalid/class", "alice", ALICE)


@pytest.mark.parametrize("link", [LINK, f" {LINK[:60]}\n{LINK[60:]}\n", LINK.removeprefix("https://")])
async def test_a_client_uses_the_key_of_a_link(link):
    venue = await venue_of(config_with_keys())
    async with RaftbookClient("http://localhost", api_key=link, transport=venue.transport) as client:
        assert (await client.get("/v1/key")).document["key_id"] == ALICE.key_id


@pytest.mark.parametrize("link", [LINK.partition("&")[0], LINK.partition("#")[0], LINK.partition("rb_")[0]])
def test_a_link_without_a_key_is_refused_with_advice_to_quote_it(link):
    with pytest.raises(InvalidKeyError, match="in quotes") as error:
        RaftbookClient("http://localhost", api_key=link)
    assert "game.invalid" not in str(error.value)


async def test_a_node_refuses_a_link():
    venue = await venue_of(config_with_keys())
    async with venue.unchecked_client(None) as client:
        headers = {"Authorization": f"Bearer {link_of('https://game.invalid', 'alice', READER)}"}
        assert_refused(await client.get("/v1/key", headers=headers), 401, "unauthenticated")
