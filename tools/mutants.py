"""Puts one small fault at a time into the decisions of the main job, and prints the faults that no test notices.

    python -m tools.mutants --seed 1 --count 300
    python -m tools.mutants --seed 1 --skip 300 --count 100     # the next ones, so none is drawn twice
    python -m tools.mutants --parts history client --count 200
    python -m tools.mutants --parts relay --seconds 60          # enough time for all tests of the relay
    python -m tools.mutants 'sequencer.Sequencer.pack:*'        # by name
    python -m tools.mutants 'raft_node.*' --count 50 > first    # a sample of one file
    python -m tools.mutants --seed 2 --count 100 --not-in first # none that an earlier run has tried
    python -m tools.mutants --parts engine member service --drops  # whole folders; only dropped conditions and terms

The faults are called mutants. mutmut makes most of them: it swaps operators and changes values. This file adds the
drops, which leave out one condition or one term. A drop often shows only where two features meet.

The tests run once to show which statements each of them reaches.
Then each mutant gets a forked process, and runs only the tests that reach its statement: those of its own part first,
and cheapest first. No file is changed, so a mutant does not reach the programs that a test starts. Only quick and wide
tests count. The limits count processor time, except HANGS_S, so a busy machine catches no more mutants than an idle
one.
"""

# ruff: noqa: T201

import argparse
import ast
import difflib
import importlib
import inspect
import multiprocessing
import re
import resource
import signal
import sys
import textwrap
import time
from collections import Counter
from collections.abc import Callable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from random import Random
from typing import Any, Final, NamedTuple

import libcst
import pytest
from _pytest.runner import runtestprotocol
from _pytest.warnings import catch_warnings_for_item
from libcst import matchers
from libcst.metadata import ExpressionContext, ExpressionContextProvider, MetadataWrapper
from mutmut.mutation.file_mutation import Mutation, MutationVisitor, create_mutations, deep_replace
from mutmut.mutation.mutators import OPERATORS_TYPE
from mutmut.mutation.pragma_handling import get_ignored_lines


class Part(NamedTuple):
    """`code` maps modules to patterns for the names of their functions. `tests` has patterns of files."""

    code: dict[str, str]
    tests: tuple[str, ...]

    def has(self, test: pytest.Item) -> bool:
        return any(test.path.match(pattern) for pattern in self.tests)


def whole(package: str, modules: str) -> dict[str, str]:
    return {f"{package}.{module}": "*" for module in modules.split()}


def folder(package: str, *, without: str = "") -> dict[str, str]:
    """Returns all modules of a package that have functions, except those that match the pattern `without`."""
    root = Path(__file__).parent.parent / "raftbook"
    files = sorted(path for path in (root / package.replace(".", "/")).rglob("*.py") if "def " in path.read_text())
    modules = (".".join(path.relative_to(root).with_suffix("").parts) for path in files if path.stem != "__init__")
    return {module: "*" for module in modules if not fnmatchcase(module, without)}


