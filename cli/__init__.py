"""The command line of raftbook.

main.py holds the application, and root_group.py the list of its commands. Each subject has its own module in commands/,
init/ or extras/, which is loaded when one of its commands runs. Functions import slow modules
only when they need them.
"""

from importlib.util import find_spec

HAS_EXTRAS = find_spec("cli.extras") is not None
