"""The reference engine's API keys and cluster nodes, each kept in a list in order of creation."""

from typing import Final

from raftbook.extras.simulator.oracle.naive_records import NaiveRecords, refuse_unless
from raftbook.vocabulary.commands import AddNode, CreateKey, PromoteNode, RemoveNode, RevokeKey
from raftbook.vocabulary.events import KeyEvent, NodeEvent
from raftbook.vocabulary.records import KeyRecord, NodeRecord
from raftbook.vocabulary.types import EventKind, Reason, Role

NS_PER_DAY: Final = 24 * 60 * 60 * 10**9


class NaiveKeys:
    def __init__(self, records: NaiveRecords, most_keys: int) -> None:
        self._records = records
        self._most_keys = most_keys
        self.keys: list[KeyRecord] = []

    def create(self, command: CreateKey) -> None:
        for key in self.keys:
            same = key.key_id == command.key_id or key.public_key == command.public_key
            refuse_unless(not same, Reason.KEY_EXISTS)
        if command.role is Role.ADMIN:
            refuse_unless(command.accounts == ("*",), Reason.INVALID_KEY)
        if command.role in (Role.TRADE, Role.MONEY):
            refuse_unless(len(command.accounts) > 0, Reason.INVALID_KEY)
        if len(self.keys) == self._most_keys:
            revoked = [(key.revoked_at, place) for place, key in enumerate(self.keys) if key.revoked_at is not None]
            refuse_unless(len(revoked) > 0, Reason.TOO_MANY_KEYS)
            del self.keys[min(revoked)[1]]
        self.keys.append(KeyRecord(*command[:5], created_at=self._records.time))
        self._records.tell(KeyEvent, EventKind.KEY_CREATED, self.keys[-1])

    def revoke(self, command: RevokeKey) -> None:
        places = [place for place, key in enumerate(self.keys) if key.key_id == command.key_id]
        refuse_unless(len(places) == 1, Reason.UNKNOWN_KEY)
        key = self.keys[places[0]]
        if key.revoked_at is None:
            good_admins = [other for other in self.keys if other.role is Role.ADMIN and other.revoked_at is None]
            refuse_unless(good_admins != [key], Reason.LAST_ADMIN_KEY)
            key = self.keys[places[0]] = key._replace(revoked_at=self._records.time)
        self._records.tell(KeyEvent, EventKind.KEY_REVOKED, key)


class NaiveNodes:
    def __init__(self, records: NaiveRecords) -> None:
        self._records = records
        self.nodes: list[NodeRecord] = []
        self.old_invitations: list[tuple[str, int]] = []
        self._voters: set[tuple[str, str | None]] = set()
        self._version = 0

    def add(self, command: AddNode) -> None:
        others = [node for node in self.nodes if node.node_id != command.node_id]
        if command.signing_key is not None:
            members = [node.node_id for node in self.nodes if node.removed_at is None]
            refuse_unless(command.node_id in members, Reason.UNKNOWN_NODE)
            keys = [node.signing_key for node in others if node.removed_at is None]
            refuse_unless(command.signing_key not in keys, Reason.NODE_EXISTS)
        addresses = [command.peer_address, command.api_address]
        taken = [address for node in others if node.removed_at is None for address in node[1:3]]
        refuse_unless(addresses[0] != addresses[1] and not {*addresses} & {*taken}, Reason.NODE_EXISTS)
        before = next((node for node in self.nodes if node.node_id == command.node_id), None)
        node = NodeRecord(*command[:4], added_at=self._records.log_index, invitation=command.invitation)
        if before is not None and before.removed_at is None:
            is_voter = command.is_voter or before.is_voter
            node = node._replace(added_at=before.added_at, is_voter=is_voter, invitation=before.invitation)
            node = node._replace(signing_key=command.signing_key or before.signing_key)
        if command.invitation is not None:
            invited = {other.invitation for other in others}
            if self._records.feature_level >= 4:
                invited |= {old.invitation for old in self.nodes if old.removed_at is not None}
                invited |= {invitation for invitation, _ in self.old_invitations}
            is_new = node.invitation == command.invitation and command.invitation not in invited
            refuse_unless(is_new, Reason.NODE_EXISTS)
        if node.is_voter:
            self._refuse_tenth_voter(command.node_id)
        if before is not None:
            self._keep_invitation(before)
            self.nodes[self.nodes.index(before)] = node
        else:
            if len(self.nodes) == 100:
                removed = [
                    (old.removed_at, place) for place, old in enumerate(self.nodes) if old.removed_at is not None
                ]
                refuse_unless(len(removed) > 0, Reason.TOO_MANY_NODES)
                self._keep_invitation(self.nodes[min(removed)[1]])
                del self.nodes[min(removed)[1]]
            self.nodes.append(node)
        self._records.tell(NodeEvent, EventKind.NODE_ADDED, self._with_version(self.nodes.index(node)))

    def _with_version(self, place: int) -> NodeRecord:
        voters = {(node.node_id, node.signing_key) for node in self.nodes if node.is_voter}
        if voters != self._voters and any(key is not None for _, key in voters):
            self._version += 1
        self._voters = voters
        self.nodes[place] = self.nodes[place]._replace(voters_version=self._version or None)
        return self.nodes[place]

    def _keep_invitation(self, replaced: NodeRecord) -> None:
        if self._records.feature_level < 4 or replaced.removed_at is None or replaced.invitation is None:
            return
        if len(self.old_invitations) == self._records.closed_orders_kept:
            refuse_unless(self._records.time - self.old_invitations[0][1] > NS_PER_DAY, Reason.TOO_MANY_NODES)
            del self.old_invitations[0]
        self.old_invitations.append((replaced.invitation, self._records.time))

    def promote(self, command: PromoteNode) -> None:
        place = self._place(command)
        refuse_unless(self.nodes[place].removed_at is None, Reason.UNKNOWN_NODE)
        self._refuse_tenth_voter(command.node_id)
        self.nodes[place] = self.nodes[place]._replace(is_voter=True)
        self._records.tell(NodeEvent, EventKind.NODE_PROMOTED, self._with_version(place))

    def remove(self, command: RemoveNode) -> None:
        place = self._place(command)
        if self.nodes[place].removed_at is None:
            voters = [node.node_id for node in self.nodes if node.is_voter]
            refuse_unless(voters != [command.node_id], Reason.LAST_VOTER)
            self.nodes[place] = self.nodes[place]._replace(is_voter=False, removed_at=self._records.log_index)
            self._with_version(place)
        self._records.tell(NodeEvent, EventKind.NODE_REMOVED, self.nodes[place])

    def _place(self, command: PromoteNode | RemoveNode) -> int:
        places = [place for place, node in enumerate(self.nodes) if node.node_id == command.node_id]
        refuse_unless(len(places) == 1, Reason.UNKNOWN_NODE)
        return places[0]

    def _refuse_tenth_voter(self, node_id: str) -> None:
        voters = {node.node_id for node in self.nodes if node.is_voter}
        refuse_unless(len(voters | {node_id}) <= 9, Reason.TOO_MANY_VOTERS)
