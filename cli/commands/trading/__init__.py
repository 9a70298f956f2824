"""The commands for orders, money and market data."""
