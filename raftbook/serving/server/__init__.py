"""Serves HTTP and WebSocket connections, with limits on their number, memory and time. It knows nothing of orders."""
