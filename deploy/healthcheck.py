# ruff: noqa: INP001 (a script by itself, which the image holds)
"""Exits with 0 if the node at RAFTBOOK_URL answers GET /healthz. RAFTBOOK_CA_FILE is the CA of its certificate.

It shows RAFTBOOK_CERT_FILE, with RAFTBOOK_CERT_KEY_FILE, to a node that requires client certificates.
It does not use /readyz, which fails while there is no leader: restarting a node would not help then.
"""

import os
import ssl
import sys
import urllib.request

TIMEOUT_S = 3.0

url = os.environ.get("RAFTBOOK_URL", "http://127.0.0.1:8101")
if not url.startswith(("http://", "https://")):
    sys.exit(f"RAFTBOOK_URL: {url!r} must begin with http:// or https://")
context = ssl.create_default_context(cafile=os.environ.get("RAFTBOOK_CA_FILE")) if url.startswith("https") else None
# Docker puts HTTPS_PROXY into every container, but such a proxy cannot reach the node.
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
try:
    if context and (certificate := os.environ.get("RAFTBOOK_CERT_FILE")):
        context.load_cert_chain(certificate, os.environ.get("RAFTBOOK_CERT_KEY_FILE"))
    opener.open(f"{url}/healthz", timeout=TIMEOUT_S).close()
except OSError as error:
    sys.exit(f"{url}/healthz: {error}")
