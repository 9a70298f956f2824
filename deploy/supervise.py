# ruff: noqa: INP001 (a script by itself, which the image holds)
"""Runs its arguments as a command. If `node start` exits with 70, it waits until the container is stopped.

Docker restarts a container after every exit code, but a person should first look at a node that has halted.
"""

import os
import signal
import sys

HALTED = 70
STOPS = {signal.SIGTERM, signal.SIGINT}
SIGNALS = {*STOPS, signal.SIGHUP, signal.SIGCHLD}

command = sys.argv[1:]
if command[1:3] != ["node", "start"]:
    os.execvp(command[0], command)  # noqa: S606 (the container's own command)

signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
node = os.posix_spawnp(command[0], command, os.environ, setsigmask=())
is_stopping = False
while not (ended := os.waitpid(node, os.WNOHANG))[0]:
    if (received := signal.sigwait(SIGNALS)) != signal.SIGCHLD:
        is_stopping |= received in STOPS
        os.kill(node, received)
code = os.waitstatus_to_exitcode(ended[1])
if code == HALTED and not is_stopping:
    sys.stderr.write("The node has halted; its log says why. This container waits until you stop or restart it.\n")
    signal.sigwait(STOPS)
sys.exit(code if code >= 0 else 128 - code)
