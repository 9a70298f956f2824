"""Creates the invitation and the certificate for a node that joins the cluster."""

import re
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec
from cryptography.hazmat.primitives.serialization import Encoding

from raftbook.cluster.config.checks import TLS_FILES
from raftbook.cluster.config.cluster import Config, NodeConfig, SecurityConfig, parse_address
from raftbook.cluster.config.cluster_file import FOUNDING, dumps
from raftbook.cluster.node.known_nodes import KnownNodes
from raftbook.errors import CertificateError
from raftbook.security.client_addresses import is_loopback
lazy from raftbook.security import certificates
lazy from raftbook.security.certificate_files import read_authority
lazy from raftbook.security.certificates import Issued

MOST_HOSTS: Final = 8
"""The most extra host names that a joining node may have in its certificate."""


class Invitation(msgspec.Struct, kw_only=True, forbid_unknown_fields=True):
    """The data that a machine needs to join the cluster.

    `configuration` (TOML) is for the new node, which adds its own addresses. `node_id` is an unused id for it.
    `ca_certificate` (PEM) is None without TLS. `signs_certificates` is true if the answering node can sign the new
    node's certificate.
    """

    cluster: str
    node_id: str
    configuration: str
    ca_certificate: str | None
    signs_certificates: bool


def invitation(config: Config, nodes: KnownNodes) -> Invitation:
    security = config.security
    return Invitation(
        cluster=config.cluster.name,
        node_id=_free_id(nodes),
        configuration=dumps(_shared(config, nodes)),
        ca_certificate=None if security.ca_file is None else Path(security.ca_file).read_text(),
        signs_certificates=security.ca_key_file is not None,
    )


def _free_id(nodes: KnownNodes) -> str:
    """Returns the next unused node id, such as n4 after n1 to n3. Removed nodes count as used."""
    numbers = [int(found[1]) for node_id in nodes.ids if (found := re.fullmatch(r"n([0-9]{1,9})", node_id))]
    return f"n{max(numbers, default=0) + 1}"


def _shared(config: Config, nodes: KnownNodes) -> Config:
    """Returns a new node's configuration: the common settings, and the voters, to which it connects first."""
    voters = tuple(
        NodeConfig(id=node.node_id, peer_address=node.peer_address, api_address=node.api_address)
        for node in nodes.members
        if node.is_voter
    )
    files = TLS_FILES if config.security.has_tls else {}
    security = msgspec.structs.replace(config.security, ca_key_file=None, hmac_master_file=None, **files)
    cluster = msgspec.structs.replace(config.cluster, data_dir="data", require_data_dir=False, id=nodes.cluster_id)
    founding = dict.fromkeys(FOUNDING, ())
    return msgspec.structs.replace(config, cluster=cluster, nodes=voters, security=security, **founding)


def authority_of(security: SecurityConfig) -> Issued:
    """Loads the CA's certificate and private key. Raises CertificateError if a file cannot be used."""
    assert security.ca_file is not None
    assert security.ca_key_file is not None
    remedy = "correct ca_key_file in [security], or remove it; under systemd, install the drop-in deploy/ca-key.conf"
    return read_authority(Path(security.ca_file), Path(security.ca_key_file), remedy=remedy)


def hosts_for(node_id: str, api_host: str, further: Sequence[str]) -> list[str]:
    """Returns the hosts for a joining node's certificate: the host of its `api_address`, and the `further` hosts.

    Raises CertificateError if a further host is not valid, or looks like a node id. Peers identify a node by the id in
    its certificate, so such a host would let this node impersonate another. The log does not record further hosts, so
    the name is refused even if no node has that id yet.
    """
    own = [*(certificates.LOOPBACK_HOSTS if is_loopback(api_host) else ()), api_host]
    if len(further) > MOST_HOSTS:
        raise CertificateError(f"{len(further)} further hosts are too many; give at most {MOST_HOSTS}")
    certificates.node_names(node_id, further)
    for host in further:
        if host not in (node_id, *own) and certificates.NODE_ID_PATTERN.fullmatch(host.lower()):
            raise CertificateError(
                f"{host} could be the id of another node, for which {node_id} could then pass; give a name with a dot, "
                "such as exchange.example.com, or an IP address"
            )
    return list(dict.fromkeys((*own, *(host.strip("[]") for host in further))))


def certificate_for(config: Config, nodes: KnownNodes, node_id: str, request: str, further: Sequence[str] = ()) -> str:
    """Issues a PEM certificate to `node_id` for the key in `request`, including the `further` hosts. Takes about 2 ms.

    Raises CertificateError if the request is not valid, the CA cannot be read, or the node could impersonate another.
    """
    hosts = {node.node_id: parse_address(node.api_address).host.lower() for node in nodes.members}
    host = hosts.pop(node_id)
    if host in hosts or node_id in hosts.values():
        raise CertificateError(
            f"the host name of one node is the id of another one ({node_id}, {host}), so one could pass for the other; "
            "give the new node another id or address"
        )
    certificate = certificates.requested_node_certificate(
        authority_of(config.security),
        request.encode(),
        node_id,
        hosts_for(node_id, host, further),
        now=datetime.now(UTC),
    )
    return certificate.public_bytes(Encoding.PEM).decode()
