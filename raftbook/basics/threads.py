"""Real threads, also in a program in which gevent has replaced threads by greenlets. gevent is never imported first."""

import sys
import threading
import time
from collections.abc import Callable
from importlib import import_module
from typing import Any
lazy from concurrent.futures import Future


def has_greenlets() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched("threading"))


def unpatched(module: str, name: str) -> Any:
    """Returns a name of the standard library as it was before gevent's patches. Use it in real threads."""
    monkey = sys.modules.get("gevent.monkey")
    return getattr(import_module(module), name) if monkey is None else monkey.get_original(module, name)


def start_real_thread(run: Callable[[], object], name: str) -> threading.Thread | _BareThread:
    """Starts a daemon thread of the operating system."""
    if has_greenlets():
        return _BareThread(run)
    (thread := threading.Thread(target=run, name=name, daemon=True)).start()
    return thread


class _BareThread:
    """A thread that `threading` does not know. Waiting for it blocks only the caller's greenlet."""

    def __init__(self, run: Callable[[], object]) -> None:
        self.native_id: int | None = None
        self._has_ended = False
        unpatched("_thread", "start_new_thread")(self._run, (run,))

    def _run(self, run: Callable[[], object]) -> None:
        self.native_id = threading.get_native_id()
        try:
            run()
        finally:
            self._has_ended = True

    def is_alive(self) -> bool:
        return not self._has_ended

    def join(self) -> None:
        while not self._has_ended:
            time.sleep(0.001)


def fulfil[T](future: Future[T], call: Callable[[], T]) -> None:
    """Gives `future` the result or the error of `call`, unless it is canceled."""
    if future.set_running_or_notify_cancel():
        try:
            future.set_result(call())
        except BaseException as error:  # noqa: BLE001 (the future raises it)
            future.set_exception(error)