ORDERS: Final = Part(
    {
        **whole("cluster.replication", "commit_notices elections electorate follower_side guard leader_side"),
        **whole("cluster.replication", "membership outbox raft_core raft_node replicator voter_side sequencer"),
        "cluster.intake": "*",
        "engine.state.senders": "*",
        "serving.service.stamping": "*",
        "vocabulary.stamp_bytes": "*",
        **whole("client.sending", "call numbering planner repeats rules sender"),
        "tape.mirror": "*",
    },
    (
        "tests/cluster/replication/test_*.py",
        "tests/cluster/intake/test_*.py",
        "tests/cluster/member/test_gossip.py",
        "tests/cluster/member/test_waiting_orders.py",
        "tests/engine/test_stamps.py",
        "tests/serving/service/test_stamping.py",
        "tests/serving/api/test_stamps.py",
        "tests/client/sending/test_call.py",
        "tests/client/sending/test_planner.py",
        "tests/client/sending/test_rules.py",
        "tests/client/sending/test_sender.py",
        "tests/tape/test_*.py",
    ),
)
HISTORY: Final = Part(
    {
        **whole("records.history", "extent boundaries proofs recovered retained_totals salvage"),
        **whole("records.history.worker", "adopted checkpoints confirmation entries gap_fill gaps history_file"),
        **whole("records.history.worker", "limits maintenance quarantine repair reports unconfirmed_tail"),
        "records.history.worker.process": "_* run_slice !_ask_for_terms",
        "records.history.store": (
            "add add_page skip mark marks inherit finish_* span_of lose_block *gaps* has_whole_* index_of cut *remov*"
        ),
        "records.history.head": "*_extent changing",
        "records.history.block_table": "cut *delete*",
        "records.history.retention": "*",
        "records.history.upkeep": "*scan*",
        "records.history.blocks": "*_end* joins_head",
        "records.history.search.copies": "find_items items_among _packed_totals",
        "cluster.node.history_client": "* !_start_process !_serve !_tell_terms",
        "cluster.node.history_supply": "*",
        "cluster.node.history_guard": "*",
    },
    ("tests/records/history/test_*.py", "tests/cluster/node/test_history_*.py"),
)
"""Deleting, gaps, proofs, adopting and repairing. Searches, the index and the start of the process are left out."""
CLIENT: Final = Part(
    {
        **whole("client", "sending.outgoing sending.pending sending.pipelining sending.submitting policy.failures"),
        "client.sending.session": "__aexit__ _close settled submit _is_full _admit_* send _check_open _add",
        "client.sending.driver": (
            "close release _abandon_commands send add _run _end _check _leave_* _abort _send_* _wait_for_pending "
            "_answer* _heard _done _report _expire _give_up _forget"
        ),
        "client.sending.order_connection": "add write _read _take _keep_time leave end",
        "client.sending.call_connection": "submit _check _may_* _form_of",
        "client.policy.nodes": "move_on *may_* is_wrong_cluster is_passing_fault failure_of_all",
        "client.transport.http": "_send _check_delay",
        "client.transport.search": "send_once",
        "client.transport.leader": "_may_move __e* _reported doubt",
    },
    ("tests/client/test_*.py", "tests/client/*/test_*.py"),
)
"""The rules of doubt and order outside the sender. Reads, feeds and the opening of connections are left out."""
RELAY: Final = Part({"instance.relay": "*"}, ("tests/instance/test_relay.py",))
REMOVAL: Final = Part(
    {
        "cluster.member.outsiders": "*",
        "cluster.member.member": "*_remov* _node_ids submit_encoded _send_report _check_membership _check_notice",
        "cluster.node.known_nodes": "newest",
        "cluster.node.service": "_may_send removed_owner",
    },
    (
        "tests/cluster/member/test_removed_nodes.py",
        "tests/cluster/member/test_voters.py",
        "tests/serving/api/http/test_large_batches.py",
    ),
)
"""When a node may be removed, what it may still do, and when it stops. Raft's share is in ORDERS."""
CLOCKS: Final = Part(
    {
        "cluster.member.clocks": "*",
        "cluster.member.member": "*clock* log_time_*",
        "security.authentication": "add has_forgotten _forget _is_timely",
        "serving.service.keys": "of_claim _clocks",
        "extras.fix.protocol.session": "_choose_clock",
        "client.transport.authentication": "refused heard now_ns executed has_passed",
    },
    (
        "tests/cluster/member/test_clocks.py",
        "tests/cluster/member/test_voters.py",
        "tests/extras/simulator/test_clocks.py",
        "tests/security/test_keys_authentication.py",
        "tests/serving/test_wrong_clocks.py",
        "tests/serving/api/test_mass_events.py",
        "tests/client/transport/test_cluster_clock.py",
    ),
)
"""Which clock counts for log time, signatures, FIX sessions and clients. Warnings and advice are left out."""
WATCH: Final = Part(
    whole("client", "watch live.account_state"),
    ("tests/client/test_watch*.py", "tests/client/live/test_account_state.py"),
)
STOP: Final = Part(
    {
        "serving.process.node": "_send_clients_away",
        "serving.server.server": "stop_listening crowd send_away",
        "serving.server.websocket_protocol": "leave close_if_quiet",
    },
    ("tests/serving/server/test_gradual_stop*.py", "tests/serving/server/test_leaving.py"),
)
"""How a node that stops sends its clients away."""
BACKOFF: Final = Part(
    {"client.policy.backoff": "*", "instance.auditor": "_ask_for_reasons _check_source"},
    ("tests/client/policy/test_backoff.py", "tests/instance/test_checkpoints.py", "tests/instance/test_calm.py"),
)
"""The rule by which loops back off, and the pauses between an instance's audits."""
PARTS: Final = {
    "orders": ORDERS,
    "history": HISTORY,
    "client": CLIENT,
    "relay": RELAY,
    "removal": REMOVAL,
    "clocks": CLOCKS,
    "watch": WATCH,
    "stop": STOP,
    "backoff": BACKOFF,
}
FOLDERS: Final = {
    "engine": Part(
        folder("engine", without="*invariants"),
        (
            "tests/engine/test_*.py",
            "tests/queries/test_*.py",
            "tests/tape/test_ended_books.py",
            "tests/serving/api/stream/test_stream.py",
            "tests/cluster/node/test_replaced_states.py",
            "tests/serving/interfaces/test_ended_instruments.py",
            "tests/extras/fix/test_corrections.py",
            *(f"tests/serving/api/test_{name}.py" for name in ("stamps", "adjustments")),
        ),
    ),
    "member": Part(
        folder("cluster.member"),
        (
            "tests/cluster/member/test_*.py",
            "tests/cluster/node/test_*.py",
            *(f"tests/extras/simulator/test_{name}.py" for name in ("feature_level", "divergence", "full_disks")),
            "tests/extras/fix/test_trading.py",
            "tests/serving/api/test_refused_orders.py",
            "tests/serving/api/stream/test_binary.py",
        ),
    ),
    "service": Part(
        folder("serving.service"),
        (
            "tests/serving/service/test_*.py",
            "tests/serving/test_*.py",
            "tests/serving/interfaces/test_*.py",
            "tests/serving/api/test_*.py",
            "tests/serving/api/*/test_*.py",
            "tests/security/test_*.py",
            *(
                f"tests/extras/binance/test_{name}.py"
                for name in ("account*", "contracts", "lists", "order_changes", "streams")
            ),
            *(f"tests/extras/fix/test_{name}.py" for name in ("acceptor", "operating", "trading")),
            "tests/extras/shards/test_stream.py",
            "tests/instance/test_empty_updates.py",
        ),
    ),
}
"""These parts are tried only if `--parts` names them, since their many mutants would fill any sample."""
HANGS_S: Final = 60
"""A test hangs if it takes this much real time."""

