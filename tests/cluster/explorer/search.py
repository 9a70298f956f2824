"""Draws lives, and looks for failures.

Each life stresses a few kinds of action, and one node. As a fuzzer does, the search keeps the beginning of each life
that has reached a new combination of states, and later goes on from there. Nothing here knows of a particular fault.
"""

from collections import Counter
from random import Random

from tests.cluster.explorer.lives import Life, play
from tests.cluster.explorer.world import ALL, Shape

THEMES = (
    ("wipe", "submit", "beat", "pace", "hold", "release"),
    ("wipe", "depose", "connect"),
    ("wipe", "submit", "beat", "depose", "hold", "release"),
    ("elect", "hold", "release", "restart", "pace", "flip"),
    ("add", "remove", "report", "transfer", "hold node", "restart"),
    ("snapshot", "submit", "hold node", "time out", "depose", "restart", "release all"),
    ("snapshot", "hold install", "depose", "time out", "restart", "release all", "beat"),
    ("snapshot", "submit", "depose", "transfer", "hold", "release"),
    ("snapshot", "transfer", "release", "submit"),
    ("copy", "put back", "cut", "report", "hold node"),
    ("back up", "restore", "recover", "wipe", "depose", "round", "submit", "crash"),
    ("wipe", "configure", "restart", "round"),
    ("wipe", "restart", "beat"),
    ("wipe", "restore", "report"),
    (),
)
RUSHES = ((0, 1, 2, 4, 8, ALL), (2, 5, 10, 20), (3, ALL, ALL), (1, 2, 3, 4, 6), (2, 4, 6, 8))
"""How much happens between two actions."""
SHAPES_KEPT = 3
"""The number of beginnings that a situation keeps. They have different shapes, since one shape may lead nowhere."""


def draw_beginning(random):
    """Returns the first actions of a life, and the node that it stresses."""
    choice = random.choice
    founders = choice((1, 2, 3, 3, 3, 3, 3, 5))
    spare = choice({1: (2, 3), 2: (1, 3), 3: (0, 1, 1, 2, 2), 5: (0, 0, 1)}[founders])
    again = random.randrange(founders)
    level, readded, joined = choice(((0, 0, 0),) * 3 + ((1, 0, 0), (2, 0, 0), (2, again, 0)) + ((2, 0, spare),) * 5)
    shape = Shape(
        founders=founders,
        machines=founders + spare,
        level=level,
        readded=readded,
        joined=joined,
        ticks=choice((0, 12)),
        snapshot_entries=choice((10**9, 10**9, 2, 5)),
        append_bytes=choice((1, 1, 120, 1 << 20)),
        window_bytes=choice((1, 120, 400, 1 << 20)),
        in_flight=choice((2, 8)),
        apply_slice_ms=choice((0, 5, 5)),
        notice_wait_ms=choice((0, 2)),
        retained=choice((0, 0, 2)),
        segment_bytes=choice((600, 1 << 26, 1 << 26)),
    )
    names = [f"n{number + 1}" for number in range(shape.machines)]
    actions = [("round",)] * choice((0, 1, 1, 1, 1, 1)) or [("connect",)]
    actions += [
        ("back_up", choice(names[:founders])),
        ("copy", "all"),
        ("submit", "leader", choice((1, 4, 4))),
        ("flow",),
    ]
    is_absent = random.random() < 0.5
    if is_absent:
        actions.append(("hold", choice(("leader", "all", "all")), victim := choice(names[:founders])))
    if level != 1 and not joined and random.random() < 0.5 + 0.3 * is_absent:
        actions += [*(("add", name, "voter") for name in names[founders:]), *[("round",)] * 4]
    if not is_absent:
        return Life(shape, actions), choice(names)
    return Life(shape, actions + draw_absence(random, names) + draw_twist(random, len(names), victim)), victim


def draw_absence(random, names):
    """The cluster works on while one node hears nothing. It orders, compacts its logs, and changes its leader."""
    deaf = [("hold", "all", "leader")] * random.randrange(2)
    work = (
        [("snapshot", "all"), *[("report", "all"), ("flow",)] * 2],
        [("transfer", random.choice((random.choice(names), names[-1]))), *deaf, ("flow",)],
    )
    actions = []
    for step in ([], *random.sample(work, random.choice((0, 1, 2, 2, 2)))):
        actions += step + [("submit", "leader", random.choice((1, 3))), ("flow",)] * (random.random() < 0.7)
    return actions


