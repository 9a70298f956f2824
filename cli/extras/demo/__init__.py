"""`raftbook demo`: runs a cluster of real processes, trades on it, and cuts off and kills its leader.

| module | holds |
|---|---|
| scenario | a market with traders and failovers that ends, and is checked |
| partition | the part of the scenario in which the leader is cut off |
| open_market | `--keep`: a sandbox that stays open until Ctrl-C |
| view | the display |
"""
