"""Makes small reads go the way of very large ones."""

import fcntl
import os

from raftbook.cluster.node import forked_child
from raftbook.serving.server.formats import slices
from tests.tiers import needs_linux


def read_by_children(monkeypatch, largest_copy: int = 0) -> list[int]:
    """Children make all reads of more orders, of up to 1 MiB. Returns a list that gets their ids.

    The loop waits for each child. Virtual time would pass all deadlines meanwhile.
    """
    needs_linux("F_SETPIPE_SZ")
    fork_child, children = forked_child.fork_child, []

    def fork_and_wait(work, *, keep):
        fcntl.fcntl(keep, fcntl.F_SETPIPE_SZ, 1 << 20)
        children.append(fork_child(work, keep=keep))
        os.waitid(os.P_PID, children[-1], os.WEXITED | os.WNOWAIT)
        return children[-1]

    monkeypatch.setattr(forked_child, "fork_child", fork_and_wait)
    for name in ("TINY_READING", "SMALL_READING", "LARGEST_COPY"):
        monkeypatch.setattr(slices, name, min(largest_copy, getattr(slices, name)))
    return children
