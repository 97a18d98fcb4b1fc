# Alerts for kvorum. Targets need the labels job="kvorum" and `cluster`: see prometheus.yml.
# Each shard needs its own value of `cluster`.
# critical: requests are rejected, or data is at risk. warning: one more failure may cause that.
# The annotations `condition` and `description` also appear in docs/reference/metrics.md.
groups:
  - name: kvorum
    rules:
      - alert: KvorumNoLeader
        # A node that does not respond counts as one without a leader.
        expr: max by (cluster) (kvorum_has_leader or 0 * up{job="kvorum"}) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          condition: No node reports a leader.
          summary: 'No node of {{ $labels.cluster }} reports a leader, so writes and reads fail.'
          description: Start the voters that are down, or repair the network between them; kvorum status shows which are down.

      - alert: KvorumNoTargets
        # The other rules need a target. With service discovery, a deleted or pending pod is not a target.
        expr: |
          count by (cluster) (count_over_time(up{job="kvorum"}[1d])) unless count by (cluster) (up{job="kvorum"})
            or on () absent(up{job="kvorum"})
        for: 2m
        labels:
          severity: critical
        annotations:
          condition: No nodes are discovered, or none of a cluster that was seen in the last day.
          summary: 'Prometheus discovers no node of {{ or $labels.cluster "any kvorum cluster" }}.'
          description: Start the nodes, or repair the service discovery; silence this for a day after retiring a cluster.

      - alert: KvorumWritesRefused
        expr: sum by (cluster, reason) (rate(kvorum_refused_requests_total{reason=~"memory_full|disk_full|busy"}[1m])) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          condition: Requests are rejected for memory_full, disk_full or busy.
          summary: '{{ $labels.cluster }} rejects {{ $value | printf "%.2f" }} requests per second: {{ $labels.reason }}.'
          description: For memory_full delete keys or raise the limit; for disk_full free disk space; for busy reduce the requests in flight.

      - alert: KvorumNodeDown
        expr: up{job="kvorum"} == 0 or kvorum_ready == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          condition: A node is down or not ready.
          summary: '{{ $labels.instance }} of {{ $labels.cluster }} does not respond, or cannot serve clients.'
          description: Start the node; if it runs, its /readyz shows what it is waiting for.

      - alert: KvorumMemberBehind
        # In a cluster without writes, a disconnected member is not missing any entries.
        expr: |
          count by (cluster, peer) (
            kvorum_peer_lag_seconds > 5 or (kvorum_peer_lag_seconds and kvorum_peer_connected == 0)
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          condition: A member lags by more than 5 s, or is silent.
          summary: '{{ $labels.peer }} of {{ $labels.cluster }} is more than 5 s behind its leader, or does not respond to it.'
          description: Check the process, disk and network of the member; restart no other node until it has caught up.

      - alert: KvorumLeaderUnstable
        # A rolling restart causes leadership transfers, which learners count with the reason "unknown".
        # The threshold is 2.5 because increase() does not return whole numbers.
        expr: |
          max by (cluster) (
            sum without (reason) (increase(kvorum_leader_changes_total{reason!~"handover|unknown"}[15m]))
          ) > 2.5
        for: 1m
        labels:
          severity: warning
        annotations:
          condition: There were three unplanned leader changes in 15 minutes.
          summary: '{{ $labels.cluster }} has lost its leader {{ $value | printf "%.0f" }} times in 15 minutes.'
          description: Read the reasons in the logs ("no leader"); on slow disks or links start all nodes with a longer --heartbeat.

      - alert: KvorumDiskFilling
        # The next snapshot is written before the previous one is removed, so both must fit.
        expr: |
          kvorum_disk_free_bytes < 0.1 * kvorum_disk_size_bytes
            or kvorum_disk_free_bytes < 2 * (kvorum_disk_needed_bytes + kvorum_snapshot_bytes)
        for: 5m
        labels:
          severity: warning
        annotations:
          condition: The free space is below 10 %, or below 128 MiB plus twice the size of the snapshots.
          summary: '{{ $labels.instance }} of {{ $labels.cluster }} has {{ $value | humanize1024 }}B of disk space left.'
          description: Free or add space in the file system of --data-dir; never delete files of the log or snapshots.

      - alert: KvorumMemoryFilling
        # Uses the alarms instead of a ratio of bytes, because a cache that evicts keys is meant to be full.
        expr: max by (cluster) (kvorum_alarm{alarm=~"memory-nearly-full|memory-full"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          condition: The alarm memory-nearly-full or memory-full is raised.
          summary: 'The data of {{ $labels.cluster }} uses more than 80 % of its limit, and no key may be evicted.'
          description: Delete keys, set a maxmemory-policy, or raise maxmemory or --memory; kvorum status shows which limit applies.

      - alert: KvorumDiskSlow
        expr: histogram_quantile(0.5, rate(kvorum_fsync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          condition: The median sync takes more than 100 ms.
          summary: 'Most syncs of the log take more than 100 ms on {{ $labels.instance }} of {{ $labels.cluster }}.'
          description: Find what else uses the disk (iostat -x), or move --data-dir to a faster one.

      - alert: KvorumNodeStalls
        expr: rate(kvorum_event_loop_delay_seconds_sum[5m]) > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          condition: The event loop is blocked more than half of the time.
          summary: '{{ $labels.instance }} of {{ $labels.cluster }} has a blocked event loop {{ $value | humanizePercentage }} of the time.'
          description: Look for long commands with SLOWLOG GET; if there are none, check the CPU limit and swapping.

      - alert: KvorumBackupOverdue
        expr: max by (cluster) (kvorum_alarm{alarm="backup-overdue"}) == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          condition: The alarm backup-overdue is raised.
          summary: 'A scheduled backup of {{ $labels.cluster }}, or the archive of its log, is overdue.'
          description: Run kvorum status for the age and the errors, and kvorum doctor to test --backup-to.

      - alert: KvorumMoveFailed
        expr: max by (cluster) (increase(kvorum_shard_moves_ended_total{outcome="failed"}[15m])) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          condition: A slot migration has failed.
          summary: 'A slot migration to {{ $labels.cluster }} has failed; the slots stay with the source shard.'
          description: Read the reason in kvorum shard status, and retry the migration.

      - alert: KvorumMoveStuck
        expr: |
          max by (cluster) (
            sum without (state) (kvorum_shard_moves) > 0 and changes(kvorum_shard_move_copied_bytes[5m]) == 0
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          condition: A slot migration has copied nothing for 5 minutes.
          summary: 'A slot migration to {{ $labels.cluster }} has copied nothing for 5 minutes.'
          description: Run kvorum shard status, which shows what the migration is waiting for.

      - alert: KvorumTransactionOpen
        # Uses the alarm instead of the age, because a large transaction may hold its locks for longer.
        expr: max by (cluster) (kvorum_alarm{alarm="transaction-open"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          condition: The alarm transaction-open is raised.
          summary: 'A transaction across shards stays open in {{ $labels.cluster }}, so requests for its slots fail.'
          description: Run kvorum status, which names the coordinator shard; start that shard, or repair the network to it.

      - alert: KvorumLiveTransfer
        expr: max by (cluster) (kvorum_alarm{alarm="live-transfer"}) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          condition: The alarm live-transfer is raised.
          summary: 'A live import or export of {{ $labels.cluster }} has stopped or is far behind, or the data has moved to Redis.'
          description: Run kvorum status, which shows the cause and the command that continues or ends the transfer.

      - alert: KvorumAlarm
        # Every alarm that the rules above do not cover.
        expr: kvorum_alarm{alarm!~"no-leader|memory-nearly-full|memory-full|member-silent|backup-overdue|transaction-open|live-transfer"} == 1
        for: 2m
        labels:
          severity: '{{ if eq $labels.level "error" }}critical{{ else }}warning{{ end }}'
        annotations:
          condition: An alarm is raised that no other alert covers.
          summary: '{{ $labels.instance }} of {{ $labels.cluster }} raises the alarm {{ $labels.alarm }}.'
          description: Run kvorum status, which shows the alarm with its figures and its remedy.
