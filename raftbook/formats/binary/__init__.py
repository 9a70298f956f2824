# Compiled with mypyc.
"""Binary order entry: commands in the bytes of the log, and answers with the bytes of the engine's events.

    requests  CBOR          [[id, wait_ms, h'command'], [id, wait_ms, h'command', h'stamp'], …]
    answers   MessagePack   [[kind, …], …]

docs/reference/binary.md describes the format. A client asks for it in the handshake of /v1/stream.
"""

from typing import Final

SUBPROTOCOL: Final = "raftbook.binary.1"
"""The name and the version of the format, in `Sec-WebSocket-Protocol`."""
LEVEL_HEADER: Final = "Raftbook-Newest-Level"
"""The header with the newest feature level that the node knows.

New event kinds and fields come only with a new feature level.
"""

MAX_COMMANDS: Final = 1_000
"""The maximum number of commands in one message."""
MAX_WAIT_MS: Final = 60_000

# The kinds of answers.
ACCEPTED: Final = 1
REJECTED: Final = 2
PENDING: Final = 3
ERROR: Final = 4
INSTRUMENT: Final = 5
SKIPPED: Final = 6
