"""The rules of `[binance] exchange_info` for orders. A sandbox has them, so that it refuses what Binance refuses."""