def draw_actions(random, machines, count, stress, victim):
    choice, names = random.choice, [f"n{number + 1}" for number in range(machines)]
    bias, rush = choice((0.3, 0.6, 0.9)), choice(RUSHES)

    def node():
        return victim if random.random() < bias else choice(names)

    def busy():
        return choice(("leader", node()))

    def link():
        return choice(((busy(), node()), (node(), busy())))

    def seed():
        return random.randrange(99)

    def mask():
        return random.randrange(1, 1 << machines)

    def change(*words):
        return [words, *[("round",)] * random.randrange(4)]

    def hold_node(one):
        both = [("hold", one, "all"), ("hold", "all", one)]
        return choice((both, both[:1], both[1:], [*both, ("time_out",)]))

    def connect():
        return choice((("connect",), ("meet", node(), choice(names))))

    def wipe():
        """One disk is lost, or two at once."""
        lost = dict.fromkeys([node(), choice(names)][: choice((1, 1, 2))])
        wipes = [("wipe", one, choice(("rebuilt", "empty")), choice((0, 0, mask()))) for one in lost]
        first = ("meet", wipes[0][1], wipes[1][1] if wipes[1:] else choice(names))
        return [*wipes, choice((first, ("connect",))), choice((("beat",), ("beat",), ("report", "all")))]

    def depose():
        """Another node takes over, and the leader may not hear of it."""
        successor, deaf = choice((choice(names), names[-1])), ("hold", "all", "leader")
        if random.random() < 0.5:
            return [("transfer", successor), deaf, ("flow", ALL, seed())]
        return [
            deaf,
            ("hold", "leader", "all"),
            ("submit", "leader", choice((0, 3, 6))),
            ("elect", successor),
            ("flow",),
        ]

    usual = {
        "submit": (5, lambda: [("submit", choice(("leader", "leader", choice(names))), choice((1, 1, 3, 6)))]),
        "beat": (4, lambda: [("beat",)]),
        "report": (2, lambda: [("report", choice((busy(), "all")))]),
        "connect": (3, lambda: [connect(), ("beat",)][: choice((1, 2, 2))]),
        "release all": (1, lambda: [("release_all",), ("start", "all"), ("connect",)]),
        "elect": (2, lambda: [("elect", choice(names))]),
    }
    optional = {
        "round": (2, lambda: [("round",)]),
        "hold": (3, lambda: [("hold", *link())]),
        "hold node": (2, lambda: hold_node(busy())),
        "release": (3, lambda: [("release", *choice((link(), link(), ("all", node())))), ("connect",)]),
        "pace": (2, lambda: [("pace", seed())]),
        "hold disk": (1, lambda: [("hold_disk", busy())]),
        "time out": (1, lambda: [("time_out",)]),
        "hang up": (1, lambda: [("hang_up", node(), busy())]),
        "wait": (1, lambda: [("wait", busy(), choice((300, 600, 1600)))]),
        "transfer": (2, lambda: [("transfer", choice(names))]),
        "depose": (1, depose),
        "crash": (1, lambda: [("crash", busy(), seed())]),
        "restart": (2, lambda: [("restart", choice((busy(), node(), "all")), seed()), ("connect",)]),
        "flip": (1, lambda: [("flip", busy(), seed()), ("connect",)]),
        "wipe": (1.5, wipe),
        "configure": (1, lambda: [("configure", one := node(), mask()), ("restart", one, seed()), ("connect",)]),
        "copy": (1, lambda: [("copy", node())]),
        "put back": (2, lambda: [("put_back", node())]),
        "cut": (1, lambda: [("cut", node(), choice((1, 50, 200, 500)))]),
        "back up": (1, lambda: [("back_up", node())]),
        "restore": (0.5, lambda: [("restore", mask()), ("connect",)]),
        "recover": (0.5, lambda: [("recover", choice(names), mask()), ("connect",)]),
        "snapshot": (1.5, lambda: [("snapshot", choice((busy(), "all"))), *[("report", "all"), ("flow",)] * 2]),
        "hold install": (1, lambda: [("hold_install", node())]),
        "space": (1, lambda: [("space", busy(), choice(("full", "free")))]),
        "add": (2, lambda: change("add", choice(names), choice(("voter", "voter", "observer")))),
        "promote": (0.5, lambda: change("promote", choice(names))),
        "remove": (1, lambda: change("remove", choice(("leader", choice(names), choice(names))))),
        "raise level": (0.2, lambda: change("raise_level")),
    }  # fmt: skip
    share = choice((0.0, 0.1, 0.3))
    menu = usual | {name: kind for name, kind in optional.items() if name in stress or random.random() < share}
    weights = [weight * choice((1, 3) if name in stress else (0.1, 0.3, 1, 1)) for name, (weight, _) in menu.items()]
    actions = []
    for _, make in random.choices(list(menu.values()), weights, k=count):
        actions += [*make(), ("flow", choice(rush), seed())]
    if random.random() < 0.3:
        actions.append(("heal", choice(("all", "majority")), choice((0, 0, 0, 0, 0, 0, 500, 2000)), seed()))
    return actions


def draw_twist(random, machines, victim):
    """The first actions after a situation: a crash, a lost disk, a restore, or links that come and go."""
    choice = random.choice
    restore = [("restore", (1 << machines) - 1 - (1 << int(victim[1:]) - 1)), ("connect",), ("flow",)]
    crash = [("restart", choice((victim, victim, "all")))]
    lost = [("wipe", victim, choice(("rebuilt", "empty")), 0)]
    flicker = draw_flicker(random, machines, victim)
    return choice(([], crash, restore, lost + flicker, lost + flicker, flicker, flicker))


