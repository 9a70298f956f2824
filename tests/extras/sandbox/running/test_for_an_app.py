"""An app's tests get an empty venue, in which the app lists its own instruments and funds its own accounts."""

import pytest

import raftbook
from raftbook.errors import ConfigError
from raftbook.sandbox import Sandbox

pytestmark = pytest.mark.system

HAT = {"symbol": "HAT", "base_asset": "HAT", "quote_asset": "USD", "price_decimals": 2, "quantity_decimals": 0}


@pytest.mark.parametrize("still", [True, False])
def test_a_configuration_without_an_instrument_gives_an_empty_venue_after_each_reset(tmp_path, still):
    (config := tmp_path / "shop.toml").write_text('assets = [{ asset = "USD", decimals = 2 }]\n')
    with Sandbox(config=config, play_money=False, still=still) as sandbox:
        for _ in range(2):
            with raftbook.connect(sandbox.url) as client:
                assert (client.instruments(), client.accounts()) == ([], [])
                client.add_asset("HAT", 0)
                client.add_instrument(HAT)
                client.deposit("ben", "HAT", 1, reference="a")
                client.deposit("amy", "USD", 5, reference="a")
                client.sell("HAT", 1, price=5, account="ben")
                assert client.buy("HAT", 1, price=5, account="amy")["order"]["status"] == "filled"
            assert "ben" in sandbox.report() or "amy" in sandbox.report()
            sandbox.reset()


def test_without_play_money_a_new_account_cannot_buy():
    with Sandbox(symbols="BTCUSDT", play_money=False) as sandbox, raftbook.connect(sandbox.url) as client:
        assert client.buy("BTCUSDT", "0.001", price=60_000, account="amy")["reason"] == "insufficient_funds"
        assert client.balances(account="amy") == []
        assert client.book("BTCUSDT")["asks"]


def test_an_option_of_a_wrong_type_is_named_in_the_error():
    with pytest.raises(ConfigError, match="Expected `bool`, got `str` - at `play_money`"), Sandbox(play_money="no"):
        pass
