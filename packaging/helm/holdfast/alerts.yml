# Alert rules for Holdfast's metrics port. They expect the job name of prometheus.yml.
groups:
  - name: Holdfast availability
    rules:
      - alert: HoldfastDown
        expr: up{job="holdfast"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "Check the process, its log and the network."
      - alert: HoldfastNotResponding
        expr: redis_up == 0 or holdfast_proxy_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The event loop of {{ $labels.instance }} does not answer"
          description: "Look for a slow command or a swapping host."
      - alert: HoldfastNotReady
        expr: holdfast_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not been ready for 10 minutes"
          description: "/readyz on its metrics port gives the reason."
      - alert: HoldfastBusyScript
        expr: holdfast_script_busy == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A script blocks {{ $labels.instance }}"
          description: "Run SCRIPT KILL or FUNCTION KILL."
      - alert: HoldfastRejectedConnections
        expr: increase(redis_rejected_connections_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects connections"
          description: "Check maxclients and protected mode."
      - alert: HoldfastCertificateExpiring
        expr: holdfast_tls_certificate_expires_in_seconds{serial!="none"} < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days"
          description: "Replace it: see docs/operate/security.md."

  - name: Holdfast memory and persistence
    rules:
      - alert: HoldfastMemoryNearLimit
        expr: |
          redis_memory_used_bytes / (redis_memory_max_bytes > 0) > 0.9
          and on (instance) redis_instance_info{maxmemory_policy="noeviction"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses over 90% of maxmemory and does not evict"
          description: "Raise maxmemory or delete keys before writes are rejected."
      - alert: HoldfastMemoryFillingUp
        expr: |
          predict_linear(redis_memory_used_bytes[1h], 4 * 3600) > (redis_memory_max_bytes > 0)
          and on (instance) redis_instance_info{maxmemory_policy="noeviction"}
          and on (instance) redis_uptime_in_seconds > 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will reach maxmemory within four hours at its present growth"
          description: "Find the largest keys with holdfast doctor --keys, or raise maxmemory."
      - alert: HoldfastAofWriteFailing
        expr: redis_aof_last_write_status == 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its AOF and rejects writes"
          description: "Free disk space or repair the disk."
      - alert: HoldfastSnapshotFailing
        expr: redis_rdb_last_bgsave_status == 0 or redis_aof_last_bgrewrite_status == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The last snapshot or AOF rewrite of {{ $labels.instance }} failed"
          description: "Its log gives the cause."

  - name: Holdfast replication
    rules:
      - alert: HoldfastReplicationLinkDown
        expr: redis_master_link_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not replicating from its primary"
          description: "Check INFO replication and both logs."
      - alert: HoldfastReplicaLagging
        expr: |
          -redis_connected_slave_offset_bytes{slave_state="online"}
          + on (instance) group_left redis_master_repl_offset > 64 * 1024 * 1024
          or redis_connected_slave_lag_seconds > 10
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A replica of {{ $labels.instance }} lags by over 64 MiB or 10 seconds"
          description: "A failover would lose those writes. Check the replica and the network."
      - alert: HoldfastRepeatedFullResyncs
        expr: increase(redis_replica_resyncs_full[30m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has served several full resyncs in 30 minutes"
          description: "Increase repl-backlog-size or the output buffer limit of replicas."
      - alert: HoldfastReplicaNeedsAttention
        expr: holdfast_replica_diverged + holdfast_replica_refusing_resync + holdfast_replica_sync_error > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has diverged, refuses to resync or cannot load a snapshot"
          description: "INFO replication gives the cause: see docs/reference/messages.md."

  - name: Holdfast lossless mode
    rules:
      - alert: HoldfastLosslessUnavailable
        expr: holdfast_lossless_info{state=~"blocked|lost"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The shard of {{ $labels.instance }} is {{ $labels.state }} and rejects commands"
          description: "lossless_reason in INFO gives the cause: see docs/reference/metrics.md."
      - alert: HoldfastLosslessUnguarded
        expr: holdfast_lossless_info{state="unguarded"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A failover of {{ $labels.instance }} could bypass the witnesses"
          description: "A replica has no lossless mode. holdfast doctor names it."
      - alert: HoldfastLosslessSingleCopy
        expr: holdfast_lossless_copies == 1 and holdfast_lossless_serving == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $labels.instance }} has the latest writes of its shard"
          description: "No replica can be promoted. Restart or add one."
      - alert: HoldfastLosslessReplicaOutOfSync
        expr: holdfast_lossless_copies <= redis_connected_slaves and holdfast_lossless_serving == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A replica of {{ $labels.instance }} is connected but not in the in-sync set"
          description: "holdfast lossless status names it. Check its link, CPU and disk."
      - alert: HoldfastCopiesDiffer
        expr: >-
          holdfast_lossless_difference_age_seconds
          and on (job, instance) holdfast_lossless_copies_differ == 1
          and on (job, instance) holdfast_lossless_serving == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The copies on {{ $labels.servers }} differ in {{ $labels.keys }}"
          description: "No majority agrees, so none is repaired: see docs/operate/outages.md."
      - alert: HoldfastCopyOutvoted
        expr: >-
          holdfast_lossless_difference_age_seconds < 3000
          and on (job, instance) holdfast_lossless_copies_differ == 0
          and on (job, instance) holdfast_lossless_serving == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.servers }} has differed from the other copies in {{ $labels.keys }}"
          description: "Test the memory and the disk of that host: see docs/operate/outages.md."
      - alert: HoldfastDeploymentWaiting
        expr: holdfast_deployment_info{state="waiting"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The manager cannot bring the deployment of {{ $labels.instance }} to its declared state"
          description: "deployment_step in INFO deployment names the cause."
      - alert: HoldfastSickHost
        expr: holdfast_lossless_health_info{state!="ok"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The host of {{ $labels.instance }} is sick: {{ $labels.state }}"
          description: "Repair or replace it. Its shard may not survive a second fault."
      - alert: HoldfastLosslessWitnessDown
        expr: holdfast_lossless_witness_up == 0 and on (job, instance) holdfast_lossless_serving == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the witness {{ $labels.witness_ip }}:{{ $labels.witness_port }}"
          description: "Restart or replace it. The shard stops without a majority of its witnesses."
      - alert: HoldfastLosslessRepliesHeld
        expr: holdfast_lossless_wait_seconds > 0.5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps holding replies for over 0.5 seconds"
          description: "An in-sync replica or a disk is slow."

  - name: Holdfast cluster
    rules:
      - alert: HoldfastClusterDown
        expr: redis_cluster_state == 0 and redis_cluster_slots_assigned > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports that the cluster is down"
          description: "Run holdfast cluster check."
      - alert: HoldfastShardWithoutReplica
        expr: redis_connected_slaves == 0 and holdfast_cluster_owns_slots == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The primary {{ $labels.instance }} has no replica"
          description: "Restart or add a replica."
      - alert: HoldfastStateFileUnsaved
        expr: holdfast_unsaved_state_files > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot save its state, and takes no part in failovers"
          description: "Free disk space or repair the permissions of its directory."
      - alert: HoldfastOpenSlots
        expr: holdfast_cluster_open_slots > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has been migrating or importing slots for an hour"
          description: "Unless a reshard is running, run holdfast cluster fix."

  - name: Holdfast Sentinel
    rules:
      - alert: HoldfastSentinelPrimaryDown
        expr: min by (job, instance, master_name) (redis_sentinel_master_status) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} sees the primary of {{ $labels.master_name }} as down"
          description: "No failover has replaced it. Check the replicas and the quorum."
      - alert: HoldfastSentinelNoQuorum
        expr: min by (job, instance, master_name) (redis_sentinel_master_ckquorum_status) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} could not fail over {{ $labels.master_name }}"
          description: "Restart the missing Sentinels."
      - alert: HoldfastSentinelNoReplica
        expr: redis_sentinel_master_ok_slaves == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows no working replica of {{ $labels.master_name }}"
          description: "Restart or add a replica."

  - name: Holdfast proxy
    rules:
      - alert: HoldfastProxyServerEjected
        expr: holdfast_proxy_pool_ejected_servers > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has ejected a server from a pool"
          description: "Its keys go to other servers until it answers again."

  - name: Holdfast backup
    rules:
      # The last value bridges the restarts of a process that keeps failing.
      - alert: HoldfastBackupBehind
        expr: last_over_time(holdfast_backup_lag_seconds[2m]) > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot restore the writes of the last minute"
          description: "Check its log, and that every shard has a primary."
      # The target is down, or it has disappeared and no other pod has replaced it.
      - alert: HoldfastBackupStopped
        expr: >-
          count without (instance, pod) (
            last_over_time(holdfast_backup_lag_seconds[1d]) and on (job, instance) up == 0)
          or count without (instance, pod) (last_over_time(holdfast_backup_lag_seconds[1d]))
            unless count without (instance, pod) (holdfast_backup_lag_seconds)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A backup of the job {{ $labels.job }} has stopped reporting"
          description: "Check that 'holdfast backup create --follow' is running, and its log."
      - alert: HoldfastBackupSnapshotFailing
        expr: holdfast_backup_snapshot_failures > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The snapshots of {{ $labels.instance }} are failing"
          description: "Its log gives the cause."
      - alert: HoldfastBackupGap
        expr: increase(holdfast_backup_gaps_total[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a gap in its log"
          description: "Those times cannot be restored. Its log gives the cause."
      - alert: HoldfastBackupSnapshotOld
        expr: holdfast_backup_snapshot_age_seconds > 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no snapshot of the last day"
          description: "Its log gives the cause."
      # The second condition covers a rehearsal that is killed, or does not start.
      - alert: HoldfastBackupRehearsalFailing
        expr: holdfast_backup_rehearsal_failures > 0 or holdfast_backup_rehearsal_age_seconds > 8 * 86400
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The last rehearsal of the backup of {{ $labels.instance }} has failed, or is over eight days old"
          description: "Run 'holdfast backup rehearse' to see the cause."
      - alert: HoldfastMirrorBehind
        expr: last_over_time(holdfast_mirror_lag_seconds[2m]) > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not mirrored the writes of the last minute"
          description: "Check its log, and the link to the target."
      - alert: HoldfastMirrorStopped
        expr: >-
          count without (instance, pod) (
            last_over_time(holdfast_mirror_lag_seconds[1d]) and on (job, instance) up == 0)
          or count without (instance, pod) (last_over_time(holdfast_mirror_lag_seconds[1d]))
            unless count without (instance, pod) (holdfast_mirror_lag_seconds)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A mirror of the job {{ $labels.job }} has stopped reporting"
          description: "Check that 'holdfast mirror' is running, and its log."