def draw_flicker(random, machines, victim):
    """Several times, each link of one node becomes whole, one-way or silent. In the end, all are whole."""
    peers, actions = [name for number in range(machines) if (name := f"n{number + 1}") != victim], []
    for _ in range(random.choice((2, 3, 4))):
        for peer in peers:
            meet, mute, deaf = ("meet", victim, peer), ("hold", victim, peer), ("hold", peer, victim)
            actions += random.choice(([meet], [meet, mute], [mute, deaf]))
        actions += [("beat",), ("flow", random.choice((ALL, random.randrange(1, 40))), random.randrange(99))]
    return [*actions, *[("meet", victim, peer) for peer in peers], ("beat",), ("flow",)]


def situations(node):
    """Coarse views of one node: of its disk, of its snapshots, and of the leaders that it hears."""
    raft, log, world = node.raft, node.journal, node.world
    lags = log.commit_index < world.leader.journal.commit_index
    yield (
        "disk",
        raft.is_trusted,
        world.rules._helped_up_to.get(node.node_id, 0) > log.last_index,
        any(node.node_id in peer.reported for peer in world.running),
        raft.is_old_copy,
        bool(log.last_index),
        bool(node.member.heard) and not log.last_index,
    )
    conflicts = world.leader.journal.term_at(log.last_index) not in (None, log.last_term)
    if installation := raft.installation:
        term = log.term_at(installation.info.index)
        yield "snapshot", raft.is_trusted, node.prepared is installation, term is None, term == installation.info.term
    elif log.last_term < world.leader_term:
        yield "old term", conflicts, raft.leads, log.commit_index < world.leader.journal.base_index <= log.last_index
    leaders = []
    for leader in world.running:
        known = raft._as_follower._leaders.get(leader.node_id)
        has_news = (
            bool(world.wires.get((leader.node_id, node.node_id))) and leader.journal.commit_index > log.commit_index
        )
        if leader is not node and (leader.raft.leads or (has_news and leader.node_id == raft.leader)):
            # Of the newest leader, a snapshot matters. Of an older one, it is how far its waiting messages reach.
            wire = world.wires.get((leader.node_id, node.node_id), ())
            reach = max((getattr(one, "commit_index", 0) for one in wire if hasattr(one, "term")), default=0)
            base_index = world.leader.journal.base_index
            is_behind = log.commit_index < base_index and (leader is world.leader or reach > base_index)
            is_heard = known is not None and known.term == leader.raft.term
            if leader.raft.term >= raft.term:
                leaders.append((leader is world.leader, leader.node_id in raft.voters, is_heard, is_behind))
    if lags:
        has_old_list = raft.voters != world.leader.raft.voters
        yield "leaders", raft.is_trusted, bool(log.commit_index), has_old_list, tuple(sorted(leaders))


class Search:
    """The seed alone decides which lives come, and in which order."""

    def __init__(self, seed):
        self.random, self.counts = Random(seed), Counter()
        self._beginnings = {}
        """For each situation, a short life that leads there, the node that is in it, and that life's theme."""
        self._visits = Counter()
        self._theme = ()

    def next_life(self):
        """Draws a new life, or goes on from a situation. The rarer and the nearer that is, the likelier."""
        random, theme = self.random, self.random.choice(THEMES)
        if not self._beginnings or random.random() < 0.3:
            (life, victim), count = draw_beginning(random), random.choice((10, 20, 40))
        else:
            costs = [visits**1.5 * (5 + len(self._beginnings[one][0].actions)) for one, visits in self._visits.items()]
            (chosen,) = random.choices(list(self._visits), [1 / cost for cost in costs])
            life, victim, its_theme = self._beginnings[chosen]
            theme, count = random.choice((theme, its_theme)), random.choice((4, 8, 16))
            life = life._replace(actions=life.actions + draw_twist(random, life.shape.machines, victim))
        self._theme = theme
        return life._replace(actions=life.actions + draw_actions(random, life.shape.machines, count, theme, victim))

    def play(self, life):
        seen = set()

        def look(world, count):
            for node in world.running if life.actions[count - 1][0] not in ("heal", "connect") else ():
                for now in [(*one, hash(life.shape) % SHAPES_KEPT) for one in situations(node)]:
                    if now not in seen:
                        seen.add(now)
                        self._visits[now] += 1
                        kept = self._beginnings.get(now)
                        if kept is None or count < len(kept[0].actions) * self.random.choice((1, 1, 1.3)):
                            self._beginnings[now] = (
                                life._replace(actions=life.actions[:count]),
                                node.node_id,
                                self._theme,
                            )

        outcome = play(life, after_action=look)
        world = outcome.world
        starts = sum(max(0, node.starts - 1) for node in world.nodes.values())
        self.counts.update(lives=1, leaders=len(world.rules._leaders), restarts=starts, messages=world.messages)
        return outcome
