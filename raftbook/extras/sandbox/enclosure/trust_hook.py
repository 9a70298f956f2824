"""Makes certifi trust the sandbox's CA. Every Python under `raftbook sandbox run` imports this as `sitecustomize`.

certifi ignores SSL_CERT_FILE, and ccxt, httpx and others get their CAs from it. This hook covers environments whose CA
bundle was not found at the start. It must also run on old Python versions.
"""

import contextlib
import importlib
import os
import sys


def _trust_the_sandbox() -> None:
    folder = os.path.dirname(__file__)  # noqa: PTH120 (pathlib would slow every start)
    with contextlib.suppress(ImportError):
        for name in ("certifi", "certifi.core"):
            vars(importlib.import_module(name))["where"] = lambda: folder + "/ca.pem"
    # This file shadows the environment's own sitecustomize, so import that one too.
    own, path = sys.modules.pop(__name__), sys.path[:]
    sys.path[:] = [entry for entry in path if entry != folder]
    try:
        importlib.import_module(__name__)
    except ImportError:
        sys.modules[__name__] = own
    finally:
        sys.path.insert(path.index(folder), folder)


if __name__ == "sitecustomize":
    _trust_the_sandbox()
