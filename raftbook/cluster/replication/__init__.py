"""The replicated log: PySyncObj's Raft core, with raftbook's own storage, network and safety checks.

    syncobj              disables the replaced parts of PySyncObj; the only file that imports it
    raft_core            wraps the remaining core in plain names
    guard                pure decisions: what a follower knows of a leader, and the check of its appends
    elections            pre-vote, vote counting, the right to vote, and leadership transfer
    replicator           tracks each follower's progress, and sends it entries
    snapshot_transfer    sends a snapshot to a follower that is too far behind for the log
    outbox               holds votes and acknowledgements until the log is on disk
    electorate           the current voters and observers, and which of them are connected
    membership           membership changes: the lists of voters in the log, and the next safe change
    commit_notices       decides when a leader tells the other voters that entries are committed
    sync_watch           times the syncs, to notice a disk that is slow or hangs
    applier              applies committed entries to the state
    voter_side           a member as a voter and a candidate
    follower_side        a member as a follower
    leader_side          a member as the leader
    raft_node            one member's Raft: it dispatches each message to one of these sides
    ordered_log          the settings, status and interfaces that the rest of the node uses
    sequencer            packs the intake's waiting commands into entries
    journal              the core's view of the log, kept in memory and written to the write-ahead log
    storage/             the write-ahead log, snapshots, and disk space
    network/             messages, their frames, the connections to peers, and the cluster id

PYSYNCOBJ.md says why so little of PySyncObj is used as it stands.
"""
