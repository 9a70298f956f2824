"""The tables of figures, from stored results; and how a second run compares with them.

A page says where a table stands. What is between these two lines is replaced:

    <!-- make figures: rate -->
    <!-- make figures: end -->
"""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from raftbook.extras.bench import instances, participants
from raftbook.extras.bench.kit.measurement import three_digits

type Results = dict[str, Any]
type FigureKey = tuple[str, str]
"""A part of a run, and one of its measurements."""

RESULTS: Final = "docs/operating/figures.json"
PAGES: Final = ("docs/operating/capacity.md", "README.md", "docs/operating/distance.md")
BLOCK: Final = re.compile(r"^(<!-- make figures: (?!end)(.+) -->)$(?s:.*?)^(<!-- make figures: end -->)$", re.MULTILINE)

_FORMATS: Final = {"JSON": "", "binary": ", binary"}
_RATE: Final = {name: ("rate", f"512 outstanding at the leader{end}, to etcd") for name, end in _FORMATS.items()}
_LATENCY: Final = {name: ("latency", f"one at a time at the leader{end}, to etcd") for name, end in _FORMATS.items()}
_LASTING: Final = ("lasting", "a lasting run at the leader")
_KILLED: Final = ("failures", "failover under load")
_SILENT: Final = ("failures", "failover, leader hangs")
_COPY: Final = ("copy", "a follower copies trades")
_CLIENTS, _LIVE_BOOKS, _BOOK_DELAY = (("participants", name) for name in participants.STEPS)
_INSTANCE_RATE: Final = ("participants", participants.THROUGH_INSTANCES)
_INSTANCE_DELAY: Final = ("participants", participants.BETWEEN_INSTANCES)
_CALLS: Final = ("participants", participants.PLAIN_CALLS)
_UNITS: Final = {
    "_per_s$|_to_|elections|connections": "",
    "_us_": " µs",
    "_ms$": " ms",
    "_s$": " s",
    "_mib$": " MiB",
    "bytes": " bytes",
}
"""The name of a figure has its unit. The first pattern that it matches counts."""


class Figures:
    """Writes the figures of one run, and remembers which were `shown`."""

    def __init__(self, results: Results) -> None:
        self.results = results
        self.shown: dict[tuple[FigureKey, str], None] = {}

    def values(self, place: FigureKey, name: str) -> list[float]:
        """The figure, and then its lowest and its highest if it has a range."""
        part, measurement = place
        found: list[float] = self.results["parts"][part][measurement][name]
        return found

    def plain(self, place: FigureKey, name: str) -> str:
        self.shown[place, name] = None
        return f"{three_digits(self.values(place, name)[0]):,.9g}{_unit(name)}"

    def ranged(self, place: FigureKey, name: str) -> str:
        _, low, high = (f"{three_digits(value):,.9g}" for value in self.values(place, name))
        return f"{self.plain(place, name)} ({low} to {high})"

    def ratio(self, place: FigureKey, name: str) -> str:
        self.shown[place, name] = None
        return "{:.2f} ({:.2f} to {:.2f})".format(*self.values(place, name))

    def size(self, place: FigureKey, name: str) -> str:
        """A number that says what was measured."""
        return f"{self.values(place, name)[0]:,.9g}"


def _unit(name: str) -> str:
    return next(unit for pattern, unit in _UNITS.items() if re.search(pattern, name))


def _table(titles: Sequence[str], *rows: Sequence[str]) -> str:
    lines = ["|" + "".join(f" {cell} |" if cell else " |" for cell in row) for row in (titles, *rows)]
    return "\n".join([lines[0], f"|---|{'---:|' * (len(titles) - 1)}", *lines[1:]])


def _machine(of: Figures) -> str:
    results, machine = of.results, of.results["machine"]
    warning = "**This is a trial. Its figures mean nothing.** " if results["is_trial"] else ""
    return (
        f"{warning}Commit `{results['commit']}`, {machine['engine']}, on {machine['python']}, {results['date']}. "
        f"One machine with **{machine['cores']} cores** ({machine['processor']}) ran the three nodes *and* the load."
    )


