"""A key for some accounts cannot open accounts without limit."""

import pytest

from raftbook.errors import ProblemError
from raftbook.serving.service import payees
from raftbook.serving.service.payees import MOST_AT_ONCE, PER_DAY, NewPayees
from raftbook.vocabulary.commands import AddAsset, Deposit, Transfer
from raftbook.vocabulary.records import KeyRecord
from raftbook.vocabulary.types import Number, Role
from tests.support.api_keys import creation_of, key_of
from tests.support.keyed_venue import assert_refused, config_with_keys, stream_of, venue_of

KEY = KeyRecord("money001", "bob", Role.MONEY, ("bob", "bobs-savings"), "", 0)
FOR_BOB, FOR_ALL = key_of(Role.MONEY, "money001"), key_of(Role.MONEY, "money002")


def pay(limit, *names):
    for name in names:
        limit.take(KEY, Transfer("bob", "USD", Number(1, 0), "any", str(name)))


def test_a_key_names_many_new_payees_at_once_and_then_some_each_day():
    now_s = 0.0
    limit = NewPayees(lambda: now_s, lambda *_: False)
    pay(limit, *range(MOST_AT_ONCE))
    with pytest.raises(ProblemError, match="again in 86 s"):
        pay(limit, "new")
    pay(limit, 7, "bobs-savings")
    now_s += 86_400
    pay(limit, *range(MOST_AT_ONCE, MOST_AT_ONCE + PER_DAY))
    with pytest.raises(ProblemError, match="new payees"):
        pay(limit, "new")


def payment(to_account, reference):
    return {"account": "bob", "asset": "USD", "amount": "1", "to_account": to_account, "reference": reference}


@pytest.fixture
async def spent(monkeypatch):
    """A venue at which Bob's key has named all the payees that it may. Another key has paid Cat for Bob."""
    monkeypatch.setattr(payees, "MOST_AT_ONCE", 2)
    venue = await venue_of(config_with_keys())
    funds = AddAsset("USD", 0), Deposit("bob", "USD", Number(100, 0), "in")
    await venue.submit(creation_of(FOR_BOB, "bob"), creation_of(FOR_ALL, "*"), *funds)
    await venue.submit(Transfer("bob", "USD", Number(1, 0), "paid", "cat"))
    legs = [{"op": "transfer", "asset": "USD", "amount": "1", "to_account": name} for name in "ab"]
    async with venue.client(FOR_BOB) as bob:
        assert (
            await bob.post("/v1/transfer-lists", json={"account": "bob", "reference": "l", "legs": legs})
        ).is_success
    return venue


async def test_the_refusal_is_the_same_for_an_account_that_exists_and_uses_up_no_reference(spent):
    async with spent.client(FOR_BOB) as bob, spent.client(FOR_ALL) as venue:
        for name in ("cat", "nobody"):
            assert_refused(await bob.post("/v1/transfers", json=payment(name, name)), 409, "too_many_payees")
            assert "duplicate" not in (await venue.post("/v1/transfers", json=payment(name, name))).json()


async def test_a_repeat_of_a_paid_transfer_passes_the_limit(spent):
    async with spent.client(FOR_BOB) as bob:
        assert (await bob.post("/v1/transfers", json=payment("cat", "paid"))).json()["duplicate"]


async def test_a_stamped_transfer_is_not_refused_finally(spent):
    stamp = f"1.1.0.{spent.service.log_time_now + 10**10}"
    async with stream_of(spent, FOR_BOB) as stream:
        await stream.say("transfer", **payment("new", "r"), stamp=stamp)
        error = (await stream.hear())["error"]
    assert (error["code"], "is_final" in error) == ("too_many_payees", False)


@pytest.mark.parametrize("is_stamped", [False, True])
async def test_each_command_of_a_batch_fails_alone_and_a_refusal_uses_up_nothing(spent, monkeypatch, is_stamped):
    monkeypatch.setattr(payees, "MOST_AT_ONCE", 3)
    legs = [{"op": "transfer", "asset": "USD", "amount": "1", "to_account": name} for name in "xy"]
    batch = [
        {"op": "transfer_list", "account": "bob", "reference": "two", "legs": legs},
        *({"op": "transfer", **payment(name, name)} for name in "cda"),
        {"op": "cancel_all", "account": "bob"},
    ]
    stamp = {"stamp": f"1.1.0.{spent.service.log_time_now + 10**10}"} if is_stamped else {}
    async with spent.client(FOR_BOB) as bob:
        assert_refused(await bob.post("/v1/transfers", json=payment("z", "z") | {"account": "cat"}), 403, "forbidden")
        reports = (await bob.post("/v1/commands", json=batch, params=stamp)).json()
    assert [one.get("reason") for one in reports] == ["too_many_payees", None, "too_many_payees", None, None]
