"""A key learns which of its own payments ran before, at a node and through an instance."""

import msgspec

from raftbook.client.connection import connection_of
from raftbook.vocabulary.types import Role
from tests.support.api_keys import creation_of, key_of
from tests.support.keyed_venue import ADMIN


async def test_repeats_has_only_the_used_references_of_payments_that_the_key_may_send(venue):
    key, url = key_of(Role.MONEY, "money001"), next(iter(venue.nodes))
    venue.leader.execute(creation_of(key, "ann"))
    admin = await venue.client(url, ADMIN)
    await admin.add_asset("EUR", 2)
    paid = {"op": "withdraw", "account": "ann", "asset": "EUR", "amount": "5", "reference": "paid"}
    for name in ("ann", "eve"):
        await admin.deposit(name, "EUR", 5, reference="opening")
        await admin.submit(paid | {"account": name})
    body = msgspec.json.encode([paid | {"account": "eve"}, {"op": "nonsense"}, paid | {"reference": "new"}, paid])
    for client in (await venue.client(url, key), (await venue.instance("ann", key)).client):
        (repeat,) = (await connection_of(client).rehearse("/v1/repeats", body)).document
        assert (repeat["position"], repeat["report"]["events"][0]["duplicate"]) == (3, True)
