"""The faults of PySyncObj 0.3.17 that are shown here, each by scenarios of the stock library and by what raftbook does.

Rows are those of raftbook/cluster/replication/PYSYNCOBJ.md. What that table says of the stock library is held
by a test beside each scenario: should a later release mend a fault, that test fails, and raftbook's remedy can be
looked at again.
"""

from typing import NamedTuple


class Fault(NamedTuple):
    row: int
    what: str
    scenarios: tuple[str, ...]
    """Of stock PySyncObj, as module.function of this folder."""
    raftbook: tuple[str, ...]
    """Tests, as pytest names them, from the folder of all tests."""


_HERE = "cluster/replication/pysyncobj_faults"
_LOG = "cluster/replication/storage/test_write_ahead_log.py"
_RAFT_NODE = "cluster/replication/test_raft_node.py"
_TRANSPORT = "cluster/replication/network/test_transport.py"
_FAILOVER = "system/test_failover.py"
_PARTITIONS = "system/test_partitions.py"

FAULTS = (
    Fault(
        1,
        "acknowledgements of a pipeline set the leader back; what it sends again truncates what is committed",
        ("stock_replication.pipelined_acknowledgements", "stock_replication.slow_round_trip"),
        (
            f"{_HERE}/test_replication.py::TestPipelinedAcknowledgements::test_raftbook_keeps_acknowledged_entries_with_pipelined_appends",
            "cluster/replication/test_guard.py::test_a_heartbeat_confirms_a_log_match_only_up_to_its_previous_index",
            f"{_RAFT_NODE}::TestReplication::test_late_and_repeated_acknowledgements_change_nothing",
        ),
    ),
    Fault(
        2,
        "a message of the snapshot path commits a tail that nobody compared",
        ("stock_replication.snapshot_path",),
        (
            f"{_HERE}/test_replication.py::TestCatchUpBySnapshot::test_raftbook_replaces_uncommitted_entries_on_a_former_leader_with_a_snapshot",
            f"{_HERE}/test_replication.py::TestCatchUpBySnapshot::test_a_heartbeat_without_a_previous_entry_commits_nothing",
        ),
    ),
    Fault(
        3,
        "acknowledgements carry no term",
        ("stock_replication.stale_acknowledgements",),
        (
            f"{_HERE}/test_replication.py::TestStaleAcknowledgements::test_raftbook_ignores_acknowledgements_of_an_earlier_term",
            "cluster/replication/network/test_frames.py::test_a_frame_of_another_connection_is_refused",
        ),
    ),
    Fault(
        4,
        "nothing is ever synced",
        ("stock_storage.no_sync",),
        (
            f"{_HERE}/test_storage.py::TestMissingFsync::test_raftbook_keeps_a_committed_entry_when_all_nodes_lose_power",
            f"{_RAFT_NODE}::TestReplication::test_nothing_is_committed_while_the_disks_of_a_majority_stall",
            f"{_RAFT_NODE}::TestReplication::test_nothing_is_committed_while_the_disk_of_the_leader_stalls",
            "cluster/replication/storage/test_disk.py::test_the_disk_syncs_only_with_durability_fsync",
        ),
    ),
    Fault(
        5,
        "a torn file of term and vote is read as term 0, and the node votes twice",
        ("stock_storage.torn_meta_file",),
        (
            f"{_HERE}/test_storage.py::TestVoteDurability::test_raftbook_remembers_a_vote_that_it_gave",
            f"{_LOG}::test_truncating_the_last_segment_anywhere_recovers_an_earlier_state",
        ),
    ),
    Fault(
        6,
        "the commit index exceeds the log after a loss of power, and a leader commits alone",
        ("stock_replication.commit_index_past_log",),
        (
            f"{_HERE}/test_replication.py::TestCommitIndexPastTheLog::test_raftbook_commits_nothing_on_an_isolated_restarted_leader",
        ),
    ),
    Fault(
        7,
        "a flipped bit of the journal or of a dump is taken for the truth",
        ("stock_storage.flipped_bit", "stock_storage.altered_dump"),
        (
            f"{_LOG}::test_any_flipped_bit_in_synced_log_records_is_detected",
            "cluster/replication/storage/test_snapshot_store.py::test_a_snapshot_with_any_flipped_bit_or_truncation_is_reported_as_damaged",
            "system/test_bad_start.py::test_start_fails_on_a_corrupt_log_and_suggests_a_rebuild",
        ),
    ),
    Fault(
        7,
        "offsets have 32 bits: behind 4 GiB orders are executed and not kept",
        ("stock_storage.beyond_4_gib",),
        (f"{_LOG}::test_a_log_is_recovered_across_many_segments",),
    ),
    Fault(
        8,
        "compaction rewrites the journal in place; a kill meanwhile loses what was acknowledged",
        ("stock_storage.killed_while_compacting",),
        (
            f"{_HERE}/test_storage.py::TestCompaction::test_raftbook_loses_nothing_if_killed_at_any_point_of_compaction",
            "cluster/replication/storage/test_write_ahead_log_crashes.py::test_durable_records_survive_power_loss_after_every_disk_operation",
            "system/test_catch_up.py::test_all_nodes_recover_from_a_kill_during_compaction",
        ),
    ),
    Fault(
        9,
        "a full disk is a SIGBUS, or memory ahead of the file",
        ("stock_storage.full_disks_of_followers", "stock_storage.full_disk_of_memory_map"),
        (
            f"{_HERE}/test_storage.py::TestFullDisk::test_raftbook_never_reports_a_failed_write_as_durable",
            "cluster/replication/storage/test_disk.py::test_a_write_to_a_full_disk_advises_freeing_space",
            "cluster/node/test_storage.py::TestLogWriter::test_a_disk_that_fails_halts_the_node",
        ),
    ),
    Fault(
        10,
        "a snapshot that does not load is answered with success",
        ("stock_replication.bad_snapshot",),
        (
            f"{_HERE}/test_replication.py::TestBadSnapshot::test_raftbook_discards_a_damaged_snapshot_and_keeps_its_state",
            "cluster/replication/test_snapshot_transfer.py::test_an_assembled_snapshot_with_a_wrong_digest_is_dropped",
        ),
    ),
    Fault(
        11,
        "after an exception a command is executed twice, or for ever",
        ("stock_commands.raising_callback", "stock_commands.raising_command"),
        (
            f"{_HERE}/test_commands.py::TestExceptionsWhileApplying::test_raftbook_propagates_an_exception_from_applying_an_entry",
            "serving/process/test_runner.py::test_an_exception_in_a_callback_halts_the_node",
        ),
    ),
    Fault(
        12,
        "the answer to a request of an earlier process is taken for that to a new one",
        ("stock_commands.late_reply",),
        (f"{_HERE}/test_commands.py::TestCommandReplies::test_raftbook_answers_a_request_only_after_executing_it",),
    ),
    Fault(
        12,
        "a command is said to have failed, and is executed",
        ("stock_commands.failure_of_what_is_executed",),
        (
            f"{_HERE}/test_commands.py::TestCommandReplies::test_raftbook_reports_the_outcome_of_a_command_across_a_leader_change",
            f"{_FAILOVER}::test_orders_whose_node_dies_before_it_answers_are_executed_once",
        ),
    ),
    Fault(
        12,
        "what a snapshot covers is never answered",
        ("stock_commands.callback_lost_over_snapshot",),
        ("cluster/node/test_publisher.py::test_installing_a_snapshot_ends_the_wait_for_the_submissions_it_includes",),
    ),
    Fault(
        12,
        "a command that could not be sent is forgotten",
        ("stock_commands.failed_send",),
        (
            f"{_HERE}/test_commands.py::TestCommandReplies::test_raftbook_sends_a_pending_command_after_reconnecting",
            f"{_PARTITIONS}::test_orders_pending_at_a_partitioned_follower_are_decided_when_it_reconnects",
        ),
    ),
    Fault(
        13,
        "bytes of strangers and of every file are unpickled, and so may run anything",
        ("stock_sockets.unpickled",),
        (
            f"{_HERE}/test_sockets.py::TestPickle::test_raftbook_treats_a_pickle_in_the_log_as_opaque_bytes",
            f"{_HERE}/test_sockets.py::TestPickle::test_no_pysyncobj_entry_type_makes_raftbook_unpickle_its_payload",
            f"{_HERE}/test_sockets.py::TestPickle::test_raftbook_source_never_uses_pickle_or_eval",
            f"{_TRANSPORT}::test_a_connection_that_does_not_start_with_a_hello_is_closed_at_once",
            "cluster/replication/network/test_messages.py::test_random_bytes_either_decode_as_a_valid_message_or_raise_a_protocol_error",
        ),
    ),
    Fault(
        14,
        "a node is who it says it is, and so is an administrator",
        ("stock_sockets.self_declared_peer", "stock_sockets.served_strangers"),
        (
            "cluster/replication/network/test_transport_tls.py::test_a_node_with_a_missing_or_wrong_certificate_cannot_connect",
            f"{_TRANSPORT}::test_an_incompatible_hello_is_refused_with_the_reason",
            f"{_TRANSPORT}::test_a_peer_that_stops_its_handshake_after_the_hello_never_counts_as_connected",
        ),
    ),
    Fault(
        15,
        "idle connections never expire",
        ("stock_sockets.idle_connections",),
        (
            f"{_TRANSPORT}::test_a_silent_connection_is_closed_at_the_handshake_timeout",
            f"{_TRANSPORT}::test_idle_unidentified_connections_do_not_lock_out_a_peer",
        ),
    ),
    Fault(
        15,
        "without a file descriptor left the node stops to listen, for good",
        ("stock_sockets.no_descriptor_left",),
        (
            f"{_HERE}/test_sockets.py::TestConnections::test_raftbook_keeps_listening_after_running_out_of_descriptors",
            "serving/process/test_runner.py::test_running_out_of_descriptors_in_accept_does_not_halt_the_node",
        ),
    ),
    Fault(
        16,
        "any number of members is added at once, before any of them is committed",
        ("stock_elections.four_adds_at_once",),
        (
            f"{_HERE}/test_elections.py::TestMembershipChanges::test_raftbook_ignores_pysyncobj_membership_entries_in_the_log",
        ),
    ),
    Fault(
        17,
        "votes are counted as they come, whoever they are of",
        ("stock_elections.vote_counted_twice",),
        (
            f"{_RAFT_NODE}::TestElections::test_a_duplicate_vote_counts_only_once",
            "cluster/replication/test_raft_node_snapshots.py::test_an_election_counts_each_voter_once",
        ),
    ),
    Fault(
        17,
        "who comes back with a higher term unseats a leader whose majority was never in doubt",
        ("stock_elections.rejoining_minority",),
        (
            f"{_HERE}/test_elections.py::TestRejoiningAfterPartition::test_raftbook_keeps_its_leader_when_a_minority_rejoins",
            "cluster/replication/test_leadership.py::TestRejoiningAfterPartition::test_a_follower_cut_off_from_only_the_leader_does_not_unseat_it",
        ),
    ),
    Fault(
        18,
        "a leader that is cut off goes on as one for half a minute, and what is read there is out of date",
        ("stock_elections.two_leaders",),
        (
            f"{_HERE}/test_elections.py::TestPartitionedLeader::test_a_partitioned_raftbook_leader_steps_down_within_the_fallback_timeout",
            f"{_PARTITIONS}::test_a_minority_serves_only_local_reads_and_the_majority_serves_current_reads",
        ),
    ),
    Fault(
        19,
        "the last piece of a large entry is marked too early, and the follower fails on a healthy order",
        ("stock_replication.premature_finish",),
        (f"{_HERE}/test_replication.py::TestLargeEntries::test_raftbook_replicates_large_entries_intact",),
    ),
    Fault(
        19,
        "for a follower that is far behind every send copies the whole log",
        ("stock_replication.whole_log_in_every_send",),
        (
            f"{_HERE}/test_replication.py::TestLaggingFollower::test_raftbook_sends_a_backlog_in_bounded_appends",
            "cluster/replication/test_journal.py::test_a_batch_holds_as_many_entries_as_fit_its_byte_limit_but_at_least_one",
        ),
    ),
    Fault(
        20,
        "all that is committed is executed in one tick, and heartbeats wait",
        ("stock_commands.long_replay",),
        (f"{_HERE}/test_commands.py::TestLongLogReplay::test_raftbook_replays_in_slices_to_leave_time_for_heartbeats",),
    ),
    Fault(
        21,
        "the order of sends depends on the hash seed",
        ("stock_replication.order_of_sends",),
        ("extras/simulator/test_lives.py::test_a_simulation_does_not_depend_on_the_python_hash_seed",),
    ),
    Fault(
        22,
        "while a dump is being written the leader sends empty messages until its clock stops it",
        ("stock_replication.empty_snapshot_messages",),
        (
            f"{_HERE}/test_replication.py::TestReplicationWhileWritingASnapshot::test_raftbook_sends_the_previous_snapshot_while_writing_the_next",
        ),
    ),
)
