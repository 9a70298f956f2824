"""What a node tells a machine that wants to join its cluster, and the certificates that it signs."""

import httpx2
import msgspec
import pytest
from cryptography import x509

from raftbook.cluster.config.cluster_file import parse_config
from raftbook.security import certificates
from raftbook.serving.process.node_app import NodeApp
from raftbook.vocabulary.commands import AddNode, RemoveNode
from tests.support.certificates import make_certificates
from tests.support.memory_node import MemoryNode, make_config


@pytest.fixture
async def service(tmp_path) -> MemoryNode:
    folder = make_certificates(tmp_path / "certs", ["n1"])
    config = make_config("127.0.0.1:8101", "127.0.0.1:8102", "127.0.0.1:8103", max_body_bytes=4096)
    security = msgspec.structs.replace(
        config.security,
        ca_file=str(folder.certificate_file("ca")),
        certificate_file=str(tmp_path / "certs" / "{id}.pem"),
        key_file=str(tmp_path / "certs" / "{id}.key"),
        ca_key_file=str(folder.key_file("ca")),
    )
    return MemoryNode(msgspec.structs.replace(config, security=security))


def client_of(service: MemoryNode) -> httpx2.AsyncClient:
    return httpx2.AsyncClient(transport=httpx2.ASGITransport(NodeApp(service)), base_url="http://127.0.0.1:8101")


def add(service: MemoryNode, node_id: str, host: str = "127.0.0.1") -> None:
    number = int(node_id[1:])
    service.execute(AddNode(node_id, f"{host}:{7100 + number}", f"{host}:{8100 + number}"))


async def test_an_invitation_has_a_free_id_and_the_configuration_of_the_cluster(service):
    async with client_of(service) as http:
        invitation = (await http.get("/v1/cluster/invitation")).json()
        assert (invitation["cluster"], invitation["node_id"]) == ("test", "n4")
        assert invitation["signs_certificates"]
        assert invitation["ca_certificate"].startswith("-----BEGIN CERTIFICATE-----")
        config = parse_config(invitation["configuration"], file="invitation", environ={})
        assert [node.id for node in config.founders] == ["n1", "n2", "n3"]
        assert config.limits == service.config.limits
        assert config.security.ca_key_file is None
        # An id is not used again, so that nobody takes a new node for the old one.
        for number in (1, 7):
            add(service, f"n{number}")
        service.execute(RemoveNode("n7"))
        assert (await http.get("/v1/cluster/invitation")).json()["node_id"] == "n8"


async def test_a_node_of_the_cluster_gets_a_certificate_for_its_own_key(service):
    key = certificates.new_key()
    request = {"request": certificates.new_request(key).decode()}
    async with client_of(service) as http:
        refused = await http.get("/v1/cluster/nodes/n4/certificate", params=request)
        assert (refused.status_code, refused.json()["code"]) == (404, "unknown_node")
        add(service, "n4", "10.0.0.4")
        answer = await http.get("/v1/cluster/nodes/n4/certificate", params=request)
        certificate = x509.load_pem_x509_certificate(answer.json()["certificate"].encode())
        assert certificates.key_fits(certificate, key)
        assert certificates.dns_names(certificate) == ["n4"]
        assert certificates.hosts_of(certificate) == ["10.0.0.4"]
        rubbish = await http.get("/v1/cluster/nodes/n4/certificate", params={"request": "rubbish"})
        assert (rubbish.status_code, rubbish.json()["code"]) == (400, "certificate_invalid")


async def test_a_certificate_that_could_impersonate_another_node_is_refused(service):
    request = {"request": certificates.new_request(certificates.new_key()).decode()}
    add(service, "n4", "n5")
    add(service, "n5", "10.0.0.5")
    async with client_of(service) as http:
        for node_id in ("n4", "n5"):
            answer = await http.get(f"/v1/cluster/nodes/{node_id}/certificate", params=request)
            assert answer.status_code == 400
            assert "one could pass for the other" in answer.json()["detail"]


@pytest.mark.parametrize("hosts", ["n1", "N1", "a.example,n9", "*.example", "", ",".join(["a.example"] * 9)])
async def test_extra_hosts_are_refused_if_they_are_invalid_too_numerous_or_resemble_a_node_id(service, hosts):
    request = {"request": certificates.new_request(certificates.new_key()).decode(), "hosts": hosts}
    async with client_of(service) as http:
        answer = await http.get("/v1/cluster/nodes/n2/certificate", params=request)
    assert (answer.status_code, answer.json()["code"]) == (400, "certificate_invalid")


async def test_a_node_without_the_ca_key_refuses_to_sign_certificates():
    request = {"request": certificates.new_request(certificates.new_key()).decode()}
    async with client_of(MemoryNode()) as http:
        answer = await http.get("/v1/cluster/nodes/n1/certificate", params=request)
        assert (answer.status_code, answer.json()["code"]) == (409, "no_ca_key")
        assert not (await http.get("/v1/cluster/invitation")).json()["signs_certificates"]


async def test_the_web_page_of_a_joined_node_is_an_allowed_origin(service):
    add(service, "n4")
    order = {"symbol": "ACME", "side": "buy", "quantity": "1", "price": "1"}
    async with client_of(service) as http:
        for port, status in ((8104, 409), (8105, 403)):
            answer = await http.post("/v1/orders", json=order, headers={"Origin": f"http://127.0.0.1:{port}"})
            assert answer.status_code == status, answer.text
        assert "127.0.0.1:8104" in (await http.get("/")).headers["content-security-policy"]


async def test_observers_do_not_count_toward_the_majority(service):
    for number in (4, 5, 6):
        add(service, f"n{number}")
    async with client_of(service) as http:
        service.disconnect("n2")
        assert (await http.get("/v1/cluster")).json()["quorum"]
        service.disconnect("n3")
        assert not (await http.get("/v1/cluster")).json()["quorum"]
