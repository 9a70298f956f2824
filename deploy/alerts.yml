# Alert rules for Prometheus. A test checks that nodes have every metric used here (tests/deploy/test_monitoring.py).
# `alerting` in prometheus.yml says where alerts go.
groups:
  - name: raftbook
    rules:
      - alert: RaftbookNodeDown
        expr: up{job="raftbook"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} does not answer"
          description: "Orders are executed as long as a majority of the nodes runs. Read the node's log and start the node again. If its files are damaged, run `raftbook node rebuild`."

      - alert: RaftbookNoLeader
        expr: max by (job) (raftbook_has_leader) == 0 or absent(raftbook_has_leader)
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "There is no leader, so no order is executed"
          description: "A majority of the nodes must run and reach each other. `raftbook cluster status` shows which nodes are missing."

      # Every reason of /v1/needs, except those with a rule of their own. The average also catches one that comes and goes.
      - alert: RaftbookNeedsOperator
        expr: max by (job, reason) (avg_over_time(raftbook_needs{reason!~"no_leader|disk_full|orders_refused|history_fails|history_filling|wrong_clock"}[5m])) > 0.3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The venue needs an operator: {{ $labels.reason }}"
          description: "`raftbook cluster status --check` names the node or the instrument, the cause, and what to do."

      - alert: RaftbookCertificateExpires
        expr: raftbook_certificate_expiry_timestamp_seconds - time() < 7 * 24 * 3600
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Then no client or peer can connect. Run `raftbook certs renew NAME`, and follow its advice."

      - alert: RaftbookNodeWithoutLeader
        expr: raftbook_has_leader == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} has no connection to a leader"
          description: "Orders sent to this node stay `pending`. If it does not reach the other nodes within a few seconds, they expire. Check its network."

      - alert: RaftbookStatesDiffer
        expr: max by (instance) (raftbook_differing_peers) > 0
        labels: {severity: critical}
        annotations:
          summary: "The state of node {{ $labels.instance }} differs from that of another node"
          description: "The node that differs from most others halts by itself. `raftbook verify` names it. Keep a copy of its folder, then run `raftbook node rebuild`."

      - alert: RaftbookElectionsKeepComing
        expr: increase(raftbook_leader_changes_total[10m]) > 4
        labels: {severity: warning}
        annotations:
          summary: "The leader changes too often"
          description: "A machine or a disk is too slow, or the network loses packets. Check raftbook_longest_stall_seconds and raftbook_log_sync_seconds."

      - alert: RaftbookNodeLags
        expr: max by (job) (raftbook_commit_index) - on (job) group_right () raftbook_applied_index > 10000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} is {{ $value }} log entries behind"
          description: "Its order books are out of date. It catches up by itself, unless its machine is too slow."

      - alert: RaftbookStorageFull
        expr: raftbook_storage_full == 1
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} takes no orders because its disk is full"
          description: "Free some space on the disk with its data folder. The node then takes orders again by itself."

      - alert: RaftbookOrdersRefused
        expr: raftbook_needs{reason="orders_refused"} > 0
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} takes no new orders, to keep its past trades"
          description: "Its disk is nearly full, or its history fails. `raftbook cluster status` names the cause."

      - alert: RaftbookHistoryFails
        expr: raftbook_history_failing == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The history of node {{ $labels.instance }} does not work"
          description: "Orders are executed, but this node cannot answer for fills, past orders and candles. `raftbook cluster status` says why."

      - alert: RaftbookHistoryFillsUp
        expr: raftbook_needs{reason="history_filling"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The history of node {{ $labels.instance }} is nearly full"
          description: "When it is full, its oldest trades go, or trading stops. `raftbook cluster status` says when, and what helps."

      - alert: RaftbookDiskFillsUp
        expr: predict_linear(raftbook_disk_free_bytes[6h], 24 * 3600) < 0 and raftbook_storage_full == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of node {{ $labels.instance }} will be full within a day"
          description: "Free some space, or use a larger disk."

      - alert: RaftbookSyncsAreSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(raftbook_log_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of node {{ $labels.instance }} needs {{ $value | humanizeDuration }} for a sync (p99)"
          description: "Every order waits for a sync. Use a faster disk, or one that other programs do not use."

      - alert: RaftbookOrdersAreSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(raftbook_submit_to_report_seconds_bucket[5m]))) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Orders at node {{ $labels.instance }} take {{ $value | humanizeDuration }} (p99)"
          description: "Check which of these metrics has grown too: raftbook_log_sync_seconds, raftbook_entry_submissions, raftbook_intake_submissions or raftbook_longest_stall_seconds."

      - alert: RaftbookIntakeGrows
        expr: raftbook_intake_submissions > 50000
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} commands wait at node {{ $labels.instance }}"
          description: "Clients send faster than the cluster executes, or there is no leader. From `intake_max_items` on, the node refuses commands with `busy`."

      - alert: RaftbookLoopStalls
        expr: delta(raftbook_longest_stall_seconds[10m]) > 0.25
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} did nothing for longer than ever since its start"
          description: "Its machine is swapping or overloaded, or writing a snapshot took too long."

      - alert: RaftbookSubscribersAreCutOff
        expr: increase(raftbook_feed_dropped_subscribers_total[10m]) > 10
        labels: {severity: warning}
        annotations:
          summary: "Subscribers of node {{ $labels.instance }} read too slowly"
          description: "The node closes their connections, and they continue where they stopped. They should subscribe to fewer feeds, or use `interval_ms`."

      - alert: RaftbookServerErrors
        expr: sum by (instance, route) (increase(raftbook_http_requests_total{status="500"}[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.route }} at node {{ $labels.instance }} failed with an internal error"
          description: "The node's log has the details at level `error`, and the id of the request at level `info`."

      - alert: RaftbookClockIsWrong
        expr: max by (job, clock_of) (abs(raftbook_clock_ahead_seconds)) > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of node {{ $labels.clock_of }} is wrong by {{ $value | humanizeDuration }}"
          description: "Check that NTP runs on its machine. Orders are not affected as long as most clocks are correct."

      - alert: RaftbookLogTimeIsAhead
        expr: max by (job) (raftbook_log_time_ahead_seconds) > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Log time is {{ $value | humanizeDuration }} ahead of the nodes' clocks"
          description: "Most clocks were ahead for a while. Until the correct clocks catch up, commands whose own `not_after` is before log time are refused."

      - alert: RaftbookFixReportsPileUp
        expr: max by (job) (raftbook_fix_waiting_reports_ratio) > 0.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Unsent reports fill {{ $value | humanizePercentage }} of the pool that FIX sessions have for them"
          description: "When it is full, the session with the most loses them. `raftbook fix sessions` shows that session. Ask its client to log on and read, or run `raftbook fix forget` if nobody needs it."
