"""The list of open holds: its filters, and what a key sees of it."""

from raftbook.vocabulary.commands import AddAsset, Deposit, Hold, Release
from raftbook.vocabulary.types import Number
from tests.support.keyed_venue import ALICE, assert_refused

PAYEES = {("alice", "a"): "bob", ("alice", "b"): "cat", ("alice", "c"): "cats", ("bob", "b"): "cat"}


def hold(service, payees):
    service.execute(AddAsset("USD", 0), *(Deposit(one, "USD", Number(9, 0), "first") for one in ("alice", "bob")))
    for (account, reference), payee in payees.items():
        service.execute(Hold(account=account, asset="USD", amount=Number(1, 0), reference=reference, to_account=payee))


async def names(http, **query):
    """Reads all pages, and returns each hold as account/reference."""
    found, cursor = [], {}
    while cursor is not None:
        response = await http.get("/v1/holds", params={**query, **cursor})
        found += [f"{one['account']}/{one['reference']}" for one in response.json()]
        following = response.headers.get("raftbook-next-cursor")
        cursor = following and {"cursor": following}
    return found


async def test_holds_are_found_by_owner_reference_and_payee(service, http):
    hold(service, PAYEES)
    assert await names(http, limit=2, account="alice") == ["alice/a", "alice/b", "alice/c"]
    assert await names(http, account="alice", reference="b") == ["alice/b"]
    assert await names(http, account="alice", reference="ab") == []
    assert await names(http, limit=1, to_account="cat") == ["alice/b", "bob/b"]
    assert await names(http, to_account="cat", account="bob") == ["bob/b"]
    assert await names(http, to_account="cat", account="alice", reference="a") == []
    service.execute(Release(account="alice", reference="b"))
    assert await names(http, to_account="cat") == ["bob/b"]


async def test_a_search_goes_on_over_short_pages(service, http, monkeypatch):
    monkeypatch.setattr("raftbook.serving.api.venue.holds.SLICE_NAMES", 2)
    hold(service, PAYEES)
    assert await names(http, limit=1, search="b") == ["alice/b", "bob/b"]
    assert await names(http, limit=1, search="bob") == ["alice/a", "bob/b"]
    assert await names(http, limit=1, search="nobody") == []


async def test_a_key_sees_only_the_holds_that_its_accounts_own_or_will_get(venue):
    hold(venue.service, {("alice", "a"): "cat", ("bob", "b"): "alice", ("bob", "c"): "cat"})
    async with venue.client(ALICE) as client:
        assert await names(client, to_account="alice") == ["bob/b"]
        assert await names(client, to_account="alice", account="bob", limit=1) == ["bob/b"]
        assert await names(client, to_account="cat", account="alice") == ["alice/a"]
        assert await names(client, search="cat") == await names(client) == ["alice/a"]
        assert "raftbook-next-cursor" not in (await client.get("/v1/holds?limit=1&to_account=alice")).headers
        for query in ({"to_account": "cat"}, {"to_account": "cat", "account": "bob"}, {"account": "bob"}):
            assert_refused(await client.get("/v1/holds", params=query), 403, "forbidden")
