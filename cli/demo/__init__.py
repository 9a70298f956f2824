"""`raftbook demo`: runs a cluster of real processes, trades on it, and kills its leader again and again.

| module | holds |
|---|---|
| command | the options |
| scenario | a market with traders and failovers that ends, and is checked |
| open_market | `--keep`: a sandbox that stays open until Ctrl-C |
| view | the display |
"""
