"""An API for trading programs that were written for Binance's spot exchange, beside /v1 on the same port.

It only translates: it uses the commands, events, history database and limits of /v1. The engine knows nothing of it.

    api                 routes requests to the HTTP and WebSocket handlers
    http_api            requests over HTTP
    ws_api              requests over the WebSocket /ws-api/v3; account_events has its events
    ws_requests         tracks the open requests of ws_api, with a fast path for orders
    streams             the WebSockets /ws and /stream; market_streams and timed_streams have their events
    websocket           what all WebSockets share
    converted_channel   converts events to other time units or decimals
    handlers/           the handlers; requests.py declares every request once
    rules/              the filters of `[binance] exchange_info`, which a sandbox enforces
    common/calls        types that declare a request, and the `Call` that a handler gets
    common/keys         authenticates signed requests
    common/shapes       orders and fills as Binance shows them; market_shapes has instruments, trades and tickers
    common/list_shapes  order lists as Binance shows them
    common/labels       stores request parameters in an order, so that answers can echo them
    common/order_text   the answers to new orders and cancels, written straight as JSON
    common/time_unit    times in microseconds
    common/decimals     numbers with eight decimals, in a sandbox
    common/forms        checks parameters as strictly as Binance, in a sandbox
    common/rate_limits  counts requests and orders, and shows their limits
    common/errors       errors with Binance's codes and texts
    common/backend      what requests over HTTP and over WebSockets share
"""
