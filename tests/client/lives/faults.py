"""The faults of a life. Each is aimed at a running call and its node, since faults at random moments find little."""

from typing import NamedTuple

from tests.client.lives.programs import FENCED, Program
from tests.client.lives.proxy import CHECK_S, FALL, Layout
from tests.client.lives.venue import URLS
from tests.client.lives.wires import both_ways

FAILOVERS = ("kill", "freeze", "cut from all", "cut from peers", "cut from clients", "reset", "forget")
GENTLE = (*FAILOVERS, "rate limit", "block")
"""With one of these at a time, each call but `submit_once` must succeed, unless its program was blocked."""
HARSH = (*GENTLE, "all forget", "cut instance", "no majority", "slow node", "slow program")
AT_PROXY = ("kill proxy", "cut proxy", "error pages")
MOMENTS = ("begins", "taken", "executed")


class Fault(NamedTuple):
    """The `program` makes a call of this `way`, and the fault hits its node at a `moment` of the call.

    reset         the node's connections to clients break, and the answers in them are lost
    forget        the same, and both other nodes answer a copy with `not_held`
    all forget    the same, and no node has the reports
    cut instance  the instance reaches its programs, but no node
    block         the program computes, and its loop stands still
    kill proxy    the proxy's connections break, and it refuses new ones
    cut proxy     the proxy is silent
    error pages   the proxy's connections break, and it answers each request with its own 404

    The fault of a "read" hits the node of the program's live book. With `cancels`, the program cancels the call and
    makes another one.
    """

    kind: str
    program: str
    way: str
    moment: str = "taken"
    duration_s: float = 4.0
    cancels: bool = False


def draw_fault(life) -> Fault:
    """More than half of the faults hit the participant, who uses the instance in every way."""
    draw = life.draw
    program = life.programs["participant"] if draw.random() < 0.4 else draw.choice([*life.programs.values()])
    kind = draw.choice(AT_PROXY if life.proxy and draw.random() < 0.25 else GENTLE if life.is_gentle else HARSH)
    durations_s = (0.3, 1.0, 2.0) if life.is_gentle and kind == "rate limit" else (1.0, 4.0, 12.0, 12.0)
    way, moment = draw.choice(program.ways), draw.choice(MOMENTS)
    return Fault(kind, program.name, way, moment, draw.choice(durations_s), cancels=draw.random() < 0.4)


def strike(life, fault: Fault) -> None:
    """Begins the fault, and plans its end."""
    venue, wires, program, kind = life.venue, life.venue.wires, life.programs[fault.program], fault.kind
    node = _aim(life, program, fault)
    name = program.name if kind in ("slow program", "block") else "proxy" if kind in AT_PROXY else node.machine
    venue.note(f"FAULT at {name}: {fault}")
    life.counts[f"fault: {kind}"] += 1
    life.calm_at = max(life.calm_at, venue.scheduler.now + fault.duration_s + 0.01)
    if outage_s := _outage_s(life.layout, fault):
        life.outage_until = venue.scheduler.now + outage_s
    if fault.cancels:
        program.soon(program.calling.cancel, life.draw.uniform(0.01, 0.5))
        program.want(life.draw.choice(FENCED) if fault.way in FENCED else fault.way)
    undo = []
    if kind == "kill" and node.is_running:
        node.kill()
        undo.append(node.start)
    elif kind == "freeze" and node.is_running:
        node.pause()
        undo.append(node.resume)
    elif kind == "rate limit" and node.is_running:
        node.use_up_rate(program.key, fault.duration_s)
    elif kind in ("reset", "forget", "all forget"):
        _lose_answers(venue, node, kind)
        if kind == "forget" and (call := life.programs["participant"].calls[-1]).way == "pipeline":
            call.must_succeed = False  # Through an instance, a pipeline asks only one node for a lost report.
    elif kind == "cut instance":
        wires.held.update(both_ways(["instance"], [*venue.nodes, "proxy"]))
        undo.append(wires.held.clear)
    elif kind == "no majority":
        for machine in venue.nodes:
            venue.network.cut_off(machine)
        undo.append(venue.network.heal_all)
    elif kind == "block":
        program.loop.block(fault.duration_s)
        program.calls[-1].must_succeed = False
        program.blocked_until = venue.scheduler.now + fault.duration_s
    elif kind in ("kill proxy", "error pages"):
        life.proxy.fail(with_error_pages=kind == "error pages")
        undo.append(life.proxy.recover)
    elif kind.startswith("slow"):
        wires.slow[name] = life.draw.choice((0.05, 0.3, 1.0))
        undo.append(lambda: wires.slow.pop(name, None))
    if kind in ("cut from all", "cut from peers"):
        venue.network.cut_off(name)
        undo.append(venue.network.heal_all)
    if kind in ("cut from all", "cut from clients", "cut proxy"):
        wires.cut.add(name)
        undo.append(lambda: wires.cut.discard(name))
    for action in undo:
        venue.scheduler.after(fault.duration_s, action)


def _outage_s(layout: Layout, fault: Fault) -> float:
    """The time for which the proxy itself fails calls. It needs its checks to leave a node that hangs or is cut off."""
    if fault.kind == "error pages" or (layout.hides_nodes and fault.kind in AT_PROXY):
        return fault.duration_s
    if layout.hides_nodes and fault.kind.startswith(("freeze", "cut from")):
        return min(fault.duration_s, 2 * CHECK_S * FALL)
    return 0.0


def _aim(life, program: Program, fault: Fault):
    """Runs until the moment of the fault, and returns the node to hit."""
    venue, truth, count = life.venue, life.venue.checks, len(program.calls)

    def wait(condition, timeout_s: float) -> None:
        venue.scheduler.run_until(condition, venue.scheduler.now + timeout_s)

    # A `submit` takes a WebSocket only if another one came shortly before.
    ways = ["submit", "submit"] if fault.way == "submit" else [fault.way]
    program.want(*ways)
    wait(lambda: len(program.calls) >= count + len(ways), 10)
    names = program.calls[-1].names
    if names and fault.moment != "begins":
        wait(lambda: names[0] in (truth.takers if fault.moment == "taken" else truth.orders), 1)
        if names[0] in truth.takers:
            return truth.takers[names[0]]
    if fault.kind != "rate limit":  # It must come before the commands.
        venue.run_for(life.draw.uniform(0.0, 0.004))
    if program.is_direct:
        url = program.book.url if fault.way == "read" else program.client.url
    else:
        url = life.auditor.tape_reader.url if fault.way == "read" else life.upstream.url
    if life.proxy and url not in URLS:
        return venue.nodes[life.proxy.node]
    return [*venue.nodes.values()][URLS.index(url) if url in URLS else 0]


def _lose_answers(venue, node, kind: str) -> None:
    was_cut = node.machine in venue.wires.cut
    venue.wires.cut.add(node.machine)
    venue.run_for(0.1)  # All nodes execute what this one has taken.
    for other in venue.running:
        if kind == "all forget" or (kind == "forget" and other is not node):
            other.forget_reports()
    venue.wires.reset(node.machine)
    if not was_cut:
        venue.wires.cut.discard(node.machine)
