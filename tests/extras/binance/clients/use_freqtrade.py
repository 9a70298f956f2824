"""freqtrade: its bot is told to buy, and sells when the strategy says so."""

import json
import os
import time
from pathlib import Path

from freqtrade.configuration import Configuration
from freqtrade.enums import RunMode
from freqtrade.freqtradebot import FreqtradeBot
from freqtrade.persistence import Trade

NODE, KEY, SECRET = (os.environ[name] for name in ("NODE", "KEY", "SECRET"))
PAIR = "BTC/USDT"
STRATEGY = """
from freqtrade.strategy import IStrategy


class SellAtOnce(IStrategy):
    timeframe = "1m"
    stoploss = -0.5
    minimal_roi = {"0": -1}

    def populate_indicators(self, candles, metadata):
        return candles

    populate_entry_trend = populate_exit_trend = populate_indicators
"""


def main() -> None:
    shown = Path(__file__).parents[4] / "examples" / "freqtrade" / "sandbox.json"
    node = json.loads(shown.read_text().replace("127.0.0.1:8101", NODE))
    node["exchange"] |= {"key": KEY, "secret": SECRET}
    Path("node.json").write_text(json.dumps(node))
    prices = {"price_side": "other", "use_order_book": True, "order_book_top": 1}
    Path("user_data").mkdir()
    Path("strategy.py").write_text(STRATEGY)
    Path("config.json").write_text(
        json.dumps(
            {
                "strategy": "SellAtOnce",
                "strategy_path": ".",
                "dry_run": False,
                "max_open_trades": 1,
                "stake_currency": "USDT",
                "stake_amount": 50,
                "entry_pricing": prices,
                "exit_pricing": prices,
                "pairlists": [{"method": "StaticPairList"}],
                "exchange": {"pair_whitelist": [PAIR]},
            }
        )
    )
    bot = FreqtradeBot(Configuration({"config": ["config.json", "node.json"]}, RunMode.LIVE).get_config())
    try:
        bot.startup()
        assert bot.execute_entry(PAIR, 50)
        (trade,) = Trade.get_open_trades()
        while trade.is_open:
            bot.process()
            time.sleep(0.2)
        assert (trade.open_rate, trade.close_rate) == (101, 99), trade
        assert bot.wallets.get_total("BTC") == 10, bot.wallets.get_all_balances()
    finally:
        bot.cleanup()


main()
