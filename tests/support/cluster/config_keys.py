"""A configuration with keys, as text."""

from raftbook.cluster.config.cluster import Config
from raftbook.cluster.config.cluster_file import parse_config

CLUSTER = """
[cluster]
name = "tiny"
[[nodes]]
id = "n1"
peer_address = "127.0.0.1:7101"
api_address = "127.0.0.1:8101"
[[instruments]]
symbol = "ACME"
price_decimals = 2
tick_size = "0.01"
lot_size = "1"
"""


def parse(*tables: str) -> Config:
    return parse_config(CLUSTER + "\n".join(tables), file="tiny.toml", environ={})
