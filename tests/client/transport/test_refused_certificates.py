"""Why a client and a node do not come to terms over TLS: each cause by its own name, with what to do about it."""

import re
import ssl
from datetime import UTC, datetime, timedelta

import pytest

from raftbook.client import RaftbookClient
from raftbook.client.policy.reasons import reason_of
from raftbook.errors import UnreachableError
from raftbook.security.tls import client_context
from tests.support.certificates import expire, make_certificates
from tests.support.client.access import context_of
from tests.support.raw_http import serving
from tests.support.sample_orders import ACME


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """`ours`: the cluster's certificates, some of which are no good any more; `theirs`: of another cluster."""
    path = tmp_path_factory.mktemp("certificates")
    ours = make_certificates(path / "ours", ["n1", "late", "early", "moved"], clients=["alice", "old"])
    make_certificates(path / "theirs", ["n1"], clients=["alice"])
    expire(ours, "late")
    expire(ours, "old")
    now = datetime.now(UTC)
    ours.renew("early", hosts=None, now=now + timedelta(days=20), days=10)
    ours.renew("moved", hosts=["10.0.0.7"], now=now, days=10)
    return path


async def reasons_at(tls, *, scheme="https", host="127.0.0.1", **options):
    """What the client says of a request, and of a WebSocket."""
    told = []
    async with serving(tls=tls) as (_, (_, port)), RaftbookClient(f"{scheme}://{host}:{port}", **options) as client:
        for attempt in (client.node(), anext(client.at(client.url).feed("book", "ACME"))):
            with pytest.raises(UnreachableError) as caught:
                await attempt
            told += [reason.partition(" did not answer ")[2] or reason for reason in caught.value.reasons.values()]
    return told


CLOCK = r"this machine's clock, which says 20\d\d-\d\d-\d\d \d\d:\d\d UTC"


@pytest.mark.parametrize(
    ("certificate", "host", "words"),
    [
        (
            "ours/late",
            "127.0.0.1",
            f"its certificate has expired; renew it with `raftbook certs renew ID`, or set {CLOCK}",
        ),
        ("ours/early", "127.0.0.1", f"its certificate is not valid yet; set {CLOCK}"),
        ("ours/moved", "127.0.0.1", r"its certificate is not valid for 127\.0\.0\.1; .* --host 127\.0\.0\.1 "),
        ("ours/moved", "localhost", r"its certificate is not valid for localhost; .* --host localhost "),
        ("theirs/n1", "127.0.0.1", r"is not signed by the CA in \S+/ours/ca\.pem .*; give the ca\.pem of this node's"),
    ],
)
async def test_an_invalid_node_certificate_is_refused_with_the_specific_cause(folder, certificate, host, words):
    tls = context_of(folder, certificate)
    for reason in await reasons_at(tls, host=host, ca_file=folder / "ours/ca.pem"):
        assert re.search(words, reason)


async def test_requests_and_websockets_ignore_the_final_dot_of_a_name(tmp_path):
    certificates = make_certificates(tmp_path, ["n1"])
    certificates.renew("n1", hosts=["localhost"], now=datetime.now(UTC), days=10)
    (tls := ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)).load_cert_chain(tmp_path / "n1.pem", tmp_path / "n1.key")
    async with (
        serving(tls=tls) as (_, (_, port)),
        RaftbookClient(f"https://localhost.:{port}", ca_file=tmp_path / "ca.pem") as client,
    ):
        await (node := client.at(client.url)).add_instrument(ACME)
        async with node.feed("book", "ACME") as feed:
            assert (await anext(feed))["type"] == "snapshot"


async def test_an_untrusted_certificate_error_names_the_ca_file_option(folder):
    for reason in await reasons_at(context_of(folder, "ours/n1")):
        assert reason.startswith("its certificate is not trusted")
        assert reason.endswith("; give the cluster's CA certificate (ca_file, --ca-file)")


@pytest.mark.parametrize(
    ("certificate", "words"),
    [
        (None, r"give yours with --cert-file and --cert-key-file \(`raftbook certs client NAME` creates one\)"),
        (
            "ours/old",
            (
                r"your client certificate is not accepted: \S+/ours/old.pem: it expired on .*"
                r"`raftbook certs renew old --folder \S+/ours`"
            ),
        ),
        (
            "theirs/alice",
            r"\S+/theirs/alice.pem was not created by its CA: use one that `raftbook certs client NAME` created",
        ),
    ],
)
async def test_a_missing_or_refused_client_certificate_is_reported_with_the_remedy(folder, certificate, words):
    options = {"ca_file": folder / "ours/ca.pem"}
    if certificate is not None:
        options |= {"certificate_file": folder / f"{certificate}.pem", "key_file": folder / f"{certificate}.key"}
    tls = context_of(folder, "ours/n1", wants_certificates=True)
    for reason in await reasons_at(tls, **options):
        assert re.search(f"if it requires a client certificate, {words}", reason)
    # Other servers than ours say so before they close.
    for alert in ("TLSV13_ALERT_CERTIFICATE_REQUIRED", "TLSV1_ALERT_UNKNOWN_CA", "SSLV3_ALERT_CERTIFICATE_EXPIRED"):
        error = ssl.SSLError(1, f"[SSL: {alert}]")
        error.reason = alert
        assert re.match(f"it requires a client certificate; {words}", reason_of(error, client_context(**options)))


async def test_a_tls_mismatch_suggests_the_correct_url_scheme(folder):
    for reason in await reasons_at(context_of(folder, "ours/n1"), scheme="http"):
        assert "it closed the connection without an answer; if it uses TLS, write https://" in reason
    for reason in await reasons_at(None, ca_file=folder / "ours/ca.pem"):
        assert reason == "it does not use TLS; write http:// instead of https://"
