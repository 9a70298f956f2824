"""Runs `raftbook` with a wall clock that begins `DAYS_AGO` in the past. Each SIGUSR1 moves it a day forward."""

import os
import runpy
import signal
import time

if __name__ == "__main__":
    days_ago, true_time_ns = [int(os.environ["DAYS_AGO"])], time.time_ns
    time.time_ns = lambda: true_time_ns() - days_ago[0] * 86_400 * 10**9
    signal.signal(signal.SIGUSR1, lambda *_: days_ago.append(days_ago.pop() - 1))
    runpy.run_module("cli", run_name="__main__")
