"""The peer network with mutual TLS: a certificate names one node, and only that one."""

import contextlib
import ssl
import subprocess
from typing import TYPE_CHECKING

import pytest
from structlog.testing import capture_logs

from raftbook.cluster.replication.network.messages import Message, TermNotice
from raftbook.cluster.replication.network.transport import TcpPeerTransport, TlsContexts
from tests.support.peer_callbacks import EMPTY_NODE
from tests.support.waiting import until

if TYPE_CHECKING:
    from pathlib import Path

HOST = "127.0.0.1"


@pytest.fixture(scope="session")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with an authority and the certificates of n1, n2 and n9, made by the openssl command."""
    folder = tmp_path_factory.mktemp("certificates")

    def openssl(*arguments: str) -> None:
        subprocess.run(["openssl", *arguments], cwd=folder, check=True, capture_output=True)

    new_key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
    openssl("req", "-x509", *new_key, "-subj", "/CN=authority", "-keyout", "ca.key", "-out", "ca.pem", "-days", "2")
    for name in ("n1", "n2", "n9"):
        (folder / f"{name}.extensions").write_text(f"subjectAltName=DNS:{name},DNS:localhost\n")
        openssl("req", *new_key, "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.request")
        openssl(
            *("x509", "-req", "-in", f"{name}.request", "-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial"),
            *("-extfile", f"{name}.extensions", "-days", "2", "-out", f"{name}.pem"),
        )
    return folder


def contexts(folder: Path, name: str) -> TlsContexts:
    accepting = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    dialling = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    accepting.verify_mode = ssl.CERT_REQUIRED
    for context in (accepting, dialling):
        context.load_verify_locations(folder / "ca.pem")
        context.load_cert_chain(folder / f"{name}.pem", folder / f"{name}.key")
    return TlsContexts(accepting, dialling)


async def start_node(
    stack: contextlib.AsyncExitStack, node_id: str, peer: str, port: int, tls: TlsContexts | None, **more
) -> tuple[TcpPeerTransport, list[Message]]:
    received: list[Message] = []
    node = EMPTY_NODE._replace(on_message=lambda _peer, message: received.append(message))
    node = node._replace(removed_owner=more.pop("removed_owner", node.removed_owner))
    transport = TcpPeerTransport(
        node_id=node_id,
        cluster="tls",
        start=1,
        listen_address=(HOST, 0),
        peers={peer: (HOST, port)},
        tls=tls,
        **more,
    )
    await transport.start(node)
    stack.push_async_callback(transport.stop)
    return transport, received


async def test_nodes_with_their_certificates_exchange_messages(certificates: Path) -> None:
    async with contextlib.AsyncExitStack() as stack:
        n2, received_2 = await start_node(stack, "n2", "n1", 1, contexts(certificates, "n2"))
        n1, received_1 = await start_node(stack, "n1", "n2", n2.listen_port, contexts(certificates, "n1"))
        await until(lambda: n1.connected and n2.connected)
        for number in range(1000):
            assert n1.send("n2", TermNotice(number))
            assert n2.send("n1", TermNotice(number))
        await until(lambda: len(received_1) == len(received_2) == 1000)
        assert received_1 == received_2 == [TermNotice(number) for number in range(1000)]


@pytest.mark.parametrize(
    ("name_1", "name_2", "reason"),
    [
        ("n9", "n2", "the certificate of node n1 does not contain its id"),
        ("n1", "n9", "Hostname mismatch"),
        (None, "n2", "it cannot be reached|closed|the handshake did not finish|failed"),
    ],
)
async def test_a_node_with_a_missing_or_wrong_certificate_cannot_connect(
    certificates: Path, name_1: str | None, name_2: str, reason: str
) -> None:
    tls_1 = contexts(certificates, name_1) if name_1 else None
    with capture_logs() as logs:
        async with contextlib.AsyncExitStack() as stack:
            n2, _ = await start_node(stack, "n2", "n1", 1, contexts(certificates, name_2))
            n1, _ = await start_node(stack, "n1", "n2", n2.listen_port, tls_1)
            await until(lambda: [entry for entry in logs if entry["event"] == "peer_not_connected"])
            assert n1.connected == n2.connected == ()
    first = next(entry for entry in logs if entry["event"] == "peer_not_connected")
    assert any(part in first["reason"] for part in reason.split("|")), first


async def test_an_unknown_peer_is_admitted_only_if_its_certificate_contains_its_node_id(certificates: Path) -> None:
    with capture_logs() as logs:
        async with contextlib.AsyncExitStack() as stack:
            n2, _ = await start_node(stack, "n2", "n1", 1, contexts(certificates, "n2"))
            n2.set_peers({})
            n9, _ = await start_node(stack, "n9", "n2", n2.listen_port, contexts(certificates, "n9"))
            n9.set_peers({"n2": ((HOST, n2.listen_port),)})
            await until(lambda: n2.connected == ("n9",))
            liar, _ = await start_node(stack, "n8", "n2", n2.listen_port, contexts(certificates, "n1"))
            liar.set_peers({"n2": ((HOST, n2.listen_port),)})
            await until(lambda: [entry for entry in logs if entry["event"] == "peer_not_connected"])
            assert n2.connected == ("n9",)
    (fault,) = [entry for entry in logs if entry["event"] == "peer_not_connected"]
    assert "the certificate of node n8 does not contain its id" in fault["reason"]


def removed_n1(names) -> str | None:
    return "n1" if "n1" in names else None


async def test_the_certificate_of_a_removed_node_is_refused_under_another_node_id(certificates: Path) -> None:
    with capture_logs() as logs:
        async with contextlib.AsyncExitStack() as stack:
            n2, _ = await start_node(
                stack, "n2", "localhost", 1, contexts(certificates, "n2"), removed_owner=removed_n1
            )
            await start_node(stack, "localhost", "n2", n2.listen_port, contexts(certificates, "n1"))
            await until(lambda: any("the certificate of the removed node n1" in one.get("reason", "") for one in logs))
            assert n2.connected == ()


async def test_a_removed_node_is_logged_once_although_it_connects_again_and_again(certificates: Path) -> None:
    with capture_logs() as logs:
        async with contextlib.AsyncExitStack() as stack:
            n2, _ = await start_node(stack, "n2", "n1", 1, contexts(certificates, "n2"), removed_owner=removed_n1)
            for _ in range(3):
                async with contextlib.AsyncExitStack() as attempt:
                    await start_node(attempt, "n1", "n2", n2.listen_port, contexts(certificates, "n1"))
                    await until(lambda: n2.connected)
                await until(lambda: not n2.connected)
    assert [one["event"] for one in logs if one.get("node_id") == "n2"] == ["a removed node has connected"]
