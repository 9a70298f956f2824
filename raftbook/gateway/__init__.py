"""The HTTP interface of a node.

    http_api        the Starlette application: routes, and answers to errors
    middleware      middleware for every request; origins: which web pages may call
    access          who may use which route; caller: what a key allows; disclosure: what its owner may see
    endpoint        how a handler declares its path, parameters, answers, problems and role
    commands        endpoints that change something; submissions: how they submit commands and answer
    market, order_reads, accounts, history, cluster     endpoints that only read
    stream          the WebSocket /v1/stream; its parts are stream_*.py, websocket_frames and alarm
    query, body     strict reading of parameters and bodies; media_types: JSON or CBOR
    slices          large answers, written a slice at a time
    responses       problems as answers; problem_codes: all their codes; answers: types of the gateway's own documents
    openapi         /openapi.json, from all declarations; page: the trading page and the API reference
    metrics         /metrics; request_log: counts and logs requests, and gives them ids

It runs in the node's own asyncio loop. A handler reads the state between two awaits, so its answer is from one
consistent state. The header `Raftbook-Log-Index` has the log index of this state.
"""

from __future__ import annotations

from raftbook.gateway.http_api import make_app

__all__ = ["make_app"]
