"""Encodes and reads the server's HTTP bodies, WebSocket frames and problem documents."""
