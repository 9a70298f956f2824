"""Funds accounts and moves money over HTTP."""

from raftbook.vocabulary.commands import AddAsset, Deposit
from raftbook.vocabulary.types import Number

ONE = {"account": "alice", "asset": "USD", "amount": "1"}
HOLD = {**ONE, "amount": "50", "reference": "deal", "to_account": "bob"}
DEAL = {"account": "alice", "reference": "deal"}
PAY_BOB = {"op": "transfer", "asset": "USD", "amount": "1", "to_account": "bob"}


def fund(service):
    service.execute(AddAsset("USD", 0), Deposit("alice", "USD", Number(100, 0), "first"))


async def get(http, path, **query):
    response = await http.get(path, params=query)
    assert response.status_code == 200, response.text
    return response.json()


async def post(http, path, body):
    response = await http.post(path, json=body)
    assert response.status_code == 200, response.text
    return response.json()
