# Compiled with mypyc.
"""Hashes the tape. Each second of it is a block, and the blocks are the leaves of an RFC 6962 Merkle tree."""

from collections import deque
from hashlib import sha256
from struct import Struct
from typing import Final, NamedTuple, final

from raftbook.vocabulary.types import MAX_INTEGER, SECOND_NS

HASH_BYTES: Final = 32
HASHES_KEPT: Final = 262_144
"""The number of recent block hashes that a node keeps. They take 8 MiB, and cover at least three days."""
TREES_KEPT: Final = 600
"""The number of recent versions of the tree that a node keeps, one per block. It can sign any of them."""

_NO_CHAIN: Final = bytes(HASH_BYTES)
_place_of_entry: Final = Struct(">qq").pack


def _leaf_hash(chain: bytes) -> bytes:
    return sha256(b"\x00" + chain).digest()


def _node_hash(left: bytes, right: bytes) -> bytes:
    return sha256(b"\x01" + left + right).digest()


def split_hashes(hashes: bytes) -> list[bytes]:
    return [hashes[at : at + HASH_BYTES] for at in range(0, len(hashes), HASH_BYTES)]


class Tree(NamedTuple):
    """A Merkle tree of `size` blocks, stored as its right `edge`: the roots of its complete subtrees, largest first."""

    size: int = 0
    edge: tuple[bytes, ...] = ()

    @property
    def root(self) -> bytes:
        """The root hash. O(log size)."""
        if not self.edge:
            return sha256().digest()
        root = self.edge[-1]
        for left in reversed(self.edge[:-1]):
            root = _node_hash(left, root)
        return root

    def extended(self, hashes: bytes) -> Tree:
        """Return a new tree with these concatenated block hashes appended. O(hashes + log size)."""
        size, edge = self.size, [*self.edge]
        for subtree in split_hashes(hashes):
            edge.append(subtree)
            size += 1
            for _ in range((size & -size).bit_length() - 1):
                right = edge.pop()
                edge[-1] = _node_hash(edge[-1], right)
        return Tree(size, tuple(edge))


def tree_of(size: int, edge: bytes) -> Tree:
    """Build a tree from its size and the concatenated hashes of its edge. Raises ValueError if they do not match."""
    if not 0 <= size <= MAX_INTEGER or len(edge) != HASH_BYTES * size.bit_count():
        raise ValueError(f"a tree of {size} blocks cannot have an edge of {len(edge)} bytes")
    return Tree(size, tuple(split_hashes(edge)))


@final
class Blocks:
    """Groups the tape into blocks. It keeps the recent sealed blocks' hashes and trees, and the open block.

    `chain` is the running hash of the open block, and `second` its second of log time. They are empty and 0 if no block
    is open.
    """

    __slots__ = ("_hashes", "_trees", "chain", "second")

    def __init__(self, tree: Tree | None = None, chain: bytes = b"", second: int = 0) -> None:
        """Continue from `tree` and an open block. Raises ValueError if `chain` has the wrong length."""
        if len(chain) not in (0, HASH_BYTES):
            raise ValueError(f"the hash of the open block has {len(chain)} bytes, not {HASH_BYTES}")
        self.chain = chain
        self.second = second
        self._trees: deque[Tree] = deque([Tree() if tree is None else tree], maxlen=TREES_KEPT)
        self._hashes = bytearray()

    @property
    def tree(self) -> Tree:
        """The tree of all sealed blocks."""
        return self._trees[-1]

    @property
    def place(self) -> bytes:
        """A hash that identifies the whole tape so far: the tree's root as it would be with the open block sealed."""
        return self.tree.extended(_leaf_hash(self.chain) if self.chain else b"").root

    @property
    def first_hash(self) -> int:
        """The number of the oldest block whose hash is kept. Blocks count from 0."""
        return self.tree.size - len(self._hashes) // HASH_BYTES

    def add(self, log_index: int, time: int, tape: bytes) -> bytes:
        """Add the next entry's tape. An entry of a later second first seals the open block.

        Returns the hash of that sealed block, or b"". O(size of the tape).
        """
        second, sealed = time // SECOND_NS, b""
        if self.chain and second > self.second:
            sealed = _leaf_hash(self.chain)
            self.chain, self.second = b"", 0
            self._seal(sealed)
        if tape:
            self.chain = sha256((self.chain or _NO_CHAIN) + _place_of_entry(log_index, time) + tape).digest()
            self.second = second
        return sealed

    def _seal(self, block_hash: bytes) -> None:
        self._trees.append(self.tree.extended(block_hash))
        self._hashes += block_hash
        if len(self._hashes) > HASHES_KEPT * HASH_BYTES:
            del self._hashes[:HASH_BYTES]

    def tree_at(self, size: int) -> Tree | None:
        """The tree as it was with `size` blocks. None if that is not one of the last TREES_KEPT sizes."""
        place = size - self._trees[0].size
        return self._trees[place] if 0 <= place < len(self._trees) else None

    def hashes(self, first: int, end: int) -> bytes:
        """The concatenated hashes of the sealed blocks in `range(first, end)`."""
        base = self.first_hash
        assert base <= first <= end, "the hashes are kept"
        return bytes(self._hashes[(first - base) * HASH_BYTES : (end - base) * HASH_BYTES])

    def to_snapshot(self) -> list[object] | None:
        """The oldest tree that is kept, the hashes, and the open block. None if there never was a tape."""
        oldest = self._trees[0]
        if not self.chain and self.tree.size == 0:
            return None
        return [oldest.size, b"".join(oldest.edge), self.tree.size, bytes(self._hashes), self.chain, self.second]

    @staticmethod
    def from_snapshot(data: object) -> Blocks:
        """Restore the blocks from the result of `to_snapshot`. Raises ValueError for any other data."""
        if not isinstance(data, list) or [type(field) for field in data] != [int, bytes, int, bytes, bytes, int]:
            raise ValueError("the blocks of the tape do not have their six fields")
        oldest_size, edge, size, hashes, chain, second = data
        if oldest_size != max(0, size - TREES_KEPT + 1) or len(hashes) != min(size, HASHES_KEPT) * HASH_BYTES:
            raise ValueError(f"the hashes of the tape are not those of {size} blocks")
        blocks = Blocks(tree_of(oldest_size, edge), chain, second)
        older = len(hashes) - (size - oldest_size) * HASH_BYTES
        blocks._hashes += hashes[:older]
        for block_hash in split_hashes(hashes[older:]):
            blocks._seal(block_hash)
        return blocks
