"""Voters with fixed keys, for tests that need signed notes without a cluster."""

from functools import reduce
from hashlib import sha256

from raftbook.notary.notes import Note, Signer
from raftbook.notary.voters import Voters

CLUSTER_ID = "9fe7b0530ab9e44b873a0ac3f88be8c5"


def signer(name: str) -> Signer:
    return Signer(name, sha256(name.encode()).digest())


def voters(names: str, version: int = 1, cluster_id: str = CLUSTER_ID) -> Voters:
    """`names` are ids with spaces between them."""
    return Voters(cluster_id, version, tuple(signer(name).verifier for name in names.split()))


def signed(text: str, names: str) -> Note:
    return reduce(Note.merged, [signer(name).sign(text) for name in names.split()])