def _conditions(of: Figures) -> str:
    machine = of.results["machine"]
    return (
        f"{_machine(of)}\nOne `fdatasync` took {machine['fdatasync_p50_ms']:.2g} ms. "
        f"The other systems were etcd {machine['etcd']} and PostgreSQL {machine['postgresql']}."
    )


def _beside_etcd(of: Figures) -> str:
    kinds = (
        ("orders a second, 512 outstanding", _RATE, "orders_per_s", "rate_to_etcd"),
        ("latency of one order at a time, p50", _LATENCY, "p50_ms", "p50_to_etcd"),
    )
    rows = [
        (f"{title}: {name}", of.ranged(place, figure), of.ranged(place, f"etcd_{figure}"), of.ratio(place, ratio))
        for title, places, figure, ratio in kinds
        for name, place in places.items()
    ]
    return _table(("", "raftbook", "etcd", "ratio"), *rows)


def _costs(of: Figures) -> str:
    rows = (
        ("latency of one order at a time, p99", _LATENCY, "p99_ms"),
        ("the leader's processor time for an order, one at a time", _LATENCY, "leader_cpu_us_per_order"),
        ("the same with 512 outstanding", _RATE, "leader_cpu_us_per_order"),
        ("the same at a follower", _RATE, "follower_cpu_us_per_order"),
    )
    return _table(
        ("", *_FORMATS),
        *((title, *(of.ranged(place, figure) for place in places.values())) for title, places, figure in rows),
    )


def _fix(of: Figures) -> str:
    place, cost = ("fix", "FIX"), "leader_cpu_us_per_order"
    cells = of.ranged(place, cost), of.ranged(place, f"v1_{cost}"), of.ratio(place, "leader_cpu_to_v1")
    return _table(("", "FIX", "JSON", "ratio"), ("the leader's processor time for an order, 512 outstanding", *cells))


def _lasting(of: Figures) -> str:
    return _table(
        (f"{of.size(_LASTING, 'load_s')} s of load in JSON, in rounds of {of.size(_LASTING, 'turn_s')} s", ""),
        ("orders a second", of.ranged(_LASTING, "orders_per_s")),
        ("latency with 512 outstanding, p50", of.ranged(_LASTING, "p50_ms")),
        ("the same, p99.9", of.ranged(_LASTING, "p99_9_ms")),
        ("snapshots of the three nodes together", of.size(_LASTING, "snapshots")),
    )


def _failures(of: Figures) -> str:
    behind = ("failures", "catching up by snapshot")
    return _table(
        ("", ""),
        ("the leader is killed under load: until the next answer", of.ranged(_KILLED, "p50_ms")),
        ("the leader hangs: until the next answer", of.ranged(_SILENT, "p50_ms")),
        (
            f"a node starts, and catches up by a snapshot of {of.size(behind, 'commands_behind')} resting orders",
            of.plain(behind, "caught_up_s"),
        ),
        (
            "three new nodes start, without the default `founding_wait_s` of 2 s: until an order is accepted",
            of.plain(_LASTING, "start_s"),
        ),
        ("the same after the lasting run and a kill", of.ranged(_LASTING, "restart_after_kill_s")),
        ("the same after the lasting run, a rest and a clean stop", of.ranged(_LASTING, "restart_s")),
        ("that stop, with its snapshot", of.plain(_LASTING, "first_stop_s")),
    )


def _space(of: Figures) -> str:
    [trades] = [name for name in of.results["parts"]["history"] if name.startswith("history of")]
    orders = f"{three_digits(of.values(_LASTING, 'orders')[0]):,}"
    return _table(
        ("", ""),
        ("memory of a resting order", of.plain(("engine", "memory of a resting order"), "order_bytes")),
        ("log for an order, under load", of.plain(_RATE["JSON"], "log_bytes_per_order")),
        ("history for a trade and the orders that it ends", of.plain(("history", trades), "bytes_per_trade")),
        ("history for a transfer", of.plain(("payments", "a transfer"), "history_bytes")),
        ("index of references for a transfer", of.plain(("payments", "a transfer"), "references_bytes")),
        (f"a node in the lasting run of {orders} orders: most memory", of.plain(_LASTING, "node_memory_mib")),
        ("its log and its snapshots at the end", of.plain(_LASTING, "log_and_snapshots_mib")),
        ("its history at the end", of.plain(_LASTING, "history_mib")),
    )


