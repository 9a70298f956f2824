"""Holds, lists of transfers, old references, and the role `money`."""

import pytest

from raftbook.errors import NotReadyError
from raftbook.security.redaction import redacted
from raftbook.security.signing import format_key
from raftbook.serving.process.node_app import NodeApp
from raftbook.vocabulary.commands import AddAsset, Deposit
from raftbook.vocabulary.types import DAY_NS, Number, Role
from tests.support.api_keys import creation_of, key_of
from tests.support.keyed_venue import ALICE, assert_refused
from tests.support.money import balances_of
from tests.support.sample_orders import order
from tests.support.server import serve
from tests.support.serving.ledger import DEAL, HOLD, ONE, PAY_BOB, fund, get, post
from tests.support.stream_client import open_stream


async def test_a_hold_is_listed_while_it_is_open_and_only_its_capture_is_in_the_ledger(service, http):
    fund(service)
    opened = (await post(http, "/v1/holds", HOLD))["hold"]
    assert opened == {**HOLD, "status": "open", "held_amount": "50", "created_at": opened["created_at"]}
    assert await get(http, "/v1/holds") == await get(http, "/v1/holds", **DEAL) == [opened]
    assert balances_of(await get(http, "/v1/balances")) == {("alice", "USD"): ("100", "50")}

    ended = (await post(http, "/v1/holds/capture", {**DEAL, "amount": "30"}))["hold"]
    assert (ended["status"], ended["captured_amount"]) == ("captured", "30")
    assert (await get(http, "/v1/holds"), await get(http, "/v1/ended-holds", **DEAL)) == ([], [ended])
    assert [line["amount"] for line in await get(http, "/v1/ledger", account="alice")] == ["-30", "100"]
    assert (await post(http, "/v1/holds", HOLD))["duplicate"]
    refused = await http.post("/v1/holds/release", json=DEAL)
    assert (refused.status_code, refused.json()["code"]) == (409, "hold_ended")
    assert refused.json()["report"]["hold"] == ended


async def test_an_idle_venue_releases_a_hold_and_the_history_lists_that(service, http):
    fund(service)
    await post(http, "/v1/holds", {**HOLD, "expire_time": service.log_time_now + DAY_NS})
    service.pass_time(DAY_NS)
    service.wait(1.0)
    assert [hold["status"] for hold in await get(http, "/v1/ended-holds", account="alice")] == ["expired"]
    assert balances_of(await get(http, "/v1/balances")) == {("alice", "USD"): ("100", "0")}


async def test_open_holds_come_in_pages(service, http):
    fund(service)
    service.execute(Deposit("bob", "USD", Number(100, 0), "first"))
    names = [(account, f"h,{number}") for account in ("alice", "bob") for number in range(3)]
    for account, reference in reversed(names):
        await post(http, "/v1/holds", {**ONE, "account": account, "reference": reference})
    found, cursor = [], {}
    while cursor is not None:
        response = await http.get("/v1/holds", params={"limit": 2, **cursor})
        found += [(hold["account"], hold["reference"]) for hold in response.json()]
        following = response.headers.get("raftbook-next-cursor")
        cursor = following and {"cursor": following}
    assert found == names


async def test_the_longest_list_fits_and_is_found_by_its_reference(service, http):
    asset, payer, payee, reference = "A" * 24, "p" * 36, "q" * 36, "r" * 200
    service.execute(AddAsset(asset, 8), Deposit(payer, asset, Number(2**63 - 1, 8), "first"))
    legs = [{"op": "transfer", "account": payer, "asset": asset, "amount": "900000000.00000001", "to_account": payee}]
    await post(http, "/v1/transfer-lists", {"account": "s" * 36, "reference": reference, "legs": 100 * legs})
    found = await get(http, "/v1/transfers", account="s" * 36, reference=reference, limit=200)
    assert sorted(one["leg"] for one in found) == [*range(1, 101)]
    assert await get(http, "/v1/transfers", account=payer, reference=reference) == []


