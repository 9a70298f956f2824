import os

from nautilus_trader.adapters.binance import (
    BINANCE,
    BinanceDataClientConfig,
    BinanceExecClientConfig,
    BinanceLiveDataClientFactory,
    BinanceLiveExecClientFactory,
)
from nautilus_trader.config import InstrumentProviderConfig, LoggingConfig, TradingNodeConfig
from nautilus_trader.live.node import TradingNode
from nautilus_trader.model.enums import OrderSide
from nautilus_trader.model.identifiers import InstrumentId
from nautilus_trader.trading.strategy import Strategy

NODE = os.environ.get("NODE", "127.0.0.1:8101")
ANY_ED25519_KEY = "MC4CAQAwBQYDK2VwBCIEI" + "A" * 43  # A sandbox lets no other kind of secret log on.
KEY, SECRET = os.environ.get("KEY", "bot"), os.environ.get("SECRET", ANY_ED25519_KEY)

account = {
    "api_key": KEY,
    "api_secret": SECRET,
    "base_url_http": f"http://{NODE}",
    "instrument_provider": InstrumentProviderConfig(load_all=True),
}
node = TradingNode(
    TradingNodeConfig(
        logging=LoggingConfig(log_level="INFO"),
        data_clients={BINANCE: BinanceDataClientConfig(base_url_ws=f"ws://{NODE}", **account)},
        exec_clients={BINANCE: BinanceExecClientConfig(base_url_ws=f"ws://{NODE}/ws-api/v3", **account)},
        timeout_disconnection=5.0,
        timeout_post_stop=0.0,
    )
)
node.add_data_client_factory(BINANCE, BinanceLiveDataClientFactory)
node.add_exec_client_factory(BINANCE, BinanceLiveExecClientFactory)


class BuyOnce(Strategy):
    def on_start(self) -> None:
        pair = self.cache.instrument(InstrumentId.from_str("BTCUSDT.BINANCE"))
        self.submit_order(self.order_factory.market(pair.id, OrderSide.BUY, pair.make_qty(0.001)))

    def on_order_filled(self, event) -> None:
        print("bought", event.last_qty, "at", event.last_px)
        node.stop()


if __name__ == "__main__":
    node.trader.add_strategy(BuyOnce())
    node.build()
    try:
        node.run()
    finally:
        node.dispose()