def _reads(of: Figures) -> str:
    files = {
        "submit": "`submit --file`: payments to new accounts",
        "export": "`history export`: transfers to CSV",
        "match": "`match`: orders",
    }
    return _table(
        ("", "the newest 100 rows", f"{of.size(('reads', 'ledger'), 'rows')} rows"),
        *(
            (f"`{name}()`", *(of.plain(("reads", name), figure) for figure in ("page_ms", "all_s")))
            for name in ("transfers", "ledger", "fills")
        ),
        *((title, "", of.plain(("reads", name), "all_s")) for name, title in files.items()),
    )


def _copy(of: Figures) -> str:
    lag = ("copy", "a follower under 1,000 orders/s")
    return _table(
        ("", ""),
        (
            "trades copied a second, each with 2 fills, 2 ended orders and 4 ledger lines",
            of.ranged(_COPY, "trades_per_s"),
        ),
        ("memory of the copier", of.plain(_COPY, "memory_at_end_mib")),
        ("from a trade until a reader sees it, under 1,000 orders a second, p50", of.plain(lag, "p50_ms")),
        ("the same, p99", of.plain(lag, "p99_ms")),
    )


def _engine(of: Figures) -> str:
    calls = of.ranged(("engine", "plain calls"), "commands_per_s")
    return _table(("", ""), ("calls a second, such as `exchange.limit`, without nodes", calls))


def _mass_events(of: Figures) -> str:
    titles = {"the clearing of a book": "{} orders end at once", "an uncross": "an uncross makes {} trades"}
    rows = [
        (
            title.format(of.size(("mass events", name), "orders")),
            of.ranged(("mass events", name), "most_work_before_a_read_ms"),
        )
        for name, title in titles.items()
    ]
    return _table(("mass event", "pause, as processor time of a node"), *rows)


def _clients_title(of: Figures, place: FigureKey) -> str:
    return f"orders a second of {of.size(place, 'participants')} Python clients in one process"


def _delay_of_books(of: Figures) -> tuple[str, str]:
    count, rate = of.size(_BOOK_DELAY, "participants"), of.size(_BOOK_DELAY, "orders_per_s")
    title = f"from an order until {count} participants' books show it, at {rate} orders a second, p50"
    return title, of.plain(_BOOK_DELAY, "p50_ms")


def _through_instances(of: Figures) -> str:
    rate, outstanding = of.size(_INSTANCE_DELAY, "orders_per_s"), participants.INSTANCE_OUTSTANDING
    return _table(
        ("from a Python program through its instance to a live book at another instance", ""),
        (f"orders a second, {outstanding} outstanding", of.ranged(_INSTANCE_RATE, "orders_per_s")),
        (f"until that book shows an order, at {rate} orders a second, p50", of.ranged(_INSTANCE_DELAY, "p50_ms")),
        ("the same, p99", of.ranged(_INSTANCE_DELAY, "p99_ms")),
    )


def _one_participant(of: Figures) -> str:
    titles = {"connections": "connections", "cpu_each_second_ms": "processor time a second", "memory_bytes": "memory"}
    rows = [(name, *(of.plain(("participants", name), figure) for figure in titles)) for name in instances.COSTS]
    return _table((f"at {instances.SLOW.rate:g} orders a second in one book", *titles.values()), *rows)


def _participants(of: Figures) -> str:
    return _table(
        ("", ""),
        (_clients_title(of, _CLIENTS), of.ranged(_CLIENTS, "orders_per_s")),
        ("the same, each with a live book and its own orders", of.ranged(_LIVE_BOOKS, "orders_per_s")),
        _delay_of_books(of),
        ("the same, p99", of.plain(_BOOK_DELAY, "p99_ms")),
    )


