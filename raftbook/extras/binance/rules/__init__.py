"""Enforces the rules in `[binance] exchange_info`, so that a sandbox rejects the orders that Binance rejects."""
