"""A configuration that differs from the exchange in a fixed setting gets advice that works."""

from msgspec.structs import replace

import raftbook
from raftbook.cluster.config.checks import fixed_otherwise
from raftbook.cluster.config.cluster_file import load_config
from raftbook.vocabulary.types import Number


def test_each_changed_immutable_setting_is_reported_with_its_remedy():
    config = load_config("spot", {})
    first, second, third = config.instruments
    instruments = (
        first._replace(tick_size=Number(5, 0)),
        second._replace(base_asset="BTC"),
        third._replace(taker_fee=Number(1, 0)),
    )
    changed = replace(config, instruments=instruments, assets=(config.assets[0]._replace(decimals=9),))
    with raftbook.in_memory(config) as venue:
        assert fixed_otherwise(config, venue._service.state.exchange) == {}
        found = fixed_otherwise(changed, venue._service.state.exchange)
    assert [*found.values()] == [["BTCUSDT"], ["ETHUSDT"], ["BTC"]]
    of_tick, of_base, of_decimals = found
    assert of_tick.startswith("an instrument's tick_size cannot change")
    assert ("add it again" in of_tick, "add it again" in of_base) == (False, True)
    assert "`raftbook asset add` corrects an unused asset" in of_decimals
