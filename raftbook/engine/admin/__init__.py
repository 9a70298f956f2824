# Compiled with mypyc.
"""The operator's commands about keys, nodes and accounts."""
