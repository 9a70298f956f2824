"""Compares the settings that must be the same on all nodes. Pure.

Nodes exchange these settings in the handshake. A node with weaker security is refused: every node has full rights, so
one unprotected node would expose the whole cluster. Other differences are only reported, so that a setting can be
changed node by node. This catches mistakes. It cannot stop a node that lies about its settings.
"""

from collections.abc import Mapping
from typing import Final

REQUIRE_KEYS: Final = "[security] require_keys"
REQUIRE_CLIENT_CERTIFICATES: Final = "[security] require_client_certificates"
ALLOW_WEAKER_NODES: Final = "[security] allow_weaker_nodes"


def why_weaker(own_id: str, own: Mapping[str, str], peer: str, theirs: Mapping[str, str]) -> str | None:
    """Returns an error message if either node refuses the other for weaker security. Both nodes get the same result."""
    for (strict_id, strict), (weak_id, weak) in (((own_id, own), (peer, theirs)), ((peer, theirs), (own_id, own))):
        if strict.get(ALLOW_WEAKER_NODES) == "true":
            continue
        for name in (REQUIRE_KEYS, REQUIRE_CLIENT_CERTIFICATES):
            if (strict.get(name), weak.get(name)) == ("true", "false"):
                return (
                    f"node {strict_id} keeps node {weak_id} out, because {name} is true at {strict_id} and false at "
                    f"{weak_id}: set it to true at {weak_id}, and start that node again. To change this setting node "
                    f"by node, first set allow_weaker_nodes = true at {strict_id}"
                )
    return None


def differences(settings: Mapping[str, Mapping[str, str]]) -> dict[str, dict[str, str]]:
    """Returns each setting that differs, with its value by node. Nodes that lack a setting are not compared on it."""
    values: dict[str, dict[str, str]] = {}
    for node_id in sorted(settings):
        for name, value in settings[node_id].items():
            values.setdefault(name, {})[node_id] = value
    return {name: by_node for name, by_node in values.items() if len(set(by_node.values())) > 1}
