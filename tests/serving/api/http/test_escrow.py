"""Legs on holds and legs of 0, through JSON, keys and the history."""

import pytest

from raftbook.serving.api.http import history
from raftbook.vocabulary.types import DAY_NS, Role
from tests.support.api_keys import creation_of, key_of
from tests.support.money import balances_of
from tests.support.serving.ledger import DEAL, HOLD, ONE, PAY_BOB, fund, get, post

LISTS = "/v1/transfer-lists"
CAPTURE = {"op": "capture", "hold": "deal"}
PART = {**CAPTURE, "amount": "10", "keep_rest": True}
FEE = {**PAY_BOB, "account": "bob", "to_account": "fees"}
NO_FEE = {**FEE, "amount": "0.00"}


def list_of(reference, *legs):
    return {"account": "alice", "reference": reference, "legs": legs}


@pytest.fixture
async def held(service, http):
    fund(service)
    await post(http, "/v1/holds", {**HOLD, "expire_time": service.log_time_now + DAY_NS})


@pytest.mark.usefixtures("held")
async def test_each_instalment_is_found_by_the_reference_of_its_hold_and_by_that_of_its_list(service, http):
    for reference in ("first", "second"):
        report = await post(http, LISTS, list_of(f"{reference}-part", PART, FEE))
        service.pass_time(10**9)
    assert [one["event"] for one in report["events"]] == [
        *("transferred", "hold_changed"),
        *("transferred", "transfer_list_done"),
    ]
    assert "hold" not in report
    (hold,) = await get(http, "/v1/holds")
    assert (hold["amount"], hold["held_amount"], hold["captured_amount"]) == ("50", "30", "20")
    for _ in ("open", "expired"):
        parts = await get(http, "/v1/transfers", **DEAL)
        assert [(one["reference"], one["hold_reference"]) for one in parts] == [
            ("second-part", "deal"),
            ("first-part", "deal"),
        ]
        service.pass_time(DAY_NS)
        service.wait(1.0)
    assert [one["leg"] for one in await get(http, "/v1/transfers", account="alice", reference="first-part")] == [2, 1]
    (ended,) = await get(http, "/v1/ended-holds", **DEAL)
    assert (ended["status"], ended["held_amount"], ended["captured_amount"]) == ("expired", "0", "20")


@pytest.mark.usefixtures("held")
async def test_an_extend_takes_a_time_as_text_and_a_long_reference_names_its_hold(http):
    long = {**HOLD, "reference": "r" * 200, "expire_time": "2098-01-01T00:00:00Z"}
    await post(http, "/v1/holds", long)
    await post(http, LISTS, list_of("later", {"op": "extend", "hold": "r" * 200, "expire_time": "2099-01-01T00:00Z"}))
    hold = (await post(http, "/v1/holds", long))["hold"]
    assert hold["expires_at"] - hold["expire_time"] == 365 * DAY_NS


async def test_the_longest_list_of_captures_fits(http):
    leg = {**PART, "account": "p" * 36, "hold": "h" * 64, "amount": "90000000000.00000001"}
    response = await http.post(LISTS, json={"account": "s" * 36, "reference": "r" * 64, "legs": 100 * [leg]})
    assert response.json()["code"] == "hold_not_open"


@pytest.mark.parametrize(
    ("leg", "field"),
    [
        ({"op": "capture"}, "hold"),
        ({**CAPTURE, "amount": "0"}, "amount"),
        ({**CAPTURE, "amount": None}, "amount"),
        ({**CAPTURE, "keep_rest": True}, "amount"),
        ({**PART, "keep_rest": None}, "keep_rest"),
        ({**CAPTURE, "to_account": "cat"}, "to_account"),
        ({**CAPTURE, "asset": "USD"}, "asset"),
        ({**CAPTURE, "op": "release", "amount": "1"}, "amount"),
        ({**CAPTURE, "op": "extend"}, "expire_time"),
        ({**CAPTURE, "op": "extend", "expire_time": "tomorrow"}, "expire_time"),
        ({**PAY_BOB, "hold": "deal"}, "hold"),
        ({"op": "deposit", "asset": "USD"}, "amount"),
    ],
)
async def test_a_leg_with_a_field_that_does_not_fit_its_op_is_malformed(http, leg, field):
    response = await http.post(LISTS, json=list_of("list", leg))
    assert (response.status_code, response.json()["field"]) == (400, f"legs[0].{field}"), response.text


@pytest.mark.usefixtures("held")
@pytest.mark.parametrize(
    "legs",
    [
        [PAY_BOB, NO_FEE],
        [NO_FEE, PAY_BOB],
        [PAY_BOB, {**CAPTURE, "op": "extend", "expire_time": 2**62}],
        [PAY_BOB, PART],
        [PART, FEE],
        [{**CAPTURE, "op": "release"}],
    ],
)
async def test_a_list_counts_once_after_it_has_left_a_tiny_table(service, http, legs):
    await post(http, LISTS, list_of("once", *legs))
    await leave_the_table(service, http)
    assert service.state.exchange.references.known("alice", "once") is None
    before = await get(http, "/v1/balances")
    assert (await post(http, LISTS, list_of("once", *legs))).get("duplicate")
    assert (await http.post(LISTS, json=list_of("once", PAY_BOB))).json()["code"] == "duplicate_reference"
    assert await get(http, "/v1/balances") == before