@pytest.mark.parametrize(
    ("legs", "field"),
    [
        ([], "legs"),
        (101 * [PAY_BOB], "legs"),
        ([PAY_BOB, {**PAY_BOB, "op": "deposit"}], "legs[1].to_account"),
        ([{**PAY_BOB, "op": "hold"}], "legs[0].op"),
        ([{**PAY_BOB, "amount": "-1"}], "legs[0].amount"),
        ([{**PAY_BOB, "reference": "own"}], "legs[0]"),
    ],
)
async def test_a_malformed_list_names_its_field(http, legs, field):
    response = await http.post("/v1/transfer-lists", json={**DEAL, "legs": legs})
    assert (response.status_code, response.json()["field"]) == (400, field), response.text


@pytest.mark.parametrize("field", ["searched_index", "found_terms", "hold"])
async def test_a_client_cannot_claim_the_result_of_a_search(service, http, field):
    fund(service)
    taken = service.taken
    assert (await http.post("/v1/holds", json={**HOLD, field: 1})).status_code == 400
    assert service.taken == taken


class TestBeyondTheTable:
    """The exchange keeps 50 references here. The payments of `OLD` are known only to the history."""

    OLD = (
        ("/v1/deposits", {**ONE, "reference": "old"}),
        ("/v1/transfer-lists", {"account": "alice", "reference": "list", "legs": 2 * [PAY_BOB]}),
        ("/v1/holds", HOLD),
        ("/v1/holds/capture", DEAL),
    )

    @pytest.fixture(autouse=True)
    async def paid(self, service, http):
        service.state.exchange.registry.closed.kept = 1
        fund(service)
        for path, body in self.OLD:
            await post(http, path, body)
        for start in range(0, 60, 5):
            batch = [{"op": "deposit", **ONE, "account": "cat", "reference": f"{start + n}"} for n in range(5)]
            assert {report["status"] for report in await post(http, "/v1/commands", batch)} == {"accepted"}
        assert service.state.exchange.references.known("alice", "deal") is None

    async def test_a_repeat_counts_once(self, http):
        before = await get(http, "/v1/balances")
        assert [(await post(http, path, body)).get("duplicate") for path, body in self.OLD] == 4 * [True]
        assert_refused(await http.post("/v1/withdrawals", json=self.OLD[0][1]), 409, "duplicate_reference")
        assert_refused(await http.post("/v1/holds/release", json=DEAL), 409, "hold_ended")
        assert await get(http, "/v1/balances") == before

    async def test_a_stream_keeps_the_order_of_a_payment_and_the_order_after_it(self, service):
        async with serve(NodeApp(service)) as url, open_stream(url) as stream:
            commands = [{"op": "deposit", **ONE, "reference": name} for name in ("old", "new")]
            for number, command in enumerate([*commands, {"op": "new", **order()}]):
                await stream.say(request_id=number, **command)
            reports = [(await stream.hear())["report"] for _ in range(3)]
        assert [(one["status"], "duplicate" in one) for one in reports] == [("accepted", at == 0) for at in range(3)]
        assert [report["origin_sequence"] for report in reports] == sorted(
            report["origin_sequence"] for report in reports
        )

    async def test_a_payment_is_found_by_its_reference_also_after_30_days(self, service, http):
        for _ in range(2):
            assert [one["op"] for one in await get(http, "/v1/transfers", account="alice", reference="old")] == [
                "deposit"
            ]
            assert await get(http, "/v1/transfers", account="alice", reference="never") == []
            service.pass_time(31 * DAY_NS)

    async def test_a_node_that_lacks_payments_logs_none_until_the_operator_accepts_the_risk(self, service, http):
        service.history.close()
        service.history = type(service.history)(None, lambda: service.state)
        service.history.restored()
        await post(http, "/v1/orders", order())
        taken, new = service.taken, {**ONE, "reference": "new"}
        assert_refused(await http.post("/v1/deposits", json=new), 503, "not_caught_up")
        assert service.taken == taken
        assert "payments_refused" in (await http.get("/v1/needs")).text
        await post(http, "/v1/history/waive-references", {})
        assert (await post(http, "/v1/deposits", new))["status"] == "accepted"

    async def test_a_waiver_is_refused_while_a_node_knows_all_references(self, service, http):
        refused = await http.post("/v1/history/waive-references", json={})
        assert_refused(refused, 409, "nothing_waived")
        assert "knows all payments" in refused.text
        async with serve(NodeApp(service)) as url, open_stream(url) as stream:
            await stream.say(request_id=1, op="waive_references")
            assert "knows all payments" in (await stream.hear())["error"]["detail"]
        assert not service.state.exchange.references.waived_index

    async def test_a_repeat_that_leaves_the_table_on_its_way_is_a_duplicate(self, http):
        names = [*(f"new{n}" for n in range(5)), *map(str, range(10, 15))]
        batch = [{"op": "deposit", **ONE, "account": "cat", "reference": name} for name in names]
        reports = await post(http, "/v1/commands", batch)
        assert [(one["status"], "duplicate" in one) for one in reports] == [("accepted", at > 4) for at in range(10)]

    async def test_a_repeat_counts_once_after_log_time_has_jumped(self, service, http):
        service.pass_time(40 * DAY_NS)
        assert [(await post(http, path, body)).get("duplicate") for path, body in self.OLD] == 4 * [True]
        assert "duplicate" not in await post(http, "/v1/deposits", {**ONE, "reference": "new"})

    async def test_a_history_that_lags_puts_off_payments_and_no_orders(self, service, http, monkeypatch):
        async def late(*_, **__):
            raise NotReadyError("the history has not answered")

        monkeypatch.setattr(service.history, "ask", late)
        assert_refused(await http.post("/v1/deposits", json={**ONE, "reference": "new"}), 503, "not_caught_up")
        assert (await post(http, "/v1/orders", order()))["status"] == "accepted"


