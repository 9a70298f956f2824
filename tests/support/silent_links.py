"""Makes a server silent for the WebSockets that a client has open to it."""

from contextlib import contextmanager


@contextmanager
def silenced(client, url):
    """Holds back all that the server sends, as if it were frozen. Afterwards the data arrives."""
    transports = [stream._websocket.transport for stream in client._connection.http.streams if stream.url == url]
    assert transports
    for transport in transports:
        transport.pause_reading()
    yield
    for transport in transports:
        transport.resume_reading()
