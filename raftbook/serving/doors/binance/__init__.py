"""An API for trading programs that were written for Binance's spot exchange, beside /v1 on the same port.

It only translates: commands, events, history and limits are those of /v1. The engine knows nothing of it.

    door                which requests are for this API
    http_api            requests over HTTP
    ws_api              requests over the WebSocket /ws-api/v3; account_events has its events
    ws_requests         what its requests have in common, and the short way of its orders
    streams             the WebSockets /ws and /stream; market_streams and timed_streams have their events
    websocket           what all WebSockets share
    converted_channel   events with other units or decimals
    handlers/requests   every request, declared once; the other files there have the handlers
    rules/              the filters of `[binance] exchange_info`, which a sandbox has
    common/calls        what a declaration consists of, and what a handler gets
    common/keys         who sent a signed request
    common/shapes       orders and fills as Binance shows them; market_shapes has instruments, trades and tickers
    common/list_shapes  order lists as Binance shows them
    common/labels       what an order keeps of its request, for its answers
    common/order_text   the answers to new orders and cancels, written straight as JSON
    common/time_unit    times in microseconds
    common/decimals     numbers with eight decimals, in a sandbox
    common/forms        the parameters that Binance refuses, in a sandbox
    common/rate_limits  counts requests and orders, and shows their limits
    common/errors       errors with Binance's codes and texts
    common/backend      what requests over HTTP and over WebSockets share
"""
