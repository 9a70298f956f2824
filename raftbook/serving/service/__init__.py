"""The exchange service enforces the rules that all client protocols share: keys, roles, accounts, rates and deadlines.

The code of a protocol only turns bytes into commands, and answers into bytes.

    exchange_service  what protocols call: one ExchangeService, and a CommandChannel for each connection
    on_node           a node's implementation of both; `node` says what it needs of the node
    caller            a client's identity, rights and rate limits; http_callers finds that of a request
    keys              checks tokens and signatures
    session           the base of all WebSocket sessions
    request           a command and its answer
    batcher           passes commands to the node, and answers them by their deadlines
    stamping          checks the stamps of clients, and limits their senders
    payees            limits the new payees of a key
    wrong_names       refuses a symbol or an asset in the place of an account
    reference_search  adds to a payment what the index of references knows of it
    trade_terms       adds the original trade to a bust; other_trades adds those that set the last price
    disclosure        removes other accounts' private data from reports
    report_warnings   warns of likely mistakes in commands; order_warnings and money_warnings add details
    reads             the read-only view of a node, whose state protocols pass to raftbook.queries
    order_pasts       looks up orders in the history; list_pasts does so for order lists
    archived_trades   looks up the latest trades of an archived instrument
    fix_metrics       the metrics about FIX
    feeds/            sends the feeds to connections
"""
