"""Explains why a connection to a node failed, and what to change."""

import errno
import re
import ssl
from datetime import UTC, datetime
from typing import Final

from raftbook.basics.dialling import DialError
from raftbook.security.tls import cure_of_refusal, files_of_client

_PLAIN_HTTP: Final = frozenset(
    {"WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "HTTP_REQUEST", "PACKET_LENGTH_TOO_LONG"}
)
"""The errors of OpenSSL if the server answers without TLS."""
_CERTIFICATE_REFUSED: Final = re.compile(r"ALERT_(BAD_CERTIFICATE|CERTIFICATE_|UNKNOWN_CA|ACCESS_DENIED)")
"""The errors if a server refuses the client's certificate, or the client has none."""
_NOT_YET_VALID, _EXPIRED, _OTHER_HOST, _OTHER_ADDRESS = 9, 10, 62, 64
"""OpenSSL's X509_V_ERR_CERT_NOT_YET_VALID, _CERT_HAS_EXPIRED, _HOSTNAME_MISMATCH and _IP_ADDRESS_MISMATCH."""


def reason_of(error: BaseException, tls: ssl.SSLContext | None = None, *, is_connected: bool = False) -> str:
    """Explains an error of a network library. `tls` is the context of the connection, if it used TLS."""
    chain = [error]
    while (behind := chain[-1].__cause__ or chain[-1].__context__) is not None and behind not in chain:
        chain.append(behind)
    for cause in chain:
        if isinstance(cause, DialError):
            return str(cause)
    if tls is not None and type(error).__name__ == "ConnectTimeout":
        return "no answer to the TLS handshake in time"
    # Explain the innermost known cause, which is the most specific.
    explained = (words for cause in reversed(chain) if (words := _words(cause, tls, is_connected)) is not None)
    return next(explained, str(error) or type(error).__name__)


def _words(error: BaseException, tls: ssl.SSLContext | None, is_connected: bool) -> str | None:
    if isinstance(error, ssl.SSLCertVerificationError):
        return _distrust(error, tls)
    if isinstance(error, ssl.SSLWantReadError | ssl.SSLWantWriteError):
        return None  # Skip this error: it only means that TLS was waiting when something else happened.
    if isinstance(error, ssl.SSLError):
        reason = error.reason or ""
        # After the handshake, newer OpenSSL gives the same reasons for a forged TLS record.
        if reason in _PLAIN_HTTP and not is_connected:
            return "it does not use TLS; write http:// instead of https://"
        if tls is not None and _CERTIFICATE_REFUSED.search(reason):
            return f"it requires a client certificate; {cure_of_refusal(files_of_client(tls))}"
        return f"TLS failed ({reason or error})"
    if isinstance(error, ConnectionRefusedError):
        return "refused"
    if (
        isinstance(error, ConnectionResetError | BrokenPipeError | EOFError)
        or type(error).__name__ == "RemoteProtocolError"
        or (isinstance(error, OSError) and error.errno == errno.ENOTCONN)  # It was reset before its first use.
    ):
        # Nodes close a connection without an answer if the TLS handshake fails on their side.
        left = "it closed the connection without an answer"
        if tls is None:
            return f"{left}; if it uses TLS, write https://"
        return f"{left}; if it requires a client certificate, {cure_of_refusal(files_of_client(tls))}"
    if isinstance(error, TimeoutError) or type(error).__name__.endswith("Timeout"):
        return "no answer in time"
    if isinstance(error, OSError) and error.errno is not None and error.strerror:
        return error.strerror[0].lower() + error.strerror[1:]
    return None


def _distrust(error: ssl.SSLCertVerificationError, tls: ssl.SSLContext | None) -> str:
    clock = f"this machine's clock, which says {datetime.now(UTC):%Y-%m-%d %H:%M} UTC"
    if error.verify_code == _EXPIRED:
        return f"its certificate has expired; renew it with `raftbook certs renew ID`, or set {clock}"
    if error.verify_code == _NOT_YET_VALID:
        return f"its certificate is not valid yet; set {clock}"
    if error.verify_code in (_OTHER_HOST, _OTHER_ADDRESS):
        quoted = re.search(r"'(.*)'", error.verify_message)
        host = quoted[1] if quoted else "this host"
        return (
            f"its certificate is not valid for {host}; use an address in it, or renew it for all addresses: "
            f"`raftbook certs renew ID --host {host} --host …`"
        )
    ca_file = None if tls is None else files_of_client(tls).ca_file
    what = error.verify_message or str(error)
    if ca_file is None:
        return f"its certificate is not trusted ({what}); give the cluster's CA certificate (ca_file, --ca-file)"
    return f"its certificate is not signed by the CA in {ca_file} ({what}); give the ca.pem of this node's cluster"