_reached: set[tuple[str, str, int]] = set()


class Function(NamedTuple):
    module: str
    name: str
    text: str

    def replace(self, text: str, *, with_probes: bool = False) -> None:
        """Gives the imported function the code of `text`. Probes record each statement that runs in `_reached`."""
        module = importlib.import_module(self.module)
        holder = ast.parse("class Holder:\n" + textwrap.indent(text, " "))  # In a class, so that `super()` compiles.
        if with_probes:
            vars(module)["_reach"] = _reached.add
            for node in list(ast.walk(holder.body[0]))[1:]:
                for field, block in ast.iter_fields(node):
                    if isinstance(block, list) and block and isinstance(block[0], ast.stmt):
                        setattr(node, field, [new for old in block for new in (self._probe(old.lineno - 1), old)])
        if "super()" in self.text:  # A mutant may drop that call. Its code must still have the same closure.
            holder.body[0].body[0].body += ast.parse("__class__").body
        made: dict[str, Any] = {}
        exec(compile(holder, str(module.__file__), "exec"), vars(module), made)  # noqa: S102
        owner, _, name = self.name.rpartition(".")
        old, new = (vars(one)[name] for one in (getattr(module, owner) if owner else module, made["Holder"]))
        old, new = (inspect.unwrap(getattr(one, "fget", getattr(one, "__func__", one))) for one in (old, new))
        old.__code__, old.__defaults__, old.__kwdefaults__ = new.__code__, new.__defaults__, new.__kwdefaults__

    def _probe(self, line: int) -> ast.stmt:
        return ast.parse(f"_reach({(self.module, self.name, line)})").body[0]


class Mutant(NamedTuple):
    name: str
    function: Function
    make_text: Callable[[], str]
    is_drop: bool


def _enclosed(node: libcst.BaseExpression) -> libcst.BaseExpression:
    return node.with_changes(lpar=[libcst.LeftParen()], rpar=[libcst.RightParen()])


def drop_condition(node: libcst.BooleanOperation) -> Iterator[libcst.BaseExpression]:
    """Drops one side of `and` or `or`. In `a and b and c`, the inner node `a and b` drops `a` and `b`."""
    yield _enclosed(node.left)
    if not (isinstance(node.left, libcst.BooleanOperation) and type(node.left.operator) is type(node.operator)):
        yield _enclosed(node.right)


