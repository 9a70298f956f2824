"""The desk enforces the rules that all client protocols share: keys, roles, accounts, rates and deadlines.

A door, which is the code for one protocol, only turns bytes into commands and answers into bytes.

    desk             the interface for doors: one Desk, and a Visit for each connection
    node_desk        a node's implementation of both
    caller           a client's identity, rights and rate limits
    keys             checks tokens and signatures
    request          a command and its answer
    reception        passes commands to the node, and answers them by their deadlines
    disclosure       removes other accounts' private data from reports
    report_warnings  warns of likely mistakes in commands; order_warnings does so for orders
    reads            the read-only view of a node, whose state doors pass to raftbook.queries
    order_pasts      looks up orders in the history; list_pasts does so for order lists
    feeds/           sends the feeds to connections
"""
