"""`raftbook maker`: a market maker for prediction markets. It is an ordinary client, with a loss limit per market.

rule.py     the prices and quantities, and why the loss stays within the limit (the subsidy)
lease.py    keeps other makers and delayed commands away from the account
maker.py    cancels its quotes, reads its positions and quotes again whenever something has changed
"""
