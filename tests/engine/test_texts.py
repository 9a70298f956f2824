"""The texts of refusals enter the digest, so released ones never change. golden/texts.txt lists them.

The texts are read from the source, because no log reaches them all. Every string of the engine counts, unless it stands
where it cannot reach an event. A line has the level at which a text was listed, the number of its uses, and the text.
"""

import ast
import json
from collections import Counter
from importlib import import_module
from typing import TYPE_CHECKING, Any

import pytest

from raftbook.vocabulary.commands import COMMAND_CLASSES, SESSION_COMMANDS, Malformed
from raftbook.vocabulary.fields import alternatives, fields_of
from raftbook.vocabulary.types import NEWEST_LEVEL, OrderStatus, OrderType, Reason
from tests.engine.determinism import GOLDEN, PROJECT_ROOT
from tests.support.releases import RELEASED_LEVEL

if TYPE_CHECKING:
    from collections.abc import Iterator

KEPT = GOLDEN / "texts.txt"
SOURCES = ("engine/**/*.py", "vocabulary/command_bytes.py", "vocabulary/conversion.py")
WITHOUT_EVENTS = ("__init__.py", "invariants.py", "snapshot.py", "plain_calls.py", "outcome.py")
"""The endings of the names of files that write no text into an event."""
ERRORS = {"ValueError", "TypeError", "KeyError", "AssertionError", "NotImplementedError", "LevelUnknownError"}
TAKE_NAMES = {"attrgetter", "getattr", "hasattr", "cast", "TypeVar", "place_of", "index"}
"""The strings that these functions get are names in the code."""


def constant(node: ast.AST, names: dict[str, Any]) -> object:
    if isinstance(node, ast.Constant):
        return node.value
    return names.get(node.id) if isinstance(node, ast.Name) else None


def is_without_texts(node: ast.AST, names: dict[str, Any]) -> bool:
    match node:
        case ast.Assert() | ast.Expr(ast.Constant()):
            return True
        case ast.Assign([ast.Name(name)]) | ast.AnnAssign(ast.Name(name)):
            return name.startswith("__") or type(names.get(name)) is str  # A constant counts where it is used.
        case ast.Call(ast.Name(name)):
            return name in ERRORS
    return False


def texts_in(node: ast.AST, names: dict[str, Any]) -> Iterator[str]:
    """The strings of this code. An f-string has the values of the module's constants, and `{}` for other values."""
    if is_without_texts(node, names):
        return
    children = list(ast.iter_child_nodes(node))
    value = constant(node, names)
    if isinstance(node, ast.JoinedStr):
        children, value = [], ""
        for part in node.values:
            known = constant(part.value if isinstance(part, ast.FormattedValue) else part, names)
            if type(known) not in (str, int):
                known = "{}"
                children.append(part.value)
            value += str(known)
            if isinstance(part, ast.FormattedValue):
                value += f"!{part.conversion:c}" if part.conversion > 0 else ""
                value += ":" + "".join(texts_in(part.format_spec, names)) if part.format_spec else ""
    elif isinstance(node, ast.Call) and getattr(node.func, "id", getattr(node.func, "attr", "")) in TAKE_NAMES:
        children = [child for child in children if not isinstance(child, ast.Constant)]
    elif isinstance(value, Malformed):
        value = value.detail
    if type(value) is str and value:
        yield value
    for child in children:
        yield from texts_in(child, names)


def declared_texts() -> Iterator[str]:
    """The words that refusals take from the declarations of commands."""
    yield alternatives(["a", "b", "c"])
    yield from (f"reason: {reason.value}" for reason in Reason)
    yield from (f"label: {member.label}" for member in (*OrderStatus, *OrderType))
    for command in (*COMMAND_CLASSES[1:], *SESSION_COMMANDS.values()):
        for field in fields_of(command):
            for kind in (field.kind, *(getattr(field.kind, f"at_level_{level}", None) for level in (1, 3, 6))):
                parts = [getattr(kind, part, "") for part in ("allowed", "fault", "most", "noun", "lowest", "highest")]
                if kind is not None:
                    yield " ".join([f"field {field.name}:", *(str(part) for part in parts if part != "")])


def engine_texts() -> Counter[str]:
    found = Counter(declared_texts())
    for pattern in SOURCES:
        for path in (PROJECT_ROOT / "raftbook").glob(pattern):
            if not path.name.endswith(WITHOUT_EVENTS):
                module = import_module(".".join(path.relative_to(PROJECT_ROOT).with_suffix("").parts))
                found.update(texts_in(ast.parse(path.read_text()), vars(module)))
    return found


def reworded(kept: Counter[str], found: Counter[str]) -> list[str]:
    """The texts that are gone, or that lost a use while another text gained one. Merging equal texts is no change."""
    return [text for text in kept - found if text not in found or found - kept]


@pytest.mark.wide
def test_released_rejection_texts_never_change(request):
    rows = [line.split(" ", 2) for line in KEPT.read_text().splitlines()]
    levels = {json.loads(text): int(level) for level, _, text in rows}
    kept = Counter({json.loads(text): int(uses) for _, uses, text in rows})
    found = engine_texts()
    assert not [text for text in reworded(kept, found) if levels[text] <= RELEASED_LEVEL], (
        "these texts are released, and a node with other words would halt with state_diverged. No option rewrites "
        'them; see "Change a rule of the exchange" in docs/recipes.md'
    )
    lines = [f"{levels.get(text, NEWEST_LEVEL)} {uses} {json.dumps(text)}" for text, uses in sorted(found.items())]
    if request.config.getoption("--rewrite"):
        KEPT.write_text("\n".join(lines) + "\n")
    assert KEPT.read_text().splitlines() == lines, "`pytest --rewrite tests/engine/test_texts.py` lists new texts"


SAMPLE = """
MOST = 9
def check(size, buys):
    assert size, "a mistake"
    if size > MOST:
        return f"{'buy' if buys else 'sell'} {MOST}, not {size}"
    return ["too small", "too small"]
"""


@pytest.mark.parametrize(
    ("old", "new", "is_reworded"),
    [
        ("size", "quantity", False),
        ("MOST", "LIMIT", False),
        ("a mistake", "an error", False),
        ('["too small", "too small"]', '2 * ["too small"]', False),
        ('small"]', 'small", "new"]', False),
        ('small"]', 'small."]', True),
        (", not", " not", True),
        ("'sell'", "'offer'", True),
        ("9", "10", True),
        ("{size}", "{size:,}", True),
        ("{size}", "{size!r}", True),
    ],
)
def test_the_rejection_text_check_flags_rewording_but_not_refactoring(old, new, is_reworded):
    def texts(source):
        names = {}
        exec(source, names)
        return Counter(texts_in(ast.parse(source), names))

    assert bool(reworded(texts(SAMPLE), texts(SAMPLE.replace(old, new)))) == is_reworded