def drop_bound(node: libcst.Comparison) -> Iterator[libcst.BaseExpression]:
    """Drops one end of a chain such as `low <= value < high`."""
    if len(node.comparisons) > 1:
        yield _enclosed(node.with_changes(comparisons=node.comparisons[:-1]))
        yield _enclosed(node.with_changes(left=node.comparisons[0].comparator, comparisons=node.comparisons[1:]))


def drop_filter(node: libcst.CompFor) -> Iterator[libcst.CompFor]:
    """Drops one `if` of a comprehension."""
    for dropped in node.ifs:
        yield node.with_changes(ifs=[one for one in node.ifs if one is not dropped])


def _is_sum(node: libcst.BaseExpression) -> bool:
    return isinstance(node, libcst.BinaryOperation) and isinstance(node.operator, libcst.Add | libcst.Subtract)


def drop_term(node: libcst.BinaryOperation) -> Iterator[libcst.BaseExpression]:
    """Drops one term of a sum or a difference. The other terms keep their signs."""
    if _is_sum(node):
        yield _enclosed(node.left)
        if not _is_sum(node.left):
            right = _enclosed(node.right)
            is_added = isinstance(node.operator, libcst.Add)
            yield right if is_added else _enclosed(libcst.UnaryOperation(libcst.Minus(), right))


def drop_limit(node: libcst.Call) -> Iterator[libcst.BaseExpression]:
    """Replaces `min(a, b)` or `max(a, b)` by one argument. mutmut's `min(a)` only raises a TypeError."""
    is_limit = isinstance(node.func, libcst.Name) and node.func.value in ("min", "max")
    if is_limit and len(node.args) == 2 and not any(one.star or one.keyword for one in node.args):
        yield from (_enclosed(one.value) for one in node.args)


def drop_element(node: libcst.Tuple | libcst.List | libcst.Set) -> Iterator[libcst.BaseExpression]:
    """Drops one element of a tuple, a list or a set."""
    if len(node.elements) > 1:
        for dropped in node.elements:
            kept = [one.with_changes(comma=libcst.MaybeSentinel.DEFAULT) for one in node.elements if one is not dropped]
            yield node.with_changes(elements=kept)


DROPS: Final[OPERATORS_TYPE] = (
    (libcst.BooleanOperation, "drop", drop_condition),
    (libcst.Comparison, "drop", drop_bound),
    (libcst.CompFor, "drop", drop_filter),
    (libcst.BinaryOperation, "drop", drop_term),
    (libcst.Call, "drop", drop_limit),
    *((kind, "drop", drop_element) for kind in (libcst.Tuple, libcst.List, libcst.Set)),
)


def drops_in(tree: libcst.Module, path: Path) -> list[Mutation]:
    """Returns the drops. It skips what mutmut skips, such as assertions, and both sides of `a, b = c, d`."""
    wrapper = MetadataWrapper(tree, unsafe_skip_copy=True)
    visitor = MutationVisitor(DROPS, get_ignored_lines(str(path), tree.code, wrapper))
    wrapper.visit(visitor)
    contexts = wrapper.resolve(ExpressionContextProvider)
    skipped = {node for node, context in contexts.items() if context is ExpressionContext.STORE}
    unpackings = matchers.findall(tree, matchers.Assign([matchers.AssignTarget(matchers.Tuple())], matchers.Tuple()))
    skipped |= {libcst.ensure_type(one, libcst.Assign).value for one in unpackings}
    return [one for one in visitor.mutations if one.original_node not in skipped]


