"""The client's connections to the nodes. This package knows no commands.

answers.py              PURE: the answer of a node, and the error that a refusal describes
nodes.py                PURE: the URLs of the known nodes, and the one in use
authentication.py       API keys: a bearer token, or a signature on each request; the cluster's time
reasons.py              explains why a connection failed
failures.py             PURE: whether an error leaves a request in doubt
outcomes.py             PURE: the reports and the unknown outcomes for which `watch` waits
backoff.py              the pause of a loop that repeats a failed request
health.py               tells a failed node from a venue that pauses
dialled_http.py         connects httpx2 through our dialler
proxy.py                connects through a company's proxy
binary.py               PURE: orders and their answers in binary
ids.py                  random ids of orders
signatures.py           collects the signatures of the voters
loops.py                keeps the connections of each event loop and process apart
http.py                 requests to one node
search.py               finds an address that works, and sends a request there
leader.py               finds the leader among the user's URLs, and moves there
websocket.py            parses incoming WebSocket frames
failover_policy.py      PURE: decides when a subscriber leaves its node
silence.py              tells a silent or held-up connection from a quiet market
stream_connection.py    one WebSocket to one node
shared_connection.py    one WebSocket for many feeds
feed_streams.py         chooses the node and the connection of a feed
"""
