"""The bearer token with which programs on an instance's machine act as its key, and the token's file."""

import os
import re
import secrets
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from raftbook.basics.durable_files import write_whole
from raftbook.basics.systems import lock
from raftbook.errors import ConfigError

TOKEN: Final = re.compile(r"rb_token_[a-z0-9]{8,32}_[A-Za-z0-9_\-]{43}", re.ASCII)


@contextmanager
def token_in(path: Path, key_id: str) -> Iterator[str]:
    """Writes a new token to `path`, and deletes the file at the end of the block. Raises ConfigError.

    A lock on the empty file `.NAME.lock` keeps other instances out. That file stays, since two instances could
    otherwise lock different files. The token itself is not locked, since Windows would then let nobody read it.
    """
    token = f"rb_token_{key_id}_{secrets.token_urlsafe(32)}"
    with ExitStack() as opened:
        try:
            if path.exists(follow_symlinks=False) and not TOKEN.fullmatch(_start_of(path)):
                raise ConfigError(f"--token-file {path}: this exists, and is not a token; name a new file")
            descriptor = os.open(path.with_name(f".{path.name}.lock"), os.O_RDWR | os.O_CREAT, 0o600)
            opened.callback(os.close, descriptor)
            lock(descriptor)
            write_whole(path, token.encode(), mode=0o600)
        except BlockingIOError as error:
            raise ConfigError(f"--token-file {path}: a running instance uses it; name another file") from error
        except OSError as error:
            raise ConfigError(
                f"--token-file {path}: {error.strerror}; name a file in a folder that you can write"
            ) from error
        try:
            yield token
        finally:
            with suppress(OSError):
                if _start_of(path) == token:  # The user may have replaced the file.
                    path.unlink()


def _start_of(path: Path) -> str:
    if not path.is_file(follow_symlinks=False):
        return ""
    with path.open(encoding="latin-1") as file:
        return file.read(128)
