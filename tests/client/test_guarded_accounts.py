"""The account whose orders `cancel_on_disconnect` cancels."""

import asyncio

import pytest

import raftbook
from raftbook.client import RaftbookClient
from raftbook.errors import ProblemError
from tests.support.client.access import KEY, ORDER, locked_node


@pytest.mark.parametrize(("guard", "left"), [(True, 0), (False, 1), ("bob", 1)])
def test_cancel_on_disconnect_can_use_the_default_account_of_the_client(guard, left):
    with raftbook.in_memory("single", account="alice") as alice:
        with alice.session(cancel_on_disconnect=guard) as session:
            assert session.submit(ORDER)["status"] == "accepted"
        assert len(alice.orders()) == left


def test_enabling_cancel_on_disconnect_without_an_account_raises_an_error():
    with raftbook.in_memory("single") as exchange, pytest.raises(TypeError, match="this client has no account"):
        exchange.session(cancel_on_disconnect=True).__enter__()


async def test_cancel_on_disconnect_works_only_for_the_account_of_the_api_key():
    async with locked_node() as (url, _), RaftbookClient(url, api_key=KEY) as client:
        async with client.session(cancel_on_disconnect=True) as session:
            await session.submit(ORDER)
        async with client.session(cancel_on_disconnect="bob") as session:
            with pytest.raises(ProblemError, match="bob"):
                await session.submit(ORDER)
        await asyncio.sleep(1)
        assert [order["status"] for order in await client.orders(status="all")] == ["canceled"]
