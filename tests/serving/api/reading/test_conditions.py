"""What a command says to the node that takes it: for how long it is valid, and where the order is that it names."""

import cbor2
import pytest

from tests.support.memory_node import START_TIME
from tests.support.sample_orders import ACME, order, sell

S = 1_000_000_000
IN_CBOR = {"Content-Type": "application/cbor", "Accept": "application/json"}


@pytest.fixture
async def late(service, http):
    """A client of a node whose log comes to each command 10 s after it was taken."""
    await http.post("/v1/instruments", json={**ACME, "symbol": "BETA"})
    await http.post("/v1/orders", json=order("a1"))
    service.entry_takes_ns = 10 * S
    return http


def in_time(answer):
    if answer.status_code == 409:
        assert answer.json()["code"] == "submission_expired"
    else:
        assert answer.status_code == 200, answer.text
    return answer.status_code == 200


@pytest.mark.parametrize(("valid_for_s", "is_in_time"), [(1, False), (9.5, False), (30, True)])
class TestValidForSeconds:
    async def test_an_order_expires_valid_for_s_seconds_after_the_node_receives_it(self, late, valid_for_s, is_in_time):
        assert in_time(await late.post("/v1/orders", json=order("a2", valid_for_s=valid_for_s))) is is_in_time

    async def test_the_time_limit_applies_to_an_order_in_cbor(self, late, valid_for_s, is_in_time):
        content = cbor2.dumps(order("a2", valid_for_s=valid_for_s))
        assert in_time(await late.post("/v1/orders", content=content, headers=IN_CBOR)) is is_in_time

    async def test_the_time_limit_applies_to_a_command_in_a_batch(self, late, valid_for_s, is_in_time):
        cancel = {"op": "cancel", "account": "alice", "client_order_id": "a1", "valid_for_s": valid_for_s}
        (as_json,) = (await late.post("/v1/commands", json=[cancel])).json()
        (as_cbor,) = (await late.post("/v1/commands", content=cbor2.dumps([cancel]), headers=IN_CBOR)).json()
        reasons = (as_json.get("reason"), as_cbor.get("reason"))
        assert reasons == ((None, "unknown_order") if is_in_time else ("submission_expired", "submission_expired"))

    async def test_a_cancel_reads_its_time_limit_from_the_query(self, late, valid_for_s, is_in_time):
        for path in ("/v1/orders/1?account=alice&", "/v1/orders?account=alice&"):
            assert in_time(await late.delete(f"{path}valid_for_s={valid_for_s}")) is is_in_time

    async def test_the_time_limit_applies_to_replaces_and_admin_commands(self, late, valid_for_s, is_in_time):
        fields = {"valid_for_s": valid_for_s}
        assert in_time(await late.patch("/v1/orders/1?account=alice", json={**fields, "quantity": "4"})) is is_in_time
        assert in_time(await late.patch("/v1/instruments/BETA", json={**fields, "status": "auction"})) is is_in_time
        if is_in_time:
            assert in_time(await late.post("/v1/instruments/BETA/uncross", json=fields))


async def test_an_expired_submission_reports_both_log_time_and_its_deadline(late):
    answer = (await late.post("/v1/orders", json=order("a2", not_after=START_TIME - S))).json()
    report = answer["report"]
    assert answer["code"] == "submission_expired"
    assert answer["detail"] == report["detail"] == report["events"][0]["detail"]
    late_s = (report["timestamp"] - START_TIME + S) / S
    assert f"log time was {report['timestamp']}, {late_s:.3f} s past not_after {START_TIME - S}" in answer["detail"]
    assert "send valid_for_s" in answer["detail"]


async def test_expire_time_is_compared_with_log_time(late):
    answer = (await late.post("/v1/orders", json=order("a2", expire_time=START_TIME, valid_for_s=30))).json()
    assert answer["code"] == "expired"
    assert f"(log time was {answer['report']['timestamp']})" in answer["detail"]


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"valid_for_s": 0}, "0 is out of range; expected a number of seconds above 0, at most 86400"),
        ({"valid_for_s": 86_401}, "out of range"),
        ({"valid_for_s": "1"}, "got str; expected a number of seconds"),
        ({"valid_for_s": 1, "not_after": 7}, "cannot be combined with not_after; leave one of them out"),
    ],
)
async def test_an_invalid_valid_for_s_is_refused(http, fields, words):
    answer = await http.post("/v1/orders", json=order(**fields))
    assert (answer.status_code, answer.json()["field"]) == (400, "valid_for_s")
    assert words in answer.json()["detail"]
    if "not_after" not in fields:
        in_query = await http.delete("/v1/orders/1", params={"valid_for_s": f"{fields['valid_for_s']}s"})
        assert (in_query.status_code, in_query.json()["field"]) == (400, "valid_for_s")


