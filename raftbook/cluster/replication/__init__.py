"""The ordered log: PySyncObj's Raft, made safe, behind a small interface.

    syncobj              PySyncObj without the parts that are replaced: the only file that imports it
    raft_core            what is left of it, under plain names
    guard                pure decisions: what of an append may reach the core, what an answer may claim
    elections            pre-vote, vote counting, who may vote, and how a leader hands over
    replicator           what the leader sends to each follower, and what their answers mean
    snapshot_transfer    a snapshot on its way to a follower that is too far behind for the log
    outbox               messages that wait until what they promise is on disk
    electorate           who votes, who else gets the log, and which of them are connected
    membership           the lists of voters in the log, and a leader's next change of them
    commit_notices       when a leader tells the other voters that entries are committed
    sync_watch           notices a disk that hangs
    applier              gives committed entries to the state
    voter_side           a member as a voter and a candidate
    follower_side        a member as a follower
    leader_side          a member as the leader
    raft_node            one member of the ordered log: it gives each message to one of these sides
    ordered_log          how a member stands, and what it feeds: all that the rest of the node sees of it
    sequencer            what waits in the intake becomes entries

    journal              the core's view of the log, kept in memory and written to the write-ahead log

    storage/             the write-ahead log in segments of records, snapshots, and the space on the disk
    network/             messages, their frames, the connections to peers, and the id that binds them to a cluster

PYSYNCOBJ.md says why so little of PySyncObj is used as it stands.
"""

from __future__ import annotations
