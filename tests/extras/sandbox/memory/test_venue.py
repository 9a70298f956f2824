"""The client's methods for schedules and contracts, and a configuration that has both."""

from datetime import UTC, date, datetime

import pytest

import raftbook
from raftbook.cluster.config.checks import other_than_configured
from raftbook.cluster.config.cluster_file import dumps, parse_config
from raftbook.engine.exchange import Exchange
from raftbook.engine.markets import contracts
from raftbook.errors import ConfigError
from raftbook.extras.simulator.oracle.naive_exchange import NaiveExchange
from raftbook.vocabulary.commands import Entry, Run
from raftbook.vocabulary.types import NEWEST_LEVEL, TradingStatus
from tests.support.contracts import trade

VENUE = """
cluster = {name = "venue"}
nodes = [{id = "n1", peer_address = "127.0.0.1:7101", api_address = "127.0.0.1:8101"}]
assets = [{asset = "USD", decimals = 2}]
deposits = [{account = "alice", asset = "USD", amount = 20000}, {account = "bob", asset = "USD", amount = 90000}]

[[instruments]]
symbol = "POWER"
title = "Power, 12:00 to 13:00"
price_decimals = 2
quote_asset = "USD"
floor_price = -500
cap_price = 4000

[[schedules]]
symbols = ["POWER"]
time_zone = "Europe/Berlin"
holidays = [2027-03-26]
phases = [{at = 09:00:00, status = "trading"}, {at = "11:00", status = "auction"}]
end_time = 2027-03-25T12:00:00+01:00
"""


def config_of(text=VENUE):
    return parse_config(text, file="venue.toml", environ={})


def test_a_power_contract_trades_at_negative_prices_then_closes_and_settles(monkeypatch):
    monkeypatch.setattr(contracts, "PAYOUTS_PER_ENTRY", 1)  # The compiled engine pays both in one entry.
    with raftbook.in_memory(config_of(), start="2027-03-25T07:00:00Z") as exchange:
        assert exchange.schedule("POWER")["status"] == "closed"
        exchange.advance(3600)
        with exchange.local_book("POWER") as book:
            exchange.buy("POWER", 2, price=0, account="alice", client_order_id="a")
            exchange.replace("alice", client_order_id="a", price=-20)
            pair = [
                {"side": "sell", "price": -0.5, "quantity": 1},
                {"side": "sell", "order_type": "stop", "stop_price": -90, "quantity": 1},
            ]
            assert exchange.submit_list("oco", pair, symbol="POWER", account="bob")["status"] == "accepted"
            book.wait_until(lambda live: live.top.ask is not None)
            assert book.depth() == ([("-20.00", "2")], [("-0.50", "1")])
        exchange.clear_book("POWER")
        exchange.set_limits("POWER", max_quantity=2)
        exchange.advance(2 * 3600)
        assert [report["status"] for _, report in exchange.pipeline(trade("POWER", "-20", "2"))] == ["accepted"] * 2
        assert exchange.positions() == []
        exchange.advance(3600)
        assert [one["quantity"] for one in exchange.positions()] == ["2", "-2"]
        assert exchange.payout("POWER", 0)["long_amount"] == "1000.00"
        exchange.settle("POWER", 0)
        assert [one["balances"][0]["balance"] for one in exchange.accounts()] == ["20040.00", "89960.00"]
        assert (exchange.instruments(), exchange.money()[0]["collateral"]) == ([], "0.00")
        assert exchange.instruments(include_ended=True)[0]["settlement_price"] == "0.00"

        exchange.add_instrument({"symbol": "ACME", "price_decimals": 2, "quantity_decimals": 0})
        phases, end = [{"at": "00:00", "status": "trading"}], datetime(2027, 3, 28, tzinfo=UTC)
        exchange.set_schedule("ACME", holidays=[date(2027, 3, 26)], phases=phases, end_time=end)
        assert [step["status"] for step in exchange.schedule("ACME")["steps"]] == ["closed", "trading", "ended"]


def test_an_end_time_in_the_past_is_valid_and_ends_the_instrument():
    config = config_of(VENUE.replace("2027-03-25T", "2020-03-25T"))
    assert config_of(dumps(config)) == config
    with raftbook.in_memory(config) as exchange:
        assert exchange.schedule("POWER")["status"] == "ended"


def test_an_end_time_that_passes_during_cluster_startup_ends_the_instrument():
    config = config_of()
    end_time = config.schedules[0].end_time
    founding = config.founding_commands_at(end_time - 1)
    entry = Entry(end_time, (Run("configuration", 1, founding),))
    exchange, plain = Exchange(feature_level=NEWEST_LEVEL), Exchange(feature_level=NEWEST_LEVEL)
    assert exchange.apply(1, entry) == NaiveExchange(feature_level=NEWEST_LEVEL).apply(1, entry)
    assert exchange.books["POWER"].status is TradingStatus.ENDED
    assert other_than_configured(config, exchange) == {}
    exchange.check()
    assert Exchange.from_snapshot(exchange.to_snapshot()).to_snapshot() == exchange.to_snapshot()

    plain.advance_to(end_time)
    for command in founding:
        plain.submit(command)
    assert plain.schedule("POWER") is None, "plain calls found no cluster"


@pytest.mark.parametrize(
    ("right", "wrong", "words"),
    [
        ("+01:00", "", "end_time: '2027-03-25T12:00:00' has no time zone"),
        ("T12:00:00+01:00", "", "has no time of day"),
        ("2027-03-25T12:00:00+01:00", "1805972400", "looks like seconds"),
        ('["POWER"]', '["POWR"]', "did you mean POWER?"),
        ('["POWER"]', '["POWER", "POWER"]', "has a schedule already"),
        ('["POWER"]', '"POWER"', "expected a list of symbols"),
        ("Europe/Berlin", "Berlin", "did you mean Europe/Berlin?"),
        ("holidays", "holiday", "did you mean holidays?"),
        ('"11:00"', '"09:00"', "in their order, at different times"),
        ("phases =", "# phases =", "holidays have no effect without phases"),
    ],
)
def test_an_invalid_schedule_is_refused_with_its_location_in_the_file(right, wrong, words):
    with pytest.raises(ConfigError, match=r"^venue.toml: \[\[schedules\]\] no. 1: ") as refusal:
        config_of(VENUE.replace(right, wrong))
    assert words in str(refusal.value)
