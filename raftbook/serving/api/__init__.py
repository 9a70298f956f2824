"""raftbook's own API: HTTP, the WebSocket /v1/stream, and the routes of the pages."""