def mutants_of(module: str, patterns: list[str]) -> Iterator[Mutant]:
    """Yields the mutants of the functions that match a pattern. `!name` leaves a function out."""
    path = Path(module.replace(".", "/") + ".py")
    # mutmut leaves out what has a decorator.
    source = re.sub(r"@(property|dataclass|lru_cache|(contextlib\.)?contextmanager)\b", r"# \1", path.read_text())
    names = re.findall(r"def (\w+)", source)
    if unknown := [one for one in patterns if not any(fnmatchcase(name, one.lstrip("!")) for name in names)]:
        sys.exit(f"{path} has no function {unknown[0]}; update its patterns in {__file__}")
    wanted = {name for name in names if f"!{name}" not in patterns and any(fnmatchcase(name, one) for one in patterns)}
    tree, mutations, _, _ = create_mutations(str(path), source)
    owners = {one: f"{top.name.value}." for top in tree.body if type(top) is libcst.ClassDef for one in top.body.body}
    functions, counts = {}, Counter[str]()
    for number, mutation in enumerate([*mutations, *drops_in(tree, path)]):
        node = mutation.contained_by_top_level_function
        if isinstance(node, libcst.FunctionDef) and node.name.value in wanted:
            name = owners.get(node, "") + node.name.value
            if name not in functions:
                functions[name] = Function(module, name, tree.code_for_node(node))
            counts[name] += 1
            change = node, mutation.original_node, mutation.mutated_node
            yield Mutant(
                f"{path.stem}.{name}:{counts[name]}",
                functions[name],
                lambda change=change: tree.code_for_node(deep_replace(*change)),
                is_drop=number >= len(mutations),
            )


def may_be_named(module: str, names: list[str]) -> bool:
    """Whether one of the names or patterns can fit a mutant of this module. Other modules need not be parsed."""
    stems = [name.partition(".")[0] for name in names]
    return not names or any(stem == module.rpartition(".")[2] or not stem.isidentifier() for stem in stems)


def changed_statement(old: str, new: str) -> int:
    """Returns the first line of the innermost statement that differs. A changed default counts for the first one."""
    pairs = zip(old.splitlines(), [*new.splitlines(), ""], strict=False)
    line = next((number for number, (one, other) in enumerate(pairs, 1) if one != other), 0)
    statements = [node for node in ast.walk(ast.parse(old)) if isinstance(node, ast.stmt)][1:]
    around = [node.lineno for node in statements if node.lineno <= line <= node.end_lineno]
    return max(around, default=statements[0].lineno)


def in_fork(work: Callable[[], Any]) -> Any:
    """Returns the result of `work` in a forked process, or None if that process used up its time."""
    context = multiprocessing.get_context("fork")
    receiver, sender = context.Pipe(duplex=False)
    process = context.Process(target=lambda: sender.send(work()))
    process.start()
    sender.close()
    try:
        return receiver.recv()
    except EOFError:
        process.join()
        if process.exitcode not in (-signal.SIGPROF, -signal.SIGALRM):
            raise
        return None
    finally:
        process.kill()
        process.join()


def run_each(tests: list[pytest.Item]) -> Iterator[tuple[pytest.Item, str]]:
    """Runs the tests, and yields each with the text of its failure, which is empty if it has passed."""
    for test, following in zip(tests, [*tests[1:], None], strict=False):
        with catch_warnings_for_item(test.config, test.ihook, "runtest", test):
            reports = runtestprotocol(test, log=False, nextitem=following)
        yield test, "".join(report.longreprtext or "failed" for report in reports if report.failed)


