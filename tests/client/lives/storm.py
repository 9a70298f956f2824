"""A storm: a life with long faults. It checks that each part comes back, and how often clients ask and move."""

import random
from bisect import bisect_left
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import count
from pathlib import Path
from unittest.mock import patch

from raftbook.client.policy.nodes import Nodes
from raftbook.formats.json import command_from_fields
from raftbook.vocabulary.commands import AddAsset
from tests.client.lives import troubles
from tests.client.lives.life import Life
from tests.client.lives.participant import CALL_PAUSE_S, CALLS, LOOK_S, PARTS, Participant
from tests.client.lives.proxy import DIRECT, HOST, ONLY_PROXY, OPTIONAL_PROXY
from tests.client.lives.troubles import BRIEF, OF_NODES, Trouble
from tests.client.lives.venue import INSTANCE_URL, OBSERVER_URL, PORTS

BOUND_S = 8.0
"""Each part must work again this soon after the last fault began, while a node without faults has a majority."""
ADDED_UP_S = 12.0
"""The longest gap that overlapping faults can excuse."""
MOST_REQUESTS_PER_S, WINDOW_S = 15, 3.0
FLOOD_PER_S = 40
"""No limit of the manual excuses more requests than this."""
MOST_MOVES = 6
"""For each fault of an episode without an outage."""
EPISODE_COUNT = 2
UNSEEN_BY_PROXY = {"lag", "forget", "resets", "drops"}
"""The proxy's checks pass in spite of these faults, so it keeps its clients at that node."""
LAYOUTS = {"direct": DIRECT, "observer": DIRECT, "proxy": OPTIONAL_PROXY, "only-proxy": ONLY_PROXY}
ACCOUNTS = ("bob", "carol", "dave")