async def test_the_time_limit_applies_to_stream_commands(market, client):
    market.service.entry_takes_ns = 10 * S
    for valid_for_s, status in ((1, "rejected"), (30, "accepted")):
        for encoding in ("json", "cbor"):
            name = f"{encoding}-{status}"
            await client.say("new", encoding=encoding, request_id=name, **order(name, valid_for_s=valid_for_s))
            answers = await client.hear_until(lambda message: "report" in message)
            assert answers[-1]["report"]["status"] == status


class TestSymbolCheck:
    @pytest.fixture
    async def http(self, http):
        """ACME has order 1 of alice."""
        await http.post("/v1/instruments", json={**ACME, "symbol": "BETA"})
        await http.post("/v1/orders", json=order("a1"))
        return http

    @pytest.mark.parametrize("path", ["/v1/orders/1?account=alice&", "/v1/orders/by-client-id/alice/a1?"])
    async def test_a_cancel_or_replace_with_the_wrong_symbol_does_nothing(self, http, path):
        changes = {"quantity": "4"}
        for answer in (
            await http.delete(f"{path}symbol=BETA"),
            await http.patch(f"{path}symbol=BETA", json=changes),
            await http.patch(path, json={**changes, "symbol": "BETA"}),
        ):
            assert (answer.status_code, answer.json()["code"]) == (409, "unknown_order")
            assert "of alice is in ACME, not in BETA" in answer.json()["detail"]
        assert (await http.get("/v1/orders/1")).json()["quantity"] == "5"

        assert (await http.patch(f"{path}symbol=ACME", json=changes)).json()["order"]["quantity"] == "4"
        assert (await http.patch(f"{path}symbol=ACME", json={"symbol": "BETA"})).json()["field"] == "symbol"
        assert (await http.delete(f"{path}symbol=ACME")).json()["order"]["status"] == "canceled"

    async def test_the_symbol_is_checked_separately_for_each_command_of_a_batch(self, http):
        cancel = {"op": "cancel", "account": "alice", "client_order_id": "a1"}
        reports = (
            await http.post("/v1/commands", json=[{**cancel, "symbol": "BETA"}, {**cancel, "symbol": "ACME"}])
        ).json()
        assert [(report["status"], report.get("field")) for report in reports] == [
            ("rejected", "symbol"),
            ("accepted", None),
        ]

    async def test_a_cancel_with_a_symbol_works_for_an_order_earlier_in_the_same_batch(self, http):
        """Only the log can know it."""
        new = {"op": "new", **order("a2")}
        cancel = {"op": "cancel", "account": "alice", "client_order_id": "a2", "symbol": "ACME"}
        reports = (await http.post("/v1/commands", json=[new, cancel])).json()
        assert [report["status"] for report in reports] == ["accepted", "accepted"]

    async def test_a_stream_cancel_with_the_wrong_symbol_is_refused(self, market, client):
        await market.enter(order("a1"))
        cancel = {"account": "alice", "client_order_id": "a1", "request_id": 1}
        refused = await client.ask("cancel", **cancel, symbol="BETA")
        assert (refused["error"]["code"], refused["error"]["field"]) == ("unknown_order", "symbol")
        assert (await client.ask("cancel", **cancel, symbol="ACME"))["report"]["status"] == "accepted"

    async def test_the_symbol_of_another_accounts_order_is_not_revealed(self, bob, alice):
        await bob.post("/v1/orders", json=sell())
        cancel = {"op": "cancel", "account": "bob", "client_order_id": "b1", "symbol": "BETA"}
        (report,) = (await alice.post("/v1/commands", json=[cancel])).json()
        assert (report["reason"], "ACME" in report["detail"]) == ("forbidden", False)
        answer = await alice.delete("/v1/orders/by-client-id/bob/b1?symbol=BETA")
        assert (answer.status_code, "ACME" in answer.text) == (403, False)