def _each_measurement(of: Figures, part: str, title: str, **titles: str) -> str:
    """A row for each measurement of the part, and a column for each figure in `titles`."""
    rows = [(name, *(of.plain((part, name), figure) for figure in titles)) for name in of.results["parts"][part]]
    return _table((title, *titles.values()), *rows)


def _age(of: Figures) -> str:
    return _each_measurement(
        of,
        "age",
        "",
        memory_mib="memory",
        start_s="start after a clean stop",
        ranking_ms="ranking of ten accounts",
        longest_pause_ms="longest pause for a read",
    )


def _distance(of: Figures) -> str:
    return _each_measurement(
        of,
        "distance",
        "round trip between nodes",
        at_leader_ms="order at the leader",
        at_follower_ms="at a follower",
        slowest_ms="slowest order",
        elections="elections",
        failover_ms="failover",
    )


def _plain_calls(of: Figures) -> list[tuple[str, str]]:
    title = f"calls of `buy()` and `sell()` a second from one Python program, {participants.CALLS_AT_ONCE} at a time"
    return [(title, f"{of.plain(_CALLS, 'orders_per_s')} (`transfer()`: {of.plain(_CALLS, 'transfers_per_s')})")]


def _readme(of: Figures) -> str:
    def beside_etcd(place: FigureKey, figure: str) -> str:
        return f"{of.plain(place, figure)} (etcd: {of.plain(place, f'etcd_{figure}')})"

    headlines = _table(
        ("", ""),
        ("orders a second from a load generator, in JSON, 512 outstanding", beside_etcd(_RATE["JSON"], "orders_per_s")),
        *_plain_calls(of),
        ("median latency of one order at a time", beside_etcd(_LATENCY["JSON"], "p50_ms")),
        ("median time from one instance's order to another's book", of.plain(_INSTANCE_DELAY, "p50_ms")),
        ("time without answers after the leader was killed under load", of.plain(_KILLED, "p50_ms")),
    )
    return f"{_machine(of)}\n\n{headlines}"


TABLES: Final[Mapping[str, Callable[[Figures], str]]] = {
    "conditions": _conditions,
    "etcd": _beside_etcd,
    "costs": _costs,
    "fix": _fix,
    "lasting": _lasting,
    "failures": _failures,
    "space": _space,
    "reads": _reads,
    "copy": _copy,
    "engine": _engine,
    "mass events": _mass_events,
    "participants": lambda of: f"{_through_instances(of)}\n\n{_participants(of)}",
    "one participant": _one_participant,
    "age": _age,
    "distance": _distance,
    "readme": _readme,
}


def filled(page: str, results: Results) -> str:
    """The text of a page, with the figures of these results."""
    return BLOCK.sub(lambda found: f"{found[1]}\n\n{TABLES[found[2]](Figures(results))}\n\n{found[3]}", page)


def compared(stored: Results, other: Results) -> str:
    """A table of all figures on the pages. It says which of the other run lie outside their stored ranges."""
    ours, theirs, rows = Figures(stored), Figures(other), []
    for table in TABLES.values():
        table(ours)
    for place, name in list(ours.shown):
        value, *bounds = map(three_digits, ours.values(place, name))
        is_measured = place[1] in other["parts"].get(place[0], {})
        if not is_measured:
            found, verdict = "", "not measured"
        else:
            again = three_digits(theirs.values(place, name)[0])
            where = "no range" if not bounds else "inside" if bounds[0] <= again <= bounds[1] else "OUTSIDE"
            found, verdict = theirs.plain(place, name) + (f" ({again / value - 1:+.0%})" if value else ""), where
        rows.append((f"{place[1]}: {name}", (ours.ranged if bounds else ours.plain)(place, name), found, verdict))
    verdicts = [row[-1] for row in rows]
    summary = ", ".join(
        f"{verdicts.count(one)} {one.lower()}" for one in ("inside", "OUTSIDE", "no range", "not measured")
    )
    runs = f"Stored run: {_machine(ours)}\nSecond run: {_machine(theirs)}"
    return f"{_table(('', 'stored run', 'second run', 'range'), *rows)}\n\n{runs}\nFigures: {summary}."
