"""HTTP and WebSocket connections, with a bound on everything. The server knows no orders."""
