"""The parts that programs with and without `await` share: their commands, their records, and the search for leaks."""

import asyncio
import gc
import itertools
import logging
import random
import sys
import threading
import time
import traceback
import warnings
import zlib
from collections import Counter
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from raftbook.client import DEFAULT_WAIT_S
from raftbook.errors import RaftbookError
from tests.system.chaos.participants.program import HALTED_SYMBOL, OFFER, Access, Call, Document, End, tell
from tests.system.chaos.programs.plans import READING, SENDING, Program, Step

if TYPE_CHECKING:
    from collections.abc import Iterator

SYMBOL: Final = "ACME"
DEEP_SYMBOL: Final = HALTED_SYMBOL
DEEP_ORDERS: Final = 3_000
SHOWN_ORDERS: Final = 10
"""The orders of each side that a `State` compares."""
PATIENCE_S: Final = 60.0
SETTLING_S: Final = 15.0
"""The time in which the client must give back what a call has held."""
AFTERWARDS: Final = "afterwards"
LAST_STEPS: Final = tuple(Step(way, 2) for way in (*SENDING, *READING, "cancel_all"))
HELD_BY_CALLS: Final = frozenset({"AsyncPoolRequest", "Session", "Feed", "Subscription", "Pipeline"})
"""No object of these classes may be left when all calls have ended. The first is a place in the pool of httpcore2."""


class Job(msgspec.Struct):
    """`file` lacks its suffix. `link` is the URL of a slow link, which the program then uses alone."""

    program: Program
    access: Access
    file: str
    link: str | None = None


class State(msgspec.Struct, tag=True):
    """One state of a live book. `order_ids` are the first ones of each side, at level 3."""

    symbol: str
    sequence: int
    checksum: int
    order_ids: list[list[int]] | None


class Finished(msgspec.Struct, tag=True):
    """The program has reached its end. `cancels` counts the steps that a cancel or Ctrl-C has really hit."""

    cancels: int
    took_s: float


def checksum_of(depth: object) -> int:
    return zlib.crc32(msgspec.json.encode(depth))


def tell_state(book: Any, level: int) -> None:
    ids = None
    if level == 3:
        ids = [[order["order_id"] for order in book.orders(side, SHOWN_ORDERS)] for side in ("buy", "sell")]
    tell(State(book.symbol, book.sequence, checksum_of(book.depth()), ids))


def is_noise_of_uvloop(complaint: str) -> bool:
    """uvloop logs this error if a cancel closes a socket just as its TLS handshake ends. Nothing is left open."""
    return "uvloop.loop.SSLProtocol._do_read" in complaint and complaint.endswith("the handler is closed")


def open_sockets() -> int:
    count = 0
    for descriptor in Path("/proc/self/fd").iterdir():
        with suppress(FileNotFoundError):
            count += descriptor.readlink().name.startswith("socket:")
    return count


def held_by_calls() -> dict[str, int]:
    gc.collect()
    return dict(Counter(name for one in gc.get_objects() if (name := type(one).__name__) in HELD_BY_CALLS))


class Play:
    """One run of one program."""

    def __init__(self, job: Job) -> None:
        self.job, self.program, self.account = job, job.program, job.program.name
        self.draw = random.Random(self.program.seed)
        self.is_afterwards = False
        self.is_broken = False
        """True after a fault in the last steps. The others are then left out, since each could wait for a minute."""
        self.cancels = 0
        self.ids = (f"o{number}" for number in itertools.count())
        self.options = {"api_key": job.access.api_key, "ca_file": job.access.ca_file}
        if self.program.is_patient:
            self.options["timeout_s"] = PATIENCE_S

    def run(self) -> None:
        began, sockets = time.monotonic(), open_sockets()
        warnings.simplefilter("always", ResourceWarning)
        warnings.showwarning = lambda message, *_: self.fault("a warning", str(message))
        if self.program.is_blocking:  # Ctrl-C can come between the creation of a coroutine and its first use.
            warnings.filterwarnings("ignore", "coroutine .* was never awaited")
        sys.unraisablehook = lambda one: self.fault("an ignored error", f"{one.exc_value!r} in {one.object!r}")
        complaints = logging.Handler(logging.WARNING)
        complaints.emit = lambda record: self.fault("asyncio complains", complaints.format(record))
        complaints.addFilter(lambda record: not is_noise_of_uvloop(complaints.format(record)))
        logging.getLogger("asyncio").addHandler(complaints)
        self.play()
        gc.collect()
        for thread in set(threading.enumerate()) - {threading.current_thread()}:
            thread.join(SETTLING_S)
            if thread.is_alive():
                self.fault("a leak", f"the thread {thread.name} outlives the client")
        if leaked := open_sockets() - sockets:
            self.fault("a leak", f"{leaked} sockets outlive the client")
        tell(Finished(self.cancels, time.monotonic() - began))

    def play(self) -> None:
        raise NotImplementedError

    def fault(self, what: str, reason: str) -> None:
        self.is_broken |= self.is_afterwards
        tell(End(self.account, what, reason))

    @contextmanager
    def judged(self, step: Step) -> Iterator[None]:
        """Only the client's own errors may end a step, and in a strict program not even those."""
        try:
            yield
        except RaftbookError as error:
            if self.is_afterwards or self.program.is_strict:
                self.fault(f"{self.named(step.way)} failed", f"{error.code}: {error}")
        except Exception as error:  # noqa: BLE001 (it is what the program has found)
            self.fault(f"{self.named(step.way)} raised", "".join(traceback.format_exception(error, limit=-6)))

    def named(self, way: str) -> str:
        return f"{AFTERWARDS} {way}" if self.is_afterwards else way

    @property
    def is_patient(self) -> bool:
        return self.program.is_patient or self.is_afterwards

    @property
    def wait_s(self) -> float:
        return PATIENCE_S if self.is_patient else DEFAULT_WAIT_S

    def orders(self, count: int) -> list[Document]:
        """Most orders rest in the book. Some trade with the house."""
        own = {"op": "new", "account": self.account, "symbol": SYMBOL, "side": "buy"}
        prices = self.draw.choices([*map(str, range(85, 100)), OFFER], k=count)
        return [
            {**own, "client_order_id": next(self.ids), "price": price, "quantity": str(self.draw.randint(1, 9))}
            for price in prices
        ]

    def cancel_all(self) -> list[Document]:
        return [{"op": "cancel_all", "account": self.account}]

    @contextmanager
    def call(self, way: str, commands: list[Document]) -> Iterator[tuple[list[Document], list[Document | None]]]:
        """Yields the commands to send, and a list for their reports. Records the call, however it ends."""
        call = Call(self.account, self.named(way), time.monotonic(), 0.0, commands, [None] * len(commands))
        limit = {"valid_for_s": PATIENCE_S} if self.is_patient else {}
        try:
            yield [command | limit for command in commands], call.reports
        except RaftbookError as error:
            call.error, call.detail, call.http_status = error.code, str(error), getattr(error, "status", None)
            raise
        finally:
            call.ended = time.monotonic()
            tell(call)

    def computing(self, commands: list[Document], step: Step) -> Iterator[Document]:
        """The input of a pipeline, which blocks half way."""
        for position, command in enumerate(commands):
            if position == len(commands) // 2:
                time.sleep(step.blocks_s)
            yield command

    def check_deep(self, bids: int) -> None:
        if bids != DEEP_ORDERS:
            self.fault("a large answer", f"it has {bids} of {DEEP_ORDERS} orders")


def other_tasks() -> list[str]:
    return [repr(task) for task in asyncio.all_tasks() - {asyncio.current_task()}]
