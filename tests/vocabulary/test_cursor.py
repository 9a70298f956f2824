"""The cursor reads what msgspec reads, and code outside the vocabulary and the engine has no other way to the bytes."""

import ast

import pytest
from hypothesis import given
from hypothesis import strategies as st
from librt.strings import BytesWriter

from raftbook.vocabulary import cbor, event_bytes
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.event_bytes import add_fields, encode_plain
from raftbook.vocabulary.readers.cursor import Cursor
from tests.support.sources import MODULES, imports_of, nodes_of, within

NUMBERS = st.tuples(st.integers(-(2**63), 2**64 - 1), st.integers(0, 18))
FIELDS = st.none() | st.booleans() | st.integers(0, 2**63 - 1) | st.text(max_size=300) | NUMBERS


def opened(value) -> Cursor:
    cursor = Cursor()
    cursor.open(b"before" + encode_plain(value), len(b"before"))
    return cursor


@given(st.lists(st.tuples(FIELDS, st.booleans()), max_size=20))
def test_any_subset_of_fields_can_be_read_by_position(fields):
    cursor = opened([value for value, _ in fields])
    for place, (value, is_wanted) in enumerate(fields):
        if not is_wanted:
            continue
        assert cursor.has(place) is (value is not None)
        if isinstance(value, bool):
            assert cursor.flag(place) is value
        elif isinstance(value, int):
            assert cursor.integer(place) == value
        elif isinstance(value, str):
            assert cursor.text(place) == value.encode()


@pytest.mark.parametrize("event", [[1, None], [1]])
def test_a_null_or_missing_field_reads_as_unset(event):
    cursor = opened(event)
    assert (cursor.integer(1), cursor.text(1), cursor.flag(1)) == (NONE, b"", False)


def test_a_cursor_refuses_to_move_back_to_an_earlier_field():
    cursor = opened([1, 2])
    cursor.integer(1)
    with pytest.raises(AssertionError, match="only goes forward"):
        cursor.integer(0)


@pytest.mark.parametrize(("length", "place"), [(9, 9), (9, 13), (16, 16), (16, 20)])
def test_add_fields_extends_an_encoded_event_and_pads_it_with_nulls(length, place):
    out = BytesWriter()
    out.write(b"before" + encode_plain([7] * length))
    add_fields(out, len(b"before"), place, 2)
    out.write(encode_plain("a") + encode_plain("b"))
    assert out.getvalue() == b"before" + encode_plain([7] * length + [None] * (place - length) + ["a", "b"])


# --- Who knows the bytes ---------------------------------------------------------------------------------------------

LOW_LEVEL = {
    event_bytes: "NIL TRUE FALSE SHORT_ARRAY FIELD_SIZES after_fields field_at integer_at text_at add_fields",
    cbor: "HEAD_SIZES head_at size_of_string",
}
"""What only code needs that knows an offset or a length byte."""
READERS = ["raftbook.vocabulary.event_bytes", "raftbook.vocabulary.readers", "raftbook.vocabulary.command_bytes"]
OWNERS = ["raftbook.vocabulary", "raftbook.engine"]


def knowledge_of_bytes(source: str, tree: ast.Module) -> list[str]:
    """The low-level names that a module uses. If it has to do with events, also its marker bytes and single bytes."""
    names = {f"{module.__name__}.{name}" for module, listed in LOW_LEVEL.items() for name in listed.split()}
    has_events = any(within(imported, READERS) for imported in imports_of(tree))
    found = []
    for node in nodes_of(tree):
        if isinstance(node, ast.ImportFrom):
            whole = [f"{node.module}.{alias.name}" for alias in node.names]
            found += [name for name in whole if name in names or name in (module.__name__ for module in LOW_LEVEL)]
        elif has_events and isinstance(node, ast.Constant) and node.value in range(0x90, 0x100):
            text = ast.get_source_segment(source, node) or ""
            found += [text] if text.startswith("0x") else []
        elif has_events and isinstance(node, ast.Subscript) and not isinstance(node.slice, ast.Slice):
            name = getattr(node.value, "id", getattr(node.value, "attr", ""))
            found += [ast.unparse(node)] if name == "raw" else []
    return found


@pytest.mark.wide
@pytest.mark.xdist_group("sources")
def test_only_the_vocabulary_and_the_engine_depend_on_the_byte_encoding():
    others = [module for module in MODULES if not within(module.name, OWNERS)]
    found = {module.name: knowledge_of_bytes(module.path.read_text(), module.tree) for module in others}
    assert {name: known for name, known in found.items() if known} == {}
    assert all(hasattr(module, name) for module, listed in LOW_LEVEL.items() for name in listed.split())


@pytest.mark.parametrize(
    "source",
    [
        "from raftbook.vocabulary.event_bytes import decode_order, field_at",
        "from raftbook.vocabulary.cbor import HEAD_SIZES",
        "from raftbook.vocabulary import event_bytes",
        "from raftbook.vocabulary.event_bytes import kind_of\n_NIL = 0xC0",
        "from raftbook.vocabulary.readers.cursor import Cursor\nside = cursor.raw[cursor.at + 1]",
    ],
)
def test_the_check_detects_code_that_depends_on_the_byte_encoding(source):
    assert len(knowledge_of_bytes(source, ast.parse(source))) == 1
