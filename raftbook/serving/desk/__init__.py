"""The rules that hold at every door. A door turns bytes into commands and answers into bytes; the rest is here.

desk             what a door talks to: a Desk, and a Visit for each connection
node_desk        those of a node
caller           who is calling: its key, role, accounts and rate; keys checks its proof
request          a command and its answer
reception        how commands enter the node: joining, draining, deadlines
disclosure       what a caller may see of a report; report_warnings and order_warnings add what was perhaps not meant
reads            what a door may read; it asks raftbook.queries about the state
order_pasts      what happened to orders, from the history; list_pasts: the same for lists
feeds/           sends the feeds to connections
"""