class TestRoleMoney:
    FOR_ALICE, FOR_ALL = key_of(Role.MONEY, "money001"), key_of(Role.MONEY, "money002")

    @pytest.fixture(autouse=True)
    async def keys(self, venue):
        fund(venue.service)
        await venue.submit(creation_of(self.FOR_ALICE, "alice"), creation_of(self.FOR_ALL, "*"))

    @pytest.mark.parametrize(
        ("path", "body", "statuses"),
        [
            ("/v1/withdrawals", ONE, [403, 200, 200]),
            ("/v1/withdrawals", {**ONE, "account": "bob"}, [403, 403, 409]),
            ("/v1/holds", HOLD, [403, 403, 200]),
            ("/v1/holds/release", {"account": "alice"}, [403, 403, 409]),
            ("/v1/holds/capture", {"account": "alice"}, [403, 403, 409]),
            ("/v1/deposits", ONE, [403, 403, 200]),
            ("/v1/transfer-lists", {"account": "alice", "legs": [PAY_BOB]}, [403, 200, 200]),
            ("/v1/transfer-lists", {"account": "bob", "legs": [{**PAY_BOB, "account": "alice"}]}, [403, 403, 200]),
            ("/v1/transfer-lists", {"account": "alice", "legs": [{**PAY_BOB, "account": "cat"}]}, [403, 403, 409]),
            ("/v1/transfer-lists", {"account": "alice", "legs": [{"op": "deposit", **ONE}]}, [403, 403, 200]),
        ],
    )
    async def test_a_key_pays_only_from_its_accounts_and_deposits_or_holds_only_if_it_is_for_all(
        self, venue, path, body, statuses
    ):
        found = []
        for key in (ALICE, self.FOR_ALICE, self.FOR_ALL):
            async with venue.client(key) as client:
                found.append((await client.post(path, json={**body, "reference": key.key_id})).status_code)
        assert found == statuses

    async def test_a_lookup_shows_only_the_legs_that_involve_the_keys_accounts(self, venue):
        to_cat = {"op": "deposit", **ONE, "account": "cat", "amount": "2"}
        from_cat = {**PAY_BOB, "account": "cat"}
        legs = [PAY_BOB, to_cat, from_cat, {**from_cat, "to_account": "alice"}]
        async with venue.client(self.FOR_ALL) as client:
            await post(client, "/v1/transfer-lists", {**DEAL, "legs": legs})
        for key, expected in ((ALICE, [4, 1]), (self.FOR_ALL, [4, 3, 2, 1])):
            async with venue.client(key) as client:
                assert [one["leg"] for one in await get(client, "/v1/transfers", **DEAL)] == expected

    def test_logs_hide_such_a_key(self):
        text = format_key(self.FOR_ALL)
        assert text.startswith("rb_money_")
        assert text[-20:] not in redacted(f"the key {text}")