class Trial:
    """A plugin of pytest, which tries the mutants in place of the usual run."""

    def __init__(self, mutants: dict[Mutant, Part], seconds: float) -> None:
        self._mutants = mutants
        self._seconds = seconds

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed:
            pytest.exit("the tests could not be collected")
        survey = in_fork(lambda: self._survey(session.items))
        if isinstance(survey, str):
            pytest.exit(f"a test fails without a mutant: {survey}")
        costs = {test: cost for test, (cost, _) in zip(session.items, survey, strict=True)}
        print(f"{len(costs)} tests of {sys.modules['raftbook'].__path__[0]} take {sum(costs.values()):.0f} s.")
        survivors = 0
        for (name, function, make_text, _), part in self._mutants.items():
            text = make_text()
            place = function.module, function.name, changed_statement(function.text, text)
            tests = [test for test, (_, reached) in zip(session.items, survey, strict=True) if place in reached]
            tests.sort(key=lambda test: (not part.has(test), costs[test]))
            verdict = in_fork(lambda: self._try(part, function, text, tests, costs))  # noqa: B023
            verdict = verdict or "caught: a test does not end"
            print(name, verdict, flush=True)
            if verdict.startswith("SURVIVED"):
                survivors += 1
                lines = difflib.unified_diff(function.text.splitlines(), text.splitlines(), n=0)
                print(*(f"    {line[0]} {line[1:].strip()}" for line in list(lines)[3:]), sep="\n", flush=True)
        print(f"{survivors} of {len(self._mutants)} mutants survived.")
        return True

    def _survey(self, tests: list[pytest.Item]) -> list[tuple[float, set[Any]]] | str:
        """Returns each test's processor time and the statements that it reaches, or else the first failure."""
        for function in {mutant.function for mutant in self._mutants}:
            function.replace(function.text, with_probes=True)
        survey, began_at = [], time.process_time()
        for test, failure in run_each(tests):
            if failure:
                return f"{test.nodeid}\n{failure}"
            survey.append((time.process_time() - began_at, set(_reached)))
            _reached.clear()
            began_at = time.process_time()
        return survey

    def _try(
        self, part: Part, function: Function, text: str, tests: list[pytest.Item], costs: dict[pytest.Item, float]
    ) -> str:
        resource.setrlimit(resource.RLIMIT_DATA, (4 << 30, 4 << 30))  # An endless loop may also fill the memory.
        function.replace(text)
        spent_s = 0.0
        chosen = [test for test in tests if (spent_s := spent_s + costs[test]) <= self._seconds] or tests[:1]
        # Each change of file makes its fixtures anew.
        chosen.sort(key=lambda test: (not part.has(test), costs[test] > 0.1, test.path))
        # In the survey, another test of the same file may have paid for the fixtures.
        files = {test.path for test in chosen}
        fixtures_s = max((cost for test, cost in costs.items() if test.path in files), default=0)
        signal.setitimer(signal.ITIMER_PROF, 5 + 3 * (fixtures_s + sum(costs[test] for test in chosen)))
        signal.alarm(HANGS_S)
        for test, failure in run_each(chosen):
            signal.alarm(HANGS_S)
            if failure:
                return f"caught by {test.nodeid}"
        return f"SURVIVED {len(chosen)} of the {len(tests)} tests that reach it"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", help="try only the mutants with these names or patterns")
    parts = PARTS | FOLDERS
    parser.add_argument("--parts", nargs="+", choices=parts, default=PARTS, help="try only these parts of the code")
    parser.add_argument("--drops", action="store_true", help="try only the mutants that drop a condition or a term")
    parser.add_argument("--seed", type=int, default=1, help="shuffles the mutants")
    parser.add_argument("--skip", type=int, default=0, help="leave out so many of the shuffled mutants")
    parser.add_argument("--count", type=int, help="the size of the sample; the default is 300, or all that are named")
    parser.add_argument("--not-in", nargs="+", type=Path, default=[], help="leave out the mutants in these outputs")
    parser.add_argument("--seconds", type=float, default=10, help="each mutant gets tests for so much processor time")
    parser.add_argument("--tests", nargs="+", help="the files of tests to use in place of the usual ones")
    options = parser.parse_args()
    mutants = {
        mutant: parts[name]
        for name in dict.fromkeys(options.parts)
        for module, patterns in parts[name].code.items()
        if may_be_named(module, options.names)
        for mutant in mutants_of(f"raftbook.{module}", patterns.split())
        if mutant.is_drop or not options.drops
    }
    tried = {word for path in options.not_in for word in path.read_text().split()}
    chosen = [mutant for mutant in mutants if mutant.name not in tried]
    if options.names:
        chosen = [mutant for mutant in chosen if any(fnmatchcase(mutant.name, name) for name in options.names)]
    if options.count is not None or not options.names:
        Random(options.seed).shuffle(chosen)  # noqa: S311
        chosen = chosen[options.skip :][: 300 if options.count is None else options.count]
    if not chosen:
        parser.error("no mutant is chosen; check --parts, and give names like sequencer.Sequencer.pack:1")
    print(f"Trying {len(chosen)} of {len(mutants)} mutants.")
    patterns = {pattern for mutant in chosen for pattern in mutants[mutant].tests}
    tests = options.tests or sorted({str(path) for pattern in patterns for path in Path().glob(pattern)})
    arguments = [
        "-qq",
        "-m",
        "quick or wide",
        "-k",
        "not exercise_every_data_structure_rebuild",  # It traces line numbers, which `Function.replace` changes.
        "--capture=sys",
        "--tb=line",
        "--timeout=0",
        "-p",
        "no:cacheprovider",
        *tests,
    ]
    return pytest.main(arguments, plugins=[Trial({one: mutants[one] for one in chosen}, options.seconds)])


if __name__ == "__main__":
    sys.exit(main())
