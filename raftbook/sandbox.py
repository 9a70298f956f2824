"""The public name of the sandbox, whose code is in extras/sandbox/."""

from raftbook.extras.sandbox.handle import Sandbox

__all__ = ["Sandbox"]
