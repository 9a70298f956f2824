"""Decides which node to use, when to leave it, and how long to wait.

nodes.py                PURE: the URLs of the known nodes, and the one in use
reasons.py              explains why a connection failed
failures.py             PURE: whether an error leaves a request in doubt
outcomes.py             PURE: the reports and the unknown outcomes for which `watch` waits
backoff.py              the pause of a loop that repeats a failed request
loops.py                keeps the connections of each event loop and process apart
failover_policy.py      PURE: decides when a subscriber leaves its node
pacing.py               PURE: slows the client down to a rate limit
slots.py                lets thousands of calls wait inside the client
timeouts.py             does not blame a node for the time in which the program blocked the loop
"""