@pytest.mark.usefixtures("held")
async def test_a_leg_of_zero_opens_no_account_and_makes_no_line(http):
    report = await post(http, LISTS, list_of("free", CAPTURE, NO_FEE))
    assert "warning" not in report
    assert await get(http, "/v1/ledger", account="fees") == []
    assert {name for name, _ in balances_of(await get(http, "/v1/balances"))} == {"alice", "bob"}


@pytest.mark.usefixtures("held")
@pytest.mark.parametrize("most_items", range(7, 14))
async def test_a_stretch_of_the_history_never_splits_a_list(http, monkeypatch, most_items):
    monkeypatch.setattr(history, "STRETCH_ITEMS", most_items)
    await post(http, "/v1/commands", [{"op": "hold", **HOLD, "amount": "2", "reference": f"{n}"} for n in range(12)])
    ends = [({**CAPTURE, "hold": f"{n}"}, NO_FEE, FEE, {**CAPTURE, "hold": f"{n + 6}"}) for n in range(6)]
    await post(
        http, "/v1/commands", [{"op": "transfer_list", **list_of(f"l{n}", *legs)} for n, legs in enumerate(ends)]
    )
    cursor, ended = {}, 0
    while ended < 12:
        stretch = await get(http, "/v1/history/rows", **cursor)
        legs = [one["leg"] for one in stretch["transfers"] if "leg" in one]
        assert (legs, len(stretch["holds"])) == ([1, 3, 4] * (len(legs) // 3), 2 * len(legs) // 3)
        assert stretch["cursor"] != cursor.get("cursor")
        cursor, ended = {"cursor": stretch["cursor"]}, ended + len(stretch["holds"])


@pytest.mark.parametrize(
    "leg", [CAPTURE, {**CAPTURE, "op": "release"}, {**CAPTURE, "op": "extend", "expire_time": 2**62}]
)
async def test_a_leg_on_a_hold_needs_a_key_for_all_accounts(venue, leg):
    for_alice, for_all = key_of(Role.MONEY, "money001"), key_of(Role.MONEY, "money002")
    fund(venue.service)
    await venue.submit(creation_of(for_alice, "alice"), creation_of(for_all, "*"))
    async with venue.client(for_all) as operator, venue.client(for_alice) as alice:
        await post(operator, "/v1/holds", {**HOLD, "expire_time": 2**61})
        assert (await alice.post(LISTS, json=list_of("own", PAY_BOB, leg))).status_code == 403
        await post(operator, LISTS, list_of("own", PAY_BOB, leg))


async def leave_the_table(service, http):
    service.state.exchange.registry.closed.kept = 1
    for start in range(0, 60, 5):
        await post(http, "/v1/commands", [{"op": "deposit", **ONE, "reference": f"{start + n}"} for n in range(5)])


@pytest.mark.usefixtures("held")
@pytest.mark.parametrize("age", ["new", "forgotten", "old"])
async def test_one_read_says_what_became_of_each_kind_of_payment(service, http, age):
    await post(http, "/v1/holds", {**HOLD, "amount": "1", "reference": "freed"})
    await post(http, "/v1/holds", {**HOLD, "amount": "1", "reference": "open"})
    await post(http, LISTS, list_of("no-rows", {"op": "release", "hold": "freed"}))
    for reference, leg in (("part", PART), ("rest", CAPTURE)):
        await post(http, LISTS, list_of(reference, leg, FEE))
        service.pass_time(10**9)
    await http.post("/v1/withdrawals", json={**ONE, "amount": "999", "reference": "too-much"})
    if age != "new":
        await leave_the_table(service, http)
        service.pass_time(31 * DAY_NS * (age == "old"))
    expected = {
        "first": ("accepted", 1),
        "part": ("accepted", 2),
        "no-rows": ("accepted", 0),
        "deal": ("captured", 2),
        "freed": ("released", 0),
        "open": ("open", 0),
        "too-much": ("refused", 0),
        "never": ("not_found", 0),
    }
    found = {name: await get(http, "/v1/payment", account="alice", reference=name) for name in expected}
    assert {name: (one["status"], len(one["transfers"])) for name, one in found.items()} == expected
    assert (found["deal"]["hold"]["captured_amount"], found["too-much"]["reason"]) == ("50", "insufficient_funds")


@pytest.mark.usefixtures("held")
async def test_a_payment_is_known_after_it_has_left_the_table_and_the_history(service, http):
    await post(http, "/v1/holds", {**HOLD, "amount": "1", "reference": "open"})
    await post(http, LISTS, list_of("paid", CAPTURE))
    await leave_the_table(service, http)
    await get(http, "/v1/payment", account="alice", reference="never")  # The index reads the history.
    while service.history.store.retention.remove_before(service.log_time_now + 1):
        pass
    found = [await get(http, "/v1/payment", account="alice", reference=name) for name in ("first", "deal", "open")]
    assert [(one["status"], one["transfers"], "complete_from" in one) for one in found] == [
        ("accepted", [], True),
        ("captured", [], True),
        ("open", [], False),
    ]


@pytest.mark.usefixtures("held")
async def test_a_payment_that_the_history_may_have_lost_is_unknown(service, http):
    async def status(reference, **more):
        return (await get(http, "/v1/payment", **{"account": "alice", "reference": reference, **more}))["status"]

    await leave_the_table(service, http)
    assert await status("never") == "not_found"
    service.pass_time(31 * DAY_NS)
    while service.history.store.retention.remove_before(service.log_time_now):
        pass
    await post(http, "/v1/deposits", {**ONE, "reference": "late"})
    later = service.log_time_now + 1
    service.pass_time(31 * DAY_NS)
    assert [await status("never"), await status("never", from_time=later)] == ["unknown", "not_found"]
    assert await status("late", from_time=later) == "accepted"
    assert {await status(name, account="cat", owner="alice") for name in ("late", "never")} == {"unknown"}


@pytest.mark.usefixtures("held")
@pytest.mark.parametrize("reference", ["first", "deal"])
async def test_a_payment_that_does_not_involve_the_account_is_not_found_with_any_key(http, reference):
    assert (await get(http, "/v1/payment", account="cat", owner="alice", reference=reference))["status"] == "not_found"


class TestOtherParties:
    FOR_BOB, FOR_ALICE, FOR_CAT, FOR_ALL = (key_of(Role.MONEY, f"money00{number}") for number in range(4))

    @pytest.fixture(autouse=True)
    async def paid(self, venue):
        fund(venue.service)
        keys = {"bob": self.FOR_BOB, "alice": self.FOR_ALICE, "cat": self.FOR_CAT, "*": self.FOR_ALL}
        await venue.submit(*(creation_of(key, account) for account, key in keys.items()))
        async with venue.client(self.FOR_ALL) as client:
            await post(client, "/v1/holds", HOLD)
            legs = [{**PART, "account": "alice"}, {**PAY_BOB, "account": "alice", "to_account": "fees"}]
            await post(client, LISTS, {"account": "shop", "reference": "sale", "legs": legs})
            await client.post("/v1/transfers", json={**ONE, "amount": "999", "to_account": "bob", "reference": "big"})

    async def test_a_key_gets_only_the_past_balances_of_its_accounts(self, venue):
        venue.service.pass_time(10**9)
        before = {"before": venue.service.log_time_now}
        async with venue.client(self.FOR_BOB) as bob, venue.client(self.FOR_ALL) as shop:
            assert [(one["account"], one["balance"]) for one in await get(bob, "/v1/past-balances", **before)] == [
                ("bob", "10")
            ]
            assert (await bob.get("/v1/past-balances", params={**before, "account": "alice"})).status_code == 403
            assert {one["account"] for one in await get(shop, "/v1/past-balances", **before)} >= {
                "alice",
                "bob",
                "fees",
            }

    async def test_a_payee_finds_its_own_legs_by_the_owner_that_its_ledger_shows(self, venue):
        async with venue.client(self.FOR_BOB) as bob:
            (line,) = await get(bob, "/v1/ledger")
            name = {"owner": line["owner"], "reference": line["reference"]}
            assert name == {"owner": "shop", "reference": "sale"}
            assert [one["leg"] for one in await get(bob, "/v1/transfers", **name)] == [1]
            assert [one["leg"] for one in (await get(bob, "/v1/payment", **name))["transfers"]] == [1]
            assert await get(bob, "/v1/transfers", reference="sale") == []
            assert (await get(bob, "/v1/payment", owner="alice", reference="deal"))["hold"]["held_amount"] == "40"
            assert (await bob.get("/v1/transfers", params={"owner": "shop"})).status_code == 400
            assert (await bob.get("/v1/payment", params={**name, "account": "alice"})).status_code == 403

    @pytest.mark.parametrize(
        ("owner", "reference"), [("shop", "sale"), ("alice", "deal"), ("alice", "big"), ("alice", "first")]
    )
    async def test_a_stranger_learns_nothing(self, venue, owner, reference):
        name = {"owner": owner, "reference": reference}
        async with venue.client(self.FOR_CAT) as cat:
            assert await get(cat, "/v1/payment", **name) == {**name, "status": "not_found", "transfers": []}
            assert await get(cat, "/v1/transfers", **name) == []

    async def test_only_the_owner_sees_a_refusal_and_only_a_key_for_all_its_detail(self, venue):
        found = []
        for key, account in ((self.FOR_BOB, "bob"), (self.FOR_ALICE, "alice"), (self.FOR_ALL, "alice")):
            async with venue.client(key) as client:
                payment = await get(client, "/v1/payment", account=account, owner="alice", reference="big")
            found.append((payment["status"], "detail" in payment))
        assert found == [("not_found", False), ("refused", False), ("refused", True)]
