"""Notes the signals that it gets, until SIGTERM. Then it asks the exchange once more, and ends by that signal."""

import os
import signal

import httpx2

AWAITED = {signal.SIGINT, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, AWAITED)
print("got", input("ready?"))
while (received := signal.sigwait(AWAITED)) != signal.SIGTERM:
    print("got", received.name)
print("got", httpx2.get("https://api.binance.com/api/v3/ping").status_code)
signal.pthread_sigmask(signal.SIG_UNBLOCK, AWAITED)
os.kill(os.getpid(), signal.SIGTERM)
