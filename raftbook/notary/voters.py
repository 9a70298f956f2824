"""The list of a cluster's voters and their keys. A text counts as the cluster's once a majority of them has signed it.

    raftbook-voters-v1
    cluster 9fe7b0530ab9e44b873a0ac3f88be8c5
    version 3
    voter n1+d3b1e5c2+AXrk…
    voter n2+0c41f7aa+AQ9s…
    voter n3

The voters are sorted by id. n3 has not entered a key yet. It cannot sign, but it counts when the majority is computed.

Nodes sign only their current list. A reader that trusts an older list follows the handovers from it (handovers.py). If
these do not reach the current list, it still accepts that list if a majority of the last trusted one has signed it.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from raftbook.errors import InvalidNoteError, VotersChangedError, WrongClusterError
from raftbook.notary.notes import Note, Verifier, decoded
from raftbook.vocabulary.types import MOST_VOTERS, NODE_ID_PATTERN

TITLE: Final = "raftbook-voters-v1"
CLUSTER_LINE: Final = "cluster ([0-9a-f]{32})\n"

_TEXT: Final = re.compile(
    rf"{TITLE}\n{CLUSTER_LINE}version (0|[1-9][0-9]{{0,18}})\n((?:voter {NODE_ID_PATTERN.pattern}(?:\+\S+)?\n)+)"
)


@dataclass(frozen=True)
class Voters:
    """The voters of a cluster. `keyless` are the ids of those that have no key yet.

    Raises InvalidNoteError if an id or a key occurs twice, since one voter could then count as two.
    """

    cluster_id: str
    version: int
    verifiers: tuple[Verifier, ...]
    keyless: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        object.__setattr__(self, "verifiers", tuple(sorted(self.verifiers)))
        object.__setattr__(self, "keyless", tuple(sorted(self.keyless)))
        keys = {verifier.public_key for verifier in self.verifiers}
        if len(set(self.names)) < len(self.names) or len(keys) < len(self.verifiers):
            raise InvalidNoteError("the list of voters has a voter or a key twice")
        if not 0 < len(self.names) <= MOST_VOTERS:
            raise InvalidNoteError(f"the list has {len(self.names)} voters; a cluster has 1 to {MOST_VOTERS}")

    @classmethod
    def parse(cls, data: str | bytes | Voters) -> Voters:
        """Reads a list that the caller trusts, with or without signatures. Raises InvalidNoteError.

        The signatures are not checked: whoever can change the list can also sign it with the new keys.
        """
        if isinstance(data, Voters):
            return data
        text = decoded(data)
        return cls.of_text(Note.parse(text).text if "\n\n—" in text else text.rstrip("\n") + "\n")

    @classmethod
    def of_keys(cls, cluster_id: str, version: int, keys: Mapping[str, str | None]) -> Voters:
        """Builds a list from `keys`, which maps each voter to its signing key as the log has it, or to None."""
        verifiers = tuple(Verifier.of_node(name, key) for name, key in keys.items() if key is not None)
        return cls(cluster_id, version, verifiers, tuple(name for name, key in keys.items() if key is None))

    @classmethod
    def of_text(cls, text: str) -> Voters:
        """Reads exactly what `format` writes. Raises InvalidNoteError."""
        match = _TEXT.fullmatch(text)
        if match is not None:
            entries = match[3].split()[1::2]
            verifiers = tuple(Verifier.parse(entry) for entry in entries if "+" in entry)
            voters = cls(match[1], int(match[2]), verifiers, tuple(entry for entry in entries if "+" not in entry))
            if voters.format() == text:
                return voters
        raise InvalidNoteError("this is not a list of voters; expected the output of `raftbook cluster voters`")

    def format(self) -> str:
        """Returns the text that the nodes sign."""
        keys = {verifier.name: verifier.format() for verifier in self.verifiers}
        voters = "".join(f"voter {keys.get(name, name)}\n" for name in self.names)
        return f"{TITLE}\ncluster {self.cluster_id}\nversion {self.version}\n{voters}"

    @property
    def names(self) -> tuple[str, ...]:
        """The ids of all voters, sorted."""
        return tuple(sorted([*(verifier.name for verifier in self.verifiers), *self.keyless]))

    @property
    def majority(self) -> int:
        return len(self.names) // 2 + 1

    def verified(self, note: Note) -> Note:
        """Returns the note with one signature of each voter that has signed it, and without all other signatures.

        Raises InvalidNoteError if a signature of a voter does not fit the text.
        """
        found = (verifier.signature_in(note) for verifier in self.verifiers)
        return Note(note.text, tuple(signature for signature in found if signature is not None))

    def signers(self, note: Note) -> tuple[str, ...]:
        """Returns the ids of the voters that have signed the note, each once. Raises as `verified`."""
        return tuple(signature.name for signature in self.verified(note).signatures)

    def check(self, note: Note) -> tuple[str, ...]:
        """Returns the `signers` of the note. Raises InvalidNoteError unless they are a majority."""
        signers = self.signers(note)
        if len(signers) < self.majority:
            message = self._too_few(signers)
            if any(signature.name not in signers for signature in note.signatures):
                message += (
                    "; it is also signed by keys that are not in this list, so get the newest list from the operator. "
                    "If this is the newest one, try the list of its time"
                )
            raise InvalidNoteError(message)
        return signers

    def check_cluster(self, cluster_id: str, what: str) -> None:
        """Raises WrongClusterError if `what`, such as "the receipt", belongs to another cluster."""
        if cluster_id != self.cluster_id:
            raise WrongClusterError(
                f"{what} belongs to the cluster {cluster_id}, but the trusted list of voters to {self.cluster_id}"
            )

    def followed_by(self, note: Note) -> Voters:
        """Returns the list to trust after seeing the signed list `note`: the newer of the two.

        Raises:
            WrongClusterError: the note is the list of another cluster.
            VotersChangedError: no majority of this list has signed the newer one, or the lists differ at one version.
            InvalidNoteError: the note is not a list, or has a wrong signature.
        """
        other = Voters.of_text(note.text)
        self.check_cluster(other.cluster_id, "the venue's list of voters")
        if other == self or other.version < self.version:
            return self
        signers = self.signers(note)
        if other.version > self.version and len(signers) >= self.majority:
            return other
        cause = "it differs from the trusted one" if other.version == self.version else self._too_few(signers)
        raise VotersChangedError(
            f"the venue has version {other.version} of its list of voters, but {cause}; get the list from the operator"
        )

    def _too_few(self, signers: tuple[str, ...]) -> str:
        who = f"only {', '.join(signers)}" if signers else "no voter"
        return (
            f"{who} signed it, and it needs {self.majority} of the voters {', '.join(self.names)} "
            f"(version {self.version} of the list)"
        )
