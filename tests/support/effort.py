"""How much a random test tries. `make soak` sets RAFTBOOK_TEST_LONG."""

import os
from typing import Final

IS_LONG: Final = bool(os.environ.get("RAFTBOOK_TEST_LONG"))


def tries(usual: int) -> int:
    return 10 * usual if IS_LONG else usual
