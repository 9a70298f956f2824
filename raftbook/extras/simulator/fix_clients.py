"""FIX clients of a simulated cluster. They send heartbeats, lose unread messages, and reconnect to other nodes.

They check that a MsgSeqNum is never reused, that each report arrives once and in order, and that each request gets one
answer. They also check that a node stops reading from a client that lags, and recognizes a resent mass cancel.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from itertools import count
from typing import Final

from raftbook.engine.exchange import Exchange
from raftbook.errors import BusyError, StorageFullError
from raftbook.extras.fix.codec.codec import SOH, Message, Outgoing, Reader, framed, time_text
from raftbook.extras.fix.protocol.logged import LoggedSession
from raftbook.extras.fix.protocol.reports import messages_of
from raftbook.extras.fix.protocol.session import Now, SessionProtocol
from raftbook.extras.simulator.clients import careful, hand_in
from raftbook.extras.simulator.mix import CROWDED_ORDERS_KEPT, Feature, Mix, random_of
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.node import SimulatedNode
from raftbook.extras.simulator.world.replay import require
from raftbook.queries import State
from raftbook.queries.kept_session import find_session
from raftbook.queries.venue import instruments_of
from raftbook.vocabulary.commands import AddInstrument, NewOrder, SessionLogon, SessionStep, SetAccountLimits
from raftbook.vocabulary.types import MAX_INTEGER, SESSIONS_LEVEL, Number, OrderType, SessionType, Side, TimeInForce

IDLE_SESSIONS: Final = 60
"""The idle sessions that `_burst` opens. Sessions share the report storage, so each can then keep only 32 reports."""
BURST: Final = 40
SOCKET_BYTES: Final = 2_000
POLL_S: Final = 0.02
PATIENCE_S: Final = 3.0
_ACCOUNT: Final = "fix"
_BURST_SYMBOL: Final = "BURST"
_REPORTS: Final = ("8", "9", "r")
_HEADER: Final = ("35", "49", "56", "34", "52", "43", "122")
_OF_ORDER: Final = ("37", "39", "41", "58", "102")


class _Socket:
    """The node's end of a simulated FIX connection. It implements `Log` from extras/fix/protocol/service.py."""

    def __init__(
        self, cluster: SimulatedCluster, node: SimulatedNode, ticket: int, meanings: dict[int, object], room_bytes: int
    ) -> None:
        self._room_bytes = room_bytes
        self.inbound, self.outbound = bytearray(), bytearray()
        self.is_closed = False
        self._unanswered = 0
        """The number of requests submitted, minus the number of reports written."""
        self.origin = node.member.origin
        self._cluster, self.node, self._life, self._ticket, self._meanings = cluster, node, node.life, ticket, meanings
        self._session = SessionProtocol("X", 10.0, self._now())
        self._logged: LoggedSession | None = None
        node.later(POLL_S, self._poll)

    @property
    def is_gone(self) -> bool:
        return self._session.is_closed or not self.node.is_running or self.node.life != self._life

    @property
    def state(self) -> State:
        return self.node.state

    @property
    def exchange(self) -> Exchange:
        return self.node.state.exchange

    @property
    def order_refusal(self) -> str:
        return self.node.member.space.order_refusal

    def may_ask(self, _outstanding: int, /) -> bool:
        return True

    def enter(self, account: str, steps: Sequence[SessionStep], /) -> range:
        try:
            first_sequence = self.node.enter_for_session(account, steps)
        except BusyError, StorageFullError:
            return range(0)
        self._unanswered += sum(request is not None for _, request in steps)
        return range(first_sequence, first_sequence + len(steps))

    def read(
        self, _size: int, begin: Callable[[], Iterable[bytes]], then: Callable[[Sequence[bytes]], None], /
    ) -> None:
        self.node.later(POLL_S, lambda: then([*begin()]))

    def prepare_burst(self) -> None:
        if _BURST_SYMBOL not in self.exchange.instruments:
            hand_in(self.node, [AddInstrument(_BURST_SYMBOL, 0, 0, Number(1, 0), Number(1, 0))])
        if self.exchange.registry.limits.is_on and _ACCOUNT not in self.exchange.registry.limits.own:
            hand_in(self.node, [SetAccountLimits(_ACCOUNT, 10 * BURST)])
        for account in (f"idle-{number}" for number in range(IDLE_SESSIONS)):
            if self.exchange.sessions.find(account, None, SessionType.TRADING) is None:
                self.enter(account, [(SessionLogon(account, None, SessionType.TRADING, 0, "gone.1", 0), None)])

    def sweep_later(self) -> None:
        terms = (Side.BUY, OrderType.LIMIT, TimeInForce.IOC, Number(100, 0), Number(10 * BURST, 0))
        order = NewOrder(_BURST_SYMBOL, "sweeper", f"s{self._cluster.scheduler.time_ns}", *terms)
        self.node.later(1.5, lambda: hand_in(self.node, [order]))

    def _now(self) -> Now:
        return Now(self.node.clock(), self._cluster.scheduler.time_ns)

    def _poll(self) -> None:
        session, now = self._session, self._now()
        session.receive(bytes(self.inbound))
        self.inbound.clear()
        if self._logged is not None:
            self._logged.review(now)
        data = session.poll(now, has_room=len(self.outbound) < self._room_bytes)
        if self._logged is not None:
            self._logged.flush()
        self._check_meanings(data)
        is_slowed = self._unanswered <= self._cluster.settings.closed_orders_kept
        require(is_slowed, "a node takes the requests of a client that does not read")
        self.outbound += data
        if (logon := session.take_logon()) is not None:
            self._logged = self._logged or LoggedSession(session, logon, self, self._ticket, 30.0)
            self._logged.log_on(logon, now)
        # A real node drops FIX clients whenever it has no majority. Here only non-members do: members reconnect.
        is_cut_off = not self.node.member.is_ready and self.node not in self._cluster.members
        if self.is_closed or is_cut_off or self.node.member.storage_full:
            session.close("the connection was lost")
        if not (session.is_closed and (self._logged is None or self._logged.is_done)):
            self.node.later(POLL_S, self._poll)

    def _check_meanings(self, data: bytes) -> None:
        """Checks that no MsgSeqNum is used for two different messages, even if the client never reads them."""
        for message in _messages(data):
            first, meaning = message.whole(34), _report_in(message, self._cluster)
            self._unanswered -= meaning is not None
            for number in range(first, message.whole(36) if message.kind == "4" else first + 1):
                require(self._meanings.setdefault(number, meaning) == meaning, f"MsgSeqNum {number} has two meanings")