class Storm(Life):
    """Runs at once. The seed decides all that is not given.

    A `plan` has the troubles of one episode. `parts` has those of each program: "all" and "some" use the nodes, and
    "via" uses the instance. With the layout "observer", all have its feed address.
    """

    def __init__(
        self,
        seed: int,
        plan: Sequence[Trouble] | None = None,
        layout: str | None = None,
        parts: Mapping[str, Sequence[str]] | None = None,
        story: list[str] | None = None,
    ) -> None:
        draw = random.Random(f"{seed}/storm")
        self.layout_name = layout or draw.choice((*LAYOUTS, "direct", "direct", "direct"))
        self.feed_urls = [OBSERVER_URL] * (self.layout_name == "observer")
        some = [part for part in PARTS if draw.random() < 0.4] or [draw.choice(PARTS)]
        self._parts = parts or {"all": PARTS, "some": some, "via": PARTS if draw.random() < 0.6 else some}
        self.active: list[Trouble] = []
        self.excused: list[str] = []
        """The broken bounds that fall under a limit of the manual; see `_limit_of`."""
        self.moves: Counter[str] = Counter()
        self.gaps_s: dict[str, float] = {}
        """The longest time for which each part has not worked, though it could have."""
        self._story, self._begun, self._found, self._ticks = story, [], {}, count()
        self.began_at = self._struck_at = 0.0
        self.programs: dict[str, Participant] = {}
        with ExitStack() as stack:
            stack.enter_context(patch("raftbook.serving.server.server.MOVES_AT_ONCE", 0))
            for name in ("move_on", "stay_with", "prefer"):
                stack.enter_context(patch.object(Nodes, name, self._counting_moves(getattr(Nodes, name))))
            plans = [plan] if plan else [troubles.draw_plan(draw) for _ in range(EPISODE_COUNT)]
            super().__init__(seed, plans, LAYOUTS[self.layout_name])

    @property
    def now(self) -> float:
        return self.venue.scheduler.now

    def say(self, line: str) -> None:
        if self._story is not None:
            self._story.append(f"{self.now - self.began_at:7.2f} {line}")

    def find(self, kind: str, who: str, text: str) -> None:
        """Notes a violation. An episode keeps the last one of each kind and part."""
        if (kind, who) not in self._found:
            self.say(f"VIOLATION {kind}: {who} {text}")
        self._found[kind, who] = text

    def name_of(self, url: str) -> str:
        return "proxy" if HOST in url else self.venue.wires.owners[int(url.rpartition(":")[2])]

    def _counting_moves(self, method):
        def counted(nodes, *values, **named) -> None:
            before = nodes.current
            method(nodes, *values, **named)
            clients = {name: one.client for name, one in self.programs.items()}
            for name, client in (clients | {"instance": self.upstream}).items() if clients else ():
                if client is not None and client._connection.nodes is nodes and nodes.current != before:
                    self.moves[name] += 1
                    self.say(f"{name} moves from {self.name_of(before)} to {self.name_of(nodes.current)}")

        return counted

    def _begin(self, folder: Path) -> None:
        self.venue.settle()
        self.venue.run_for(1.0)
        self.venue.enter(AddAsset("USD", 0))
        if self.feed_urls:
            self.venue.add_observer()
        self._tick(self.draw.choice((0.35, 0.35, 1.5)))
        super()._begin(folder)

    def _start_programs(self) -> None:
        for (name, parts), account in zip(self._parts.items(), ACCOUNTS, strict=False):
            urls = [INSTANCE_URL] if name == "via" else self._urls(self.draw.choice((1, 3)) if name == "some" else 3)
            self.programs[name] = one = Participant(self, name, account, urls, list(parts))
            self.say(f"{name}: {urls}, {parts}, guard {one.guard_s}, money {one.has_money}")
        self.venue.wait(lambda: all(one.is_ready or one.task.done() for one in self.programs.values()))
        self.venue.run_for(self.draw.uniform(0.5, 1.5))

    def _tick(self, interval_s: float) -> None:
        """Somebody else changes the book, and the orders and the money of each account in turn."""
        account = ACCOUNTS[(number := next(self._ticks)) % len(ACCOUNTS)]
        order = {"client_order_id": f"tick-{number}", "symbol": "ACME", "side": "buy", "price": "10", "quantity": "1"}
        deposit = {"asset": "USD", "amount": "1", "reference": f"tick-{number}"}
        commands = {"cancel_all": {}, "new": order, "deposit": deposit}
        self.venue.enter(*(command_from_fields(op, {"account": account, **one}) for op, one in commands.items()))
        if not self.is_over:
            self.venue.scheduler.after(interval_s, partial(self._tick, interval_s))

    def _suffer(self, plan: Sequence[Trouble]) -> None:
        """Runs one episode, until its troubles are over and all parts work."""
        self.began_at = self._served_since = self.now
        self._has_outage, self._worst_s = False, 0.0
        self.moves.clear()
        for trouble in plan:
            self.venue.scheduler.after(trouble.start_s, partial(self._strike, trouble))
        healed_at = self.now + max(trouble.end_s for trouble in plan)

        def all_work() -> bool:
            times = [one.worked_at[part] for one in self.programs.values() for part in one.parts]
            return all(at > max(healed_at, self._struck_at + 6) + 1 for at in times)

        while self.now < healed_at + 25 and (self.active or not all_work()):
            self.venue.run_for(LOOK_S)
            self._check_gaps()
        self._check_requests()
        for name, moves in self.moves.items():
            if moves > MOST_MOVES * len(plan) and not self._has_outage:
                self.find("moves", name, f"{moves} times")
        self.counts["episodes"] += 1
        self._report()
        self.venue.settle()

    def _strike(self, trouble: Trouble) -> None:
        trouble, self._struck_at = troubles.aimed(self, trouble), self.now
        self._begun.append(trouble)
        self.say(f"FAULT {trouble}")
        undo = troubles.begin(self, trouble)

        def heal() -> None:
            self.say(f"HEALED {trouble}")
            self.active.remove(trouble)
            for step in undo:
                step()

        if trouble.kind not in BRIEF:
            self.active.append(trouble)
            self.venue.scheduler.after(trouble.duration_s, heal)

    @property
    def _is_served(self) -> bool:
        """Whether a voter without faults has a majority, and clients may use it. None may evade its key's limit."""
        out, hit = {one.target for one in self.active if one.kind in OF_NODES}, {one.target for one in self.active}
        is_shut = "all" in hit or (self.layout.hides_nodes and "proxy" in hit)
        is_limited = any(one.kind == "rate" for one in self.active)
        return len(out & PORTS.keys()) < 2 and bool(PORTS.keys() - hit) and not (is_shut or is_limited)

    def _check_gaps(self) -> None:
        if not self._is_served:
            self._served_since, self._has_outage = self.now, True
        for name, program in self.programs.items():
            for part in program.parts:
                who, gap_s = (
                    f"{name}.{part}",
                    self.now - max(program.worked_at[part], self._struck_at, self._served_since),
                )
                self.gaps_s[who] = max(gap_s, self.gaps_s.get(who, 0.0))
                if gap_s > BOUND_S + (CALL_PAUSE_S[1] if part in CALLS else 0):
                    self._worst_s = max(self._worst_s, gap_s)
                    self.find("stuck", who, f"for {gap_s:.1f} s")

    def _check_requests(self) -> None:
        for name in (*self.programs, "instance"):
            sent = [one for one in self.venue.wires.requests[name] if one.sent_at >= self.began_at]
            if self._story is not None:
                self._story += (f"{at - self.began_at:7.2f}     {name} asks {to} for {path}" for at, to, path in sent)
            windows = (sent[place : bisect_left(sent, (one.sent_at + WINDOW_S,))] for place, one in enumerate(sent))
            if len(peak := max(windows, key=len, default=[])) > MOST_REQUESTS_PER_S * WINDOW_S:
                most = Counter(one.to + one.path for one in peak).most_common(3)
                at_s = peak[0].sent_at - self.began_at
                kind = "flood" if len(peak) > FLOOD_PER_S * WINDOW_S else "requests"
                self.find(kind, name, f"{len(peak) / WINDOW_S:.0f} a second at {at_s:.0f} s, {most}")

    def _report(self) -> None:
        where = f"{self.layout_name}, {' '.join(map(str, self._begun))}"
        labels = set()
        for (kind, who), text in self._found.items():
            limit = self._limit_of(kind)
            (self.excused if limit else self.violations).append(f"{kind}: {who} {text} ({where})")
            labels.add(f"episodes with: {kind}" + f", {limit}" * bool(limit))
        self.counts.update(labels)
        self._found, self._begun = {}, []

    def _limit_of(self, kind: str) -> str | None:
        """Returns the limit that explains a broken bound in this episode, if any. connections.md lists them."""
        kinds = {one.kind for one in self._begun}
        if kind == "requests" and self._has_outage:
            return "in an outage"
        if kind == "stuck" and len(self._begun) > 1 and kinds & {"narrow", "slower"} and self._worst_s <= ADDED_UP_S:
            return "since a slow path and another fault add up"
        if not self.layout.hides_nodes:
            return None
        if kind == "stuck" and kinds & UNSEEN_BY_PROXY:
            return "behind a lone proxy that does not see the fault"
        if kind == "moves" or (kind == "requests" and kinds & {"resets", "drops"}):
            return "behind a lone proxy that loses connections"
        return None

    def _end(self) -> None:
        self.is_over = True
        self.venue.scheduler.run_until(lambda: all(one.task.done() for one in self.programs.values()), self.now + 30)
        for name, task in {name: one.task for name, one in self.programs.items()}.items():
            if not task.done() or task.exception():
                self.find("no end", name, repr(task.done() and task.exception()))
        if self.instance.done():
            self.find("ended", "instance", repr(self.instance.exception()))
        for text in self.venue.wires.unhandled:
            self.find("unhandled", text, "")
        self._report()
