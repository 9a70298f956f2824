"""`raftbook maker`: an ordinary client that quotes questions and contracts, and loses at most a subsidy in each.

rule.py     the prices and quantities, and why the loss is bounded
lease.py    keeps other makers and delayed commands away from the account
maker.py    cancels, reads and quotes whenever something has changed
"""