def _messages(data: bytes) -> list[Message]:
    reader = Reader()
    reader.feed(data)
    return list(iter(reader.read, None))


def _report_in(message: Message, cluster: SimulatedCluster) -> Outgoing | None:
    return _lasting_part(Outgoing(message.kind, message.body), cluster) if message.kind in _REPORTS else None


def _lasting_part(report: Outgoing, cluster: SimulatedCluster) -> Outgoing:
    """Returns the report with only the fields that must be identical in a resend.

    A resent OrderCancelReject copies order fields from earlier reports, which a CROWDED_FIX run may have dropped.
    """
    may_lose_order = report.kind == "9" and cluster.settings.closed_orders_kept == CROWDED_ORDERS_KEPT
    left_out = (*_HEADER, *(_OF_ORDER if may_lose_order else ()))
    fields = [field + SOH for field in report.body.split(SOH)[:-1] if field.partition("=")[0] not in left_out]
    return Outgoing(report.kind, "".join(fields))


class FixClient:
    """A FIX client that never resets its sequence numbers. On a gap, it drops the message and asks for a resend."""

    def __init__(self, cluster: SimulatedCluster, account: str, session_type: SessionType, *, is_crowded: bool) -> None:
        self._is_crowded = is_crowded
        self.reports: list[Outgoing] = []
        self._cluster, self._account, self._type = cluster, account, session_type
        self._random = random_of(cluster.seed, f"{account}/{session_type.label}")
        self._tickets = count(1)
        self._meanings: dict[int, object] = {}
        self._requests: dict[int, tuple[str, int]] = {}
        """Maps the MsgSeqNum of each request sent to (message text, SendingTime)."""
        self._answers: Counter[str] = Counter()
        self._next_outgoing = self._next_incoming = 1
        self._socket: _Socket | None = None
        self._answered_at: dict[str, int] = {}
        """Maps a mass cancel's ClOrdID to the position of its latest answer in `reports`, counted from 1."""
        self._heard_at = self._sent_at = self._reads_at = 0.0
        self._is_logged_on = self._has_asked = self._is_stopped = self._is_finished = False

    def start(self) -> None:
        self._cluster.scheduler.after(POLL_S, self._tick)

    def stop(self) -> None:
        """Sends no more requests, and keeps its connection."""
        self._is_stopped = True

    def _outbox(self) -> list[Outgoing]:
        """Returns all reports of the session: those that the cluster stores, after older ones that this client got."""
        state = max((node.state for node in self._cluster.members), key=lambda state: state.index)
        kept = find_session(state, self._account, None, self._type)
        if kept is None:
            return []
        reports = [_lasting_part(report, self._cluster) for report in messages_of(kept, instruments_of(state))]
        return [*self.reports[: kept.first_report - 1], *reports]

    def finish(self) -> None:
        """Waits for the remaining reports, checks them all, and disconnects. The cluster must be healthy."""
        for _ in range(20):
            if self._answers.total() >= len(self._requests) and len(self.reports) >= len(self._outbox()):
                break
            self._cluster.run_for(0.5)
        require(self.reports == self._outbox(), f"{self._account} has not got its outbox once and in order")
        wanted = Counter(text.rpartition("|11=")[2] for text, _ in self._requests.values())
        require(self._answers == wanted, f"not one answer each: {(self._answers - wanted) + (wanted - self._answers)}")
        self._is_finished = True
        self._hang_up()

    def _hang_up(self) -> None:
        if self._socket is not None:
            self._socket.is_closed = True
        self._socket, self._is_logged_on, self._has_asked = None, False, False

    def _tick(self) -> None:
        if self._is_finished:
            return
        draw, socket, now = self._random, self._socket, self._cluster.scheduler.now
        self._cluster.scheduler.after(draw.uniform(0.0, 0.1), self._tick)
        if socket is None:
            self._connect(draw.choice(list(self._cluster.nodes.values())))
        elif socket.is_gone or now - self._heard_at > PATIENCE_S or (not self._is_stopped and draw.random() < 0.02):
            self._hang_up()
        elif now < self._reads_at:
            self._heard_at = now
        else:
            for message in _messages(bytes(socket.outbound)):
                self._heard_at = now
                self._take(message)
            socket.outbound.clear()
            trades = self._type is SessionType.TRADING and not self._is_stopped
            if self._is_logged_on and trades and self._wants_burst(socket):
                self._burst(socket)
            elif self._is_logged_on and trades and draw.random() < 0.2:
                self._request(socket)
            elif self._is_logged_on and (now - self._sent_at > 1 or draw.random() < 0.02):
                self._send("35=0" if self._is_stopped else "35=1|112=t")

    def _connect(self, node: SimulatedNode) -> None:
        if node.is_running and node.member.is_ready and node.state.exchange.feature_level >= SESSIONS_LEVEL:
            room_bytes = SOCKET_BYTES if self._is_crowded else MAX_INTEGER
            self._socket = _Socket(self._cluster, node, next(self._tickets), self._meanings, room_bytes)
            self._heard_at = self._cluster.scheduler.now
            self._send(f"35=A|108=1|8013={self._random.choice('NNY')}")

    def _request(self, socket: _Socket) -> None:
        draw = self._random
        earlier, quantity = draw.choice([*self._requests][-4:] or [0]), draw.randint(5, 16)
        side, price = draw.choice(tuple(Side)), Number(draw.randint(9_990, 10_010), 2)
        new = f"35=D|55=ACME|54={side.value}|38={quantity}|40=2|44={price.mantissa / 100:.2f}|59=1"
        others = (f"35=G|41=r{earlier}|38={draw.choice((0, quantity))}", f"35=F|41=r{earlier}", "35=q|530=7")
        text = draw.choices((new, *others), (10, 5, 3, 1))[0]
        order = NewOrder("ACME", self._account, "r", side, OrderType.LIMIT, TimeInForce.GTC, price, Number(quantity, 0))
        if text is new:
            is_sensible = bool([*careful([order], socket.node, draw)])
        else:
            is_open = socket.exchange.registry.find(_ACCOUNT, f"r{earlier}") is not None
            was_replaced = earlier in self._requests and self._requests[earlier][0].startswith("35=G")
            is_sensible = "|41=" not in text or is_open or draw.random() < (0.5 if was_replaced else 0.1)
        if is_sensible:
            self._ask(text)

    def _wants_burst(self, socket: _Socket) -> bool:
        has_pools = self._is_crowded and socket.exchange.sessions.has_pools
        return has_pools and self._answers.total() == len(self._requests) and self._random.random() < 0.1

    def _burst(self, socket: _Socket) -> None:
        """Adds idle sessions, and enters many orders that one later order fills at once. The client may read late."""
        socket.prepare_burst()
        for _ in range(BURST):
            self._ask(f"35=D|55={_BURST_SYMBOL}|54=2|38=1|40=2|44=100|59=1")
        socket.sweep_later()
        earlier = [number for number, (text, _) in self._requests.items() if text.startswith("35=q")]
        if earlier:
            self._ask("35=q|97=Y|530=7", self._requests[earlier[-1]][0].rpartition("|11=")[2])
        self._reads_at = self._cluster.scheduler.now + self._random.choice((0.0, 1.0))

    def _ask(self, text: str, name: str | None = None) -> None:
        text += f"|11={name or f'r{self._next_outgoing}'}"
        self._requests[self._next_outgoing] = text, self._cluster.scheduler.time_ns
        self._send(text)

    def _send(self, text: str, again_as: int | None = None) -> None:
        assert self._socket is not None
        number, scheduler = again_as or self._next_outgoing, self._cluster.scheduler
        self._next_outgoing += again_as is None
        self._sent_at = scheduler.now
        target = "X" if self._type is SessionType.TRADING else "X-DC"
        text += f"|49={self._account}|56={target}|34={number}|52={time_text(scheduler.time_ns)}|"
        self._socket.inbound += framed(text.replace("|", SOH))

    def _take(self, message: Message) -> None:
        number, kind = message.whole(34), message.kind
        require(kind not in ("3", "5", "j"), f"{self._account} is refused: {message.body}")
        require(number >= self._next_incoming or message.flag(43), f"MsgSeqNum too low: {message.body}")
        self._is_logged_on |= kind == "A"
        if kind == "2":
            for missing in range(message.whole(7), self._next_outgoing):
                text, sent_ns = self._requests.get(missing, (f"35=4|123=Y|36={missing + 1}", 0))
                self._send(f"{text}|43=Y|122={time_text(sent_ns)}", missing)
        if number > self._next_incoming and not self._has_asked:
            self._has_asked = True
            self._send(f"35=2|7={self._next_incoming}|16=0")
        elif number == self._next_incoming:
            self._next_incoming = message.whole(36) if kind == "4" else number + 1
            if (report := _report_in(message, self._cluster)) is not None:
                self.reports.append(report)
                if kind == "r":
                    self._check_mass_cancel(message.text(11), is_executed=message.text(531) != "0")
                is_answer = kind != "8" or message.has(41) or message.text(150) in "08I"
                if is_answer and self._type is SessionType.TRADING:
                    self._answers[message.text(11)] += 1

    def _check_mass_cancel(self, name: str, *, is_executed: bool) -> None:
        """Checks that a resent mass cancel runs again only if the session has dropped the report of its first run."""
        earlier, self._answered_at[name] = self._answered_at.get(name), len(self.reports)
        if is_executed and earlier is not None:
            assert self._socket is not None
            kept = find_session(self._socket.state, self._account, None, self._type)
            require(kept is None or earlier < kept.first_report, f"the mass cancel {name} ran twice")


def fix_clients(cluster: SimulatedCluster, mix: Mix) -> list[FixClient]:
    types = SessionType if Feature.FIX in mix.features else ()
    return [FixClient(cluster, _ACCOUNT, one, is_crowded=Feature.CROWDED_FIX in mix.features) for one in types]


def finish(cluster: SimulatedCluster, clients: list[FixClient]) -> None:
    """Runs each FIX client's final checks, then waits until the replicated state shows no session as connected."""
    for client in clients:
        client.finish()

    def is_at_rest() -> bool:
        sessions = [one for node in cluster.members for one in node.state.exchange.sessions.by_id.values()]
        is_busy = any(one.connected_at for one in sessions) or any(node.has_work_left for node in cluster.members)
        return not is_busy and cluster.is_healthy

    if clients:
        cluster.run_for(2 * POLL_S)
        cluster.wait(is_at_rest)
