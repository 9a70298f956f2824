"""An API for trading programs that were written for Binance's spot exchange, beside /v1 on the same port.

It only translates: commands, events, history and limits are those of /v1. The engine knows nothing of it.

    door        which requests are for this API
    http_api    requests over HTTP; ws_api over the WebSocket /ws-api/v3, and websocket what all WebSockets share
    streams     the WebSockets /ws and /stream; market_streams has their events
    backend     what requests over HTTP and over WebSockets share
    requests    every request, declared once
    calls       what a declaration consists of, and what a handler gets
    market      handlers of public requests
    keys        who sent a signed request
    orders      handlers of the requests that enter and cancel orders
    account     handlers of the requests that ask what an account has
    account_events  events of an account's orders and balances on /ws-api/v3
    shapes      instruments, orders and trades as Binance shows them
    errors      errors with Binance's codes and texts
"""
