"""The faults of a storm. They last long, they overlap, and most are neither a crash nor a hang."""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from tests.client.lives.venue import INSTANCE_KEY
from tests.client.lives.wires import both_ways

OF_NODES = ("kill", "power", "hang", "stop", "cutoff", "lag", "disk", "full")
"""With one of these, a node cannot be part of a timely majority."""
PAGES = ("502", "503", "429", "429+")
OF_LINKS = ("deaf", "mute", "silent", "slow", "slower", "narrow", "resets", "drops", *PAGES, "rate")
BRIEF = ("forget", "transfer")
KINDS = (*OF_NODES, *OF_LINKS, *BRIEF, "offline")
DELAYS_S = {"lag": (0.3, 0.6, 1.2), "slow": (0.2, 0.4), "slower": (0.8, 1.3, 2.0)}


class Trouble(NamedTuple):
    """A fault that begins `start_s` into its episode. `target` is a process, "current", "feed" or "any".

    kill, power, hang, stop   SIGKILL, a power loss, SIGSTOP, SIGTERM
    cutoff, lag               the node's links to its peers are cut, or slow
    disk, full                its disk stalls, or is full
    deaf, mute, silent        packets from clients, to clients, or both, do not arrive
    slow, slower, narrow      the paths of its clients have a delay, or too little bandwidth
    resets, drops             all its connections break twice a second, or each WebSocket after a moment
    502, 503, 429, 429+       something in front of it sends this error page; the last with Retry-After: 5
    rate                      the key has used up its rate there
    forget                    a firewall forgets its open connections
    transfer                  the leader hands over
    offline                   no client reaches anything

    "current" is where a program's commands go, "feed" where its book is, and "any" is one of its nodes.
    """

    kind: str
    start_s: float = 0.0
    duration_s: float = 14.0
    target: str = "current"
    delay_s: float | None = None

    def __str__(self) -> str:
        return ":".join(f"{one:g}" if isinstance(one, float) else str(one) for one in self if one is not None)

    @property
    def end_s(self) -> float:
        return self.start_s + (0.0 if self.kind in BRIEF else self.duration_s)


def plan_of(text: str) -> list[Trouble]:
    """Reads troubles as they are printed, such as "hang slower:3:14:n2:1.3"."""
    types = (str, float, float, str, float)
    return [Trouble(*(kind(part) for kind, part in zip(types, one.split(":"), strict=False))) for one in text.split()]


def draw_plan(draw) -> list[Trouble]:
    plan = [Trouble(draw.choice(KINDS), 0.0, draw.choice((2.0, 5.0, 14.0, 14.0)), "any")]
    while len(plan) < 3 and draw.random() < (0.6, 0.2)[len(plan) - 1]:
        start_s = plan[-1].start_s + draw.choice((0.3, 1.5, 3, 6))
        plan.append(Trouble(draw.choice(KINDS), start_s, draw.choice((5.0, 14.0, 14.0)), "any"))
    return plan


def aimed(storm, trouble: Trouble) -> Trouble:
    """Chooses the process and the delay, unless the trouble names them."""
    draw, kind, name = storm.draw, trouble.kind, trouble.target
    if kind == "offline":
        name = "all"
    elif name in ("current", "feed", "any"):
        places = draw.choice([*storm.programs.values()]).places()
        name = draw.choice(places) if name == "any" else places[name == "feed"]
        if name == "proxy" and (kind in (*OF_NODES, "rate") or draw.random() < 0.5):
            name = storm.proxy.node
        if name in (hit := {one.target for one in storm.active}) and kind not in BRIEF:
            name = draw.choice([one for one in storm.venue.nodes if one not in hit])
    delay_s = trouble.delay_s or (draw.choice(DELAYS_S[kind]) if kind in DELAYS_S else None)
    return trouble._replace(target=name, delay_s=delay_s)


def begin(storm, trouble: Trouble) -> list[Callable[[], object]]:
    """Begins a trouble that is aimed, and returns the steps that end it."""
    venue, wires, kind, name = storm.venue, storm.venue.wires, trouble.kind, trouble.target
    clients = [*storm.programs, "instance"]
    links = both_ways([name], [*clients, "proxy"])
    inward, outward = [one for one in links if one[1] == name], [one for one in links if one[0] == name]
    offline = both_ways([one for one in clients if one != "via"], [*venue.nodes, "proxy"])
    held = {"deaf": inward, "mute": outward, "silent": links, "power": links, "offline": offline}.get(kind, [])
    wires.held.update(held)
    undo = [partial(wires.held.subtract, held)]
    if kind in OF_NODES:
        undo.append(_begin_at_node(storm, trouble))
    elif kind in ("slow", "slower"):
        undo.append(_delay(wires.delays, links, trouble.delay_s))
    elif kind == "narrow":
        wires.narrow.update(outward)
        undo.append(partial(wires.widen, outward))
    elif kind == "resets":
        for step in range(int(2 * trouble.duration_s)):
            venue.scheduler.after(step / 2, partial(wires.reset, name))
    elif kind == "drops":
        wires.dropping.add(name)
        undo.append(partial(wires.dropping.discard, name))
    elif kind in PAGES:
        head = f"HTTP/1.1 {kind[:3]} Error\r\n" + "Retry-After: 5\r\n" * kind.endswith("+")
        wires.pages[name] = f"{head}Content-Length: 4\r\nConnection: close\r\n\r\npage".encode()
        undo.append(partial(wires.pages.pop, name, None))
    elif kind == "rate":
        venue.nodes[name].use_up_rate(INSTANCE_KEY, trouble.duration_s)
    elif kind == "forget":
        wires.forget(name)
    elif kind == "transfer":
        for leader in venue.leaders:
            leader.run(leader.transfer_leadership)
    if kind in ("502", "drops"):
        wires.reset(name)
    return undo


def _begin_at_node(storm, trouble: Trouble) -> Callable[[], object]:
    network, name = storm.venue.network, trouble.target
    node, peer_links = storm.venue.nodes[name], both_ways([name], storm.venue.nodes)

    def start_again() -> None:
        if node.is_running:
            node.kill()
        node.start()

    def heal_links() -> None:
        still_cut = {one.target for one in storm.active if one.kind == "cutoff"}
        for link in peer_links:
            if still_cut.isdisjoint(link):
                network.heal(*link)

    def limit_disk(capacity_bytes: int | None) -> None:
        node.disk.capacity_bytes = capacity_bytes

    if trouble.kind == "lag":
        return _delay(network.link_delay_s, peer_links, (trouble.delay_s, trouble.delay_s))
    do, undo = {
        "kill": (node.kill, node.start),
        "power": (node.lose_power, node.start),
        "hang": (node.pause, node.resume),
        "stop": (partial(node.run, node.stop_gradually), start_again),
        "cutoff": (partial(network.cut_off, name), heal_links),
        "disk": (node.stall_disk, node.resume_disk),
        "full": (partial(limit_disk, node.disk.used_bytes()), partial(limit_disk, None)),
    }[trouble.kind]
    do()
    return undo


def _delay(delays: dict, links: list, delay) -> Callable[[], object]:
    delays.update(dict.fromkeys(links, delay))
    return lambda: [delays.pop(link, None) for link in links]
