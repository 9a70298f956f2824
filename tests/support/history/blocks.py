"""Packs the history's blocks, and counts the work of a read."""

from contextlib import closing

from raftbook.records.history import blocks as blocks_module
from raftbook.records.history.search.answering import answer
from raftbook.records.history.store import Store


def pack(store: Store) -> None:
    while not store.upkeep.is_packed:
        store.upkeep.pack()


def work_of(store: Store, question, monkeypatch) -> tuple[int, int]:
    """The blocks that are unpacked, and the instructions that SQLite runs. Each row that it reads takes some."""
    blocks, instructions = [], []
    inflate = blocks_module.inflate
    with closing(store.open_reader()) as reader, monkeypatch.context() as patch:
        patch.setattr(blocks_module, "inflate", lambda raw: blocks.append(None) or inflate(raw))
        reader.connection.set_progress_handler(lambda: instructions.append(None), 1)
        for _ in answer(reader, question):
            pass
    return len(blocks), len(instructions)
