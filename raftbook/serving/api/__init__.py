"""raftbook's own API: HTTP, the WebSocket /v1/stream, and the trading page."""
