"""Secrets for clients that sign with HMAC-SHA256, as many trading programs do.

Such a secret is shared by both sides, so it must not be in the log. Nodes derive it from the API key and a master
secret, which is in a file on every node. Anyone who can read this file can sign for all accounts.
"""

import hmac
from hashlib import sha256
from pathlib import Path
from typing import Final

from raftbook.errors import ConfigError
from raftbook.vocabulary.records import KeyRecord

SHORTEST_MASTER: Final = 32
_OTHERS: Final = 0o007


def read_master(file: Path) -> bytes:
    """Reads the master secret. Raises ConfigError if the file cannot be used."""
    try:
        if file.stat().st_mode & _OTHERS:
            raise ConfigError(
                f"{file}: every user of this machine can read this secret; run `chmod 600 {file}`. If a container "
                "mounts it, do that on the host; in Kubernetes, set defaultMode: 0440 and fsGroup"
            )
        master = file.read_bytes().strip()
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        raise ConfigError(
            f"{file}: cannot be read ({reason}); copy it from another node, or remove hmac_master_file from "
            "[security]; under systemd, install the drop-in deploy/hmac.conf"
        ) from error
    if len(master) < SHORTEST_MASTER:
        raise ConfigError(
            f"{file}: shorter than {SHORTEST_MASTER} characters; create it with `openssl rand -hex 32`, and copy it to "
            "all nodes"
        )
    return master


def secret_of(master: bytes, record: KeyRecord) -> str:
    """Derives the HMAC secret for this API key: 64 hexadecimal digits."""
    return hmac.digest(master, f"{record.key_id}:{record.public_key}".encode(), sha256).hex()


def is_signed(secret: str, signature: str, text: bytes) -> bool:
    """Whether `signature`, in hexadecimal, is the signature of `text`."""
    return hmac.compare_digest(hmac.digest(secret.encode(), text, sha256).hex(), signature.lower())
