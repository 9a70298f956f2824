"""Programs for Binance do not see contracts, but their balances stay right. An instrument can end or change."""

import pytest

from raftbook.extras.binance.account_events import AccountEvents
from raftbook.serving.service.order_pasts import last_change
from tests.engine.script_commands import parse_command

UNITS = "price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1"


async def test_a_contract_is_visible_only_through_balances_and_an_ended_symbol_is_listed_as_break(node, service):
    def enter(*lines: str) -> None:
        service.execute(*map(parse_command, lines))

    enter(
        *("asset PLAY decimals=2", "asset OLD decimals=0", f"instrument OLDPLAY {UNITS} base=OLD quote=PLAY"),
        f"instrument RAIN {UNITS} quote=PLAY floor=0 cap=1",
        *("yes deposits 10 PLAY ref=r", "no deposits 10 PLAY ref=r"),
    )
    events = AccountEvents("yes", 0, pytest.fail)
    for lines, free, locked in (
        (["yes buy 10 RAIN @ 0.70 id=a"], "3.00", "7.00"),
        (["no sell 10 RAIN @ 0.70 id=b"], "3.00", "0.00"),
        (["status RAIN halted", "settle RAIN 1"], "13.00", "0.00"),
    ):
        position = service.feed.index
        service.pass_time(10**9)
        enter(*lines)
        (message,) = events.messages_after(service.feed, position)
        assert message["event"]["B"] == [{"a": "PLAY", "f": free, "l": locked}]
        assert await last_change(service, "yes") == service.state.exchange.time

    enter("limits OLDPLAY max_quantity=7", "status OLDPLAY ended")
    symbols = {one["symbol"]: one for one in (await node.get("/api/v3/exchangeInfo")).json()["symbols"]}
    assert "RAIN" not in symbols
    assert symbols["OLDPLAY"]["status"] == "BREAK"
    assert [one["maxQty"] for one in symbols["OLDPLAY"]["filters"] if one["filterType"] == "LOT_SIZE"] == ["7"]
    assert (await node.get("/api/v3/depth?symbol=RAIN")).json()["code"] == -1121
