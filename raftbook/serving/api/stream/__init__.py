"""GET /v1/stream: one WebSocket for market data, an account's orders, and order entry, in JSON, CBOR or binary."""
