"""A program without `await`. Its steps get Ctrl-C at random moments."""

import signal
import sys
import time
from contextlib import closing

from raftbook.client import SyncClient
from tests.system.chaos.programs.plans import FENCED, Step
from tests.system.chaos.programs.play import (
    DEEP_SYMBOL,
    LAST_STEPS,
    SETTLING_S,
    SYMBOL,
    Play,
    held_by_calls,
    tell_state,
)


class BlockingPlay(Play):
    """A timer's signal raises KeyboardInterrupt wherever the main thread is, as Ctrl-C does."""

    _may_interrupt = False
    _is_interrupted = False

    def _new_client(self) -> SyncClient:
        client = SyncClient(self.job.link or self.job.access.urls, **self.options)
        return client.at(self.job.link) if self.job.link else client

    def play(self) -> None:
        signal.signal(signal.SIGALRM, self._interrupt)
        report_ignored = sys.unraisablehook

        def on_ignored(ignored) -> None:
            """Python drops a Ctrl-C that comes during a finalizer, in any program."""
            if isinstance(ignored.exc_value, KeyboardInterrupt):
                self._is_interrupted = False
            else:
                report_ignored(ignored)

        sys.unraisablehook = on_ignored
        self._client = self._new_client()
        with self._client:
            for step in self.program.steps:
                self._disturbed(step)
            self.is_afterwards = True
            for step in LAST_STEPS:
                if not self.is_broken:
                    self._judged(step)
            deadline, pause_s = time.monotonic() + SETTLING_S, 0.01
            while (found := held_by_calls()) and time.monotonic() < deadline:
                time.sleep(pause_s := 2 * pause_s)
            if found:
                self.fault("a leak", f"when all calls have ended, these are left: {found}")

    def _interrupt(self, _signal: int, frame) -> None:
        """Interrupts only calls of the client. Otherwise the program could lose its own records."""
        while frame is not None and not frame.f_globals["__name__"].startswith(("raftbook.", "tests.")):
            frame = frame.f_back
        if self._may_interrupt and frame.f_globals["__name__"].startswith("raftbook."):
            self._may_interrupt, self._is_interrupted = False, True
            raise KeyboardInterrupt

    def _disturbed(self, step: Step) -> None:
        if not step.cancels:
            self._judged(step)
        length_s = 0.02 + step.size / 5_000
        for _ in range(step.cancels):
            began, self._may_interrupt, self._is_interrupted = time.monotonic(), True, False
            signal.setitimer(signal.ITIMER_REAL, self.draw.uniform(0.0001, length_s), 0.001)
            try:
                self._judged(step)
            except KeyboardInterrupt:
                self.cancels, length_s = self.cancels + 1, length_s * 1.1
                if step.way in FENCED:
                    self._judged(Step("fence"))
            else:
                length_s = time.monotonic() - began
                if self._is_interrupted:
                    self.fault(f"{step.way} loses Ctrl-C", "the program got no KeyboardInterrupt")
            finally:
                self._may_interrupt = False
                signal.setitimer(signal.ITIMER_REAL, 0)

    # ---------------------------------------------------------------- steps

    def _judged(self, step: Step) -> None:
        with self.judged(step):
            getattr(self, f"_do_{step.way}")(step)

    def _submit(self, way: str, commands: list) -> None:
        with self.call(way, commands) as (sent, reports):
            reports[0] = self._client.submit(*sent, wait_s=self.wait_s)

    def _do_submit(self, step: Step) -> None:
        for order in self.orders(step.size):
            self._submit(step.way, [order])

    def _do_cancel_all(self, step: Step) -> None:
        self._submit(step.way, self.cancel_all())

    _do_fence = _do_cancel_all

    def _do_submit_many(self, step: Step) -> None:
        with self.call(step.way, self.orders(step.size)) as (sent, reports):
            reports[:] = self._client.submit_many(sent, wait_s=self.wait_s)

    def _do_submit_once(self, step: Step) -> None:
        with self.call(step.way, self.orders(min(step.size, 150))) as (sent, reports):
            answers = self._client.submit_once(sent, wait_s=self.wait_s)
            reports[:] = [None if report["status"] == "pending" else report for report in answers]

    def _do_pipeline(self, step: Step) -> None:
        with (
            self.call(step.way, self.orders(step.size)) as (sent, reports),
            closing(self._client.pipeline(self.computing(sent, step))) as answers,
        ):
            for position, report in answers:
                reports[position] = report

    def _do_session(self, step: Step) -> None:
        with self._client.session() as session:
            for order in self.orders(min(step.size, 150)):
                with self.call(step.way, [order]) as (sent, reports):
                    reports[0] = session.submit(*sent, wait_s=self.wait_s)

    def _do_read(self, step: Step) -> None:
        for _ in range(step.size):
            assert self._client.book(SYMBOL, depth=5)["asks"]

    def _do_feed(self, _: Step) -> None:
        with self._client.feed("book", SYMBOL) as feed:
            assert next(feed)["channel"] == "book"

    def _do_own_orders(self, _: Step) -> None:
        with self._client.own_orders(self.account, symbol=DEEP_SYMBOL) as feed:
            assert next(feed)["account"] == self.account

    def _look(self, client: SyncClient, symbol: str, level: int) -> None:
        with client.local_book(symbol, level=level) as book:
            book.wait_until(lambda live: tell_state(live, level) or True)

    def _do_live_book(self, _: Step) -> None:
        self._look(self._client, SYMBOL, 2 if self.job.link else self.draw.choice((2, 3)))

    def _do_new_client(self, _: Step) -> None:
        self._may_interrupt, may_interrupt = False, self._may_interrupt
        client = self._new_client()
        try:
            self._may_interrupt = may_interrupt
            self._look(client, SYMBOL, 2)
            client.close()
        finally:
            self._may_interrupt = False
            client.close()

    def _do_large_read(self, _: Step) -> None:
        self.check_deep(len(self._client.book(DEEP_SYMBOL, level=3)["bids"]))

    def _do_large_book(self, _: Step) -> None:
        self._look(self._client, DEEP_SYMBOL, 3)
