"""Reaches a node, over HTTP and WebSockets. This package knows no commands.

authentication.py       API keys: a bearer token, or a signature on each request; the cluster's time
health.py               tells a failed node from a venue that pauses
dialled_http.py         connects httpx2 through our dialler
proxy.py                connects through a company's proxy
binary.py               PURE: orders and their answers in binary
signatures.py           collects the signatures of the voters
http.py                 requests to one node
search.py               finds an address that works, and sends a request there
leader.py               finds the leader among the user's URLs, and moves there
membership.py           keeps the list of nodes current
websocket.py            parses incoming WebSocket frames
silence.py              tells a silent or held-up connection from a quiet market
stream_connection.py    one WebSocket to one node
"""
