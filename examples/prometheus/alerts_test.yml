# Run with `promtool test rules alerts_test.yml`. In each test, only the instance "bad" must alert.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: HoldfastDown
    interval: 1m
    input_series:
      - {series: 'up{job="holdfast", instance="bad"}', values: 0x30}
      - {series: 'up{job="holdfast", instance="good"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: critical}
            exp_annotations:
              summary: "bad cannot be scraped"
              description: "Check the process, its log and the network."
  - name: HoldfastNotResponding
    interval: 1m
    input_series:
      - {series: 'redis_up{job="holdfast", instance="bad"}', values: 0x30}
      - {series: 'redis_up{job="holdfast", instance="good"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastNotResponding
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: critical}
            exp_annotations:
              summary: "The event loop of bad does not answer"
              description: "Look for a slow command or a swapping host."
  - name: HoldfastNotReady
    interval: 1m
    input_series:
      - {series: 'holdfast_ready{job="holdfast", instance="bad"}', values: 0x30}
      - {series: 'holdfast_ready{job="holdfast", instance="good"}', values: 1x14 0x5 1x10}
    alert_rule_test:
      - alertname: HoldfastNotReady
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "bad has not been ready for 10 minutes"
              description: "/readyz on its metrics port gives the reason."
  - name: HoldfastBusyScript
    interval: 1m
    input_series:
      - {series: 'holdfast_script_busy{job="holdfast", instance="bad"}', values: 1x30}
      - {series: 'holdfast_script_busy{job="holdfast", instance="good"}', values: 0x30}
    alert_rule_test:
      - alertname: HoldfastBusyScript
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: critical}
            exp_annotations:
              summary: "A script blocks bad"
              description: "Run SCRIPT KILL or FUNCTION KILL."
  - name: HoldfastRejectedConnections
    interval: 1m
    input_series:
      - {series: 'redis_rejected_connections_total{job="holdfast", instance="bad"}', values: 0+1x30}
      - {series: 'redis_rejected_connections_total{job="holdfast", instance="good"}', values: 7x30}
    alert_rule_test:
      - alertname: HoldfastRejectedConnections
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "bad rejects connections"
              description: "Check maxclients and protected mode."
  - name: HoldfastCertificateExpiring
    interval: 1m
    input_series:
      - {series: 'holdfast_tls_certificate_expires_in_seconds{job="holdfast", instance="bad", serial="01"}', values: 86400x30}
      - {series: 'holdfast_tls_certificate_expires_in_seconds{job="holdfast", instance="good", serial="none"}', values: 0x30}
    alert_rule_test:
      - alertname: HoldfastCertificateExpiring
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning, serial: "01"}
            exp_annotations:
              summary: "A certificate of bad expires within 14 days"
              description: "Replace it: see docs/operate/security.md."
  - name: HoldfastMemoryNearLimit
    interval: 1m
    input_series:
      - {series: 'redis_memory_used_bytes{job="holdfast", instance="bad"}', values: 95x30}
      - {series: 'redis_memory_used_bytes{job="holdfast", instance="good"}', values: 95x30}
      - {series: 'redis_memory_max_bytes{job="holdfast", instance="bad"}', values: 100x30}
      - {series: 'redis_memory_max_bytes{job="holdfast", instance="good"}', values: 0x30}
      - {series: 'redis_instance_info{job="holdfast", instance="bad", maxmemory_policy="noeviction"}', values: 1x30}
      - {series: 'redis_instance_info{job="holdfast", instance="good", maxmemory_policy="noeviction"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastMemoryNearLimit
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "bad uses over 90% of maxmemory and does not evict"
              description: "Raise maxmemory or delete keys before writes are rejected."
  - name: HoldfastMemoryFillingUp
    interval: 1m
    input_series:
      - {series: 'redis_memory_used_bytes{job="holdfast", instance="bad"}', values: 100+4x120}
      - {series: 'redis_memory_max_bytes{job="holdfast", instance="bad"}', values: 1000x120}
      - {series: 'redis_uptime_in_seconds{job="holdfast", instance="bad"}', values: 9000+60x120}
      - {series: 'redis_instance_info{job="holdfast", instance="bad", maxmemory_policy="noeviction"}', values: 1x120}
      - {series: 'redis_memory_used_bytes{job="holdfast", instance="steady"}', values: 800x120}
      - {series: 'redis_memory_max_bytes{job="holdfast", instance="steady"}', values: 1000x120}
      - {series: 'redis_uptime_in_seconds{job="holdfast", instance="steady"}', values: 9000+60x120}
      - {series: 'redis_instance_info{job="holdfast", instance="steady", maxmemory_policy="noeviction"}', values: 1x120}
      - {series: 'redis_memory_used_bytes{job="holdfast", instance="loading"}', values: 100+4x120}
      - {series: 'redis_memory_max_bytes{job="holdfast", instance="loading"}', values: 1000x120}
      - {series: 'redis_uptime_in_seconds{job="holdfast", instance="loading"}', values: 0+1x120}
      - {series: 'redis_instance_info{job="holdfast", instance="loading", maxmemory_policy="noeviction"}', values: 1x120}
    alert_rule_test:
      - alertname: HoldfastMemoryFillingUp
        eval_time: 90m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "bad will reach maxmemory within four hours at its present growth"
              description: "Find the largest keys with holdfast doctor --keys, or raise maxmemory."
  - name: HoldfastAofWriteFailing
    interval: 1m
    input_series:
      - {series: 'redis_aof_last_write_status{job="holdfast", instance="bad"}', values: 0x30}
      - {series: 'redis_aof_last_write_status{job="holdfast", instance="good"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastAofWriteFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: critical}
            exp_annotations:
              summary: "bad cannot write its AOF and rejects writes"
              description: "Free disk space or repair the disk."
  - name: HoldfastSnapshotFailing
    interval: 1m
    input_series:
      - {series: 'redis_aof_last_bgrewrite_status{job="holdfast", instance="bad"}', values: 0x30}
      - {series: 'redis_aof_last_bgrewrite_status{job="holdfast", instance="good"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastSnapshotFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: critical}
            exp_annotations:
              summary: "The last snapshot or AOF rewrite of bad failed"
              description: "Its log gives the cause."
  - name: HoldfastReplicationLinkDown
    interval: 1m
    input_series:
      - {series: 'redis_master_link_up{job="holdfast", instance="bad"}', values: 0x30}
      - {series: 'redis_master_link_up{job="holdfast", instance="good"}', values: 1x17 0x1 1x10}
    alert_rule_test:
      - alertname: HoldfastReplicationLinkDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "bad is not replicating from its primary"
              description: "Check INFO replication and both logs."
  - name: HoldfastReplicaLagging
    interval: 1m
    input_series:
      - {series: 'redis_connected_slave_offset_bytes{job="holdfast", instance="bad", slave_state="online"}', values: 1000x30}
      - {series: 'redis_connected_slave_offset_bytes{job="holdfast", instance="good", slave_state="online"}', values: 99999000x30}
      - {series: 'redis_master_repl_offset{job="holdfast", instance="bad"}', values: 100000000x30}
      - {series: 'redis_master_repl_offset{job="holdfast", instance="good"}', values: 100000000x30}
    alert_rule_test:
      - alertname: HoldfastReplicaLagging
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning, slave_state: "online"}
            exp_annotations:
              summary: "A replica of bad lags by over 64 MiB or 10 seconds"
              description: "A failover would lose those writes. Check the replica and the network."
  - name: HoldfastRepeatedFullResyncs
    interval: 1m
    input_series:
      - {series: 'redis_replica_resyncs_full{job="holdfast", instance="bad"}', values: 0+1x30}
      - {series: 'redis_replica_resyncs_full{job="holdfast", instance="good"}', values: 0x5 2x25}
    alert_rule_test:
      - alertname: HoldfastRepeatedFullResyncs
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "bad has served several full resyncs in 30 minutes"
              description: "Increase repl-backlog-size or the output buffer limit of replicas."
  - name: HoldfastReplicaNeedsAttention
    interval: 1m
    input_series:
      - {series: 'holdfast_replica_diverged{job="holdfast", instance="bad"}', values: 0x30}
      - {series: 'holdfast_replica_diverged{job="holdfast", instance="good"}', values: 0x30}
      - {series: 'holdfast_replica_refusing_resync{job="holdfast", instance="bad"}', values: 1x30}
      - {series: 'holdfast_replica_refusing_resync{job="holdfast", instance="good"}', values: 0x30}
      - {series: 'holdfast_replica_sync_error{job="holdfast", instance="bad"}', values: 0x30}
      - {series: 'holdfast_replica_sync_error{job="holdfast", instance="good"}', values: 0x30}
    alert_rule_test:
      - alertname: HoldfastReplicaNeedsAttention
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: critical}
            exp_annotations:
              summary: "bad has diverged, refuses to resync or cannot load a snapshot"
              description: "INFO replication gives the cause: see docs/reference/messages.md."
  - name: HoldfastLosslessUnavailable
    interval: 1m
    input_series:
      - {series: 'holdfast_lossless_info{job="holdfast", instance="bad", state="lost"}', values: 1x30}
      - {series: 'holdfast_lossless_info{job="holdfast", instance="good", state="ok"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastLosslessUnavailable
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: critical, state: lost}
            exp_annotations:
              summary: "The shard of bad is lost and rejects commands"
              description: "lossless_reason in INFO gives the cause: see docs/reference/metrics.md."
  - name: HoldfastLosslessUnguarded
    interval: 1m
    input_series:
      - {series: 'holdfast_lossless_info{job="holdfast", instance="bad", state="unguarded"}', values: 1x30}
      - {series: 'holdfast_lossless_info{job="holdfast", instance="good", state="off"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastLosslessUnguarded
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: critical, state: unguarded}
            exp_annotations:
              summary: "A failover of bad could bypass the witnesses"
              description: "A replica has no lossless mode. holdfast doctor names it."
  - name: HoldfastCopiesDiffer
    interval: 1m
    input_series:
      - {series: 'holdfast_lossless_difference_age_seconds{job="holdfast", instance="bad", servers="b:1", keys="k"}', values: 0+60x30}
      - {series: 'holdfast_lossless_copies_differ{job="holdfast", instance="bad"}', values: 1x30}
      - {series: 'holdfast_lossless_serving{job="holdfast", instance="bad"}', values: 1x30}
      - {series: 'holdfast_lossless_difference_age_seconds{job="holdfast", instance="good", servers="b:1", keys="k"}', values: 9000+60x30}
      - {series: 'holdfast_lossless_copies_differ{job="holdfast", instance="good"}', values: 0x30}
      - {series: 'holdfast_lossless_serving{job="holdfast", instance="good"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastCopiesDiffer
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: critical, servers: "b:1", keys: k}
            exp_annotations:
              summary: "The copies on b:1 differ in k"
              description: "No majority agrees, so none is repaired: see docs/operate/outages.md."
  - name: HoldfastCopyOutvoted
    interval: 1m
    input_series:
      - {series: 'holdfast_lossless_difference_age_seconds{job="holdfast", instance="bad", servers="b:1", keys="k"}', values: 0+60x30}
      - {series: 'holdfast_lossless_copies_differ{job="holdfast", instance="bad"}', values: 0x30}
      - {series: 'holdfast_lossless_serving{job="holdfast", instance="bad"}', values: 1x30}
      - {series: 'holdfast_lossless_difference_age_seconds{job="holdfast", instance="good", servers="b:1", keys="k"}', values: 9000+60x30}
      - {series: 'holdfast_lossless_copies_differ{job="holdfast", instance="good"}', values: 0x30}
      - {series: 'holdfast_lossless_serving{job="holdfast", instance="good"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastCopyOutvoted
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning, servers: "b:1", keys: k}
            exp_annotations:
              summary: "b:1 has differed from the other copies in k"
              description: "Test the memory and the disk of that host: see docs/operate/outages.md."
  - name: HoldfastLosslessSingleCopy
    interval: 1m
    input_series:
      - {series: 'holdfast_lossless_copies{job="holdfast", instance="bad"}', values: 1x30}
      - {series: 'holdfast_lossless_serving{job="holdfast", instance="bad"}', values: 1x30}
      - {series: 'holdfast_lossless_copies{job="holdfast", instance="good"}', values: 2x30}
      - {series: 'holdfast_lossless_serving{job="holdfast", instance="good"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastLosslessSingleCopy
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "Only bad has the latest writes of its shard"
              description: "No replica can be promoted. Restart or add one."
  - name: HoldfastLosslessReplicaOutOfSync
    interval: 1m
    input_series:
      - {series: 'holdfast_lossless_copies{job="holdfast", instance="bad"}', values: 2x30}
      - {series: 'redis_connected_slaves{job="holdfast", instance="bad"}', values: 2x30}
      - {series: 'holdfast_lossless_serving{job="holdfast", instance="bad"}', values: 1x30}
      - {series: 'holdfast_lossless_copies{job="holdfast", instance="good"}', values: 3x30}
      - {series: 'redis_connected_slaves{job="holdfast", instance="good"}', values: 2x30}
      - {series: 'holdfast_lossless_serving{job="holdfast", instance="good"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastLosslessReplicaOutOfSync
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "A replica of bad is connected but not in the in-sync set"
              description: "holdfast lossless status names it. Check its link, CPU and disk."
  - name: HoldfastDeploymentWaiting
    interval: 1m
    input_series:
      - {series: 'holdfast_deployment_info{job="holdfast", instance="bad", state="waiting"}', values: 1x30}
      - {series: 'holdfast_deployment_info{job="holdfast", instance="good", state="changing"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastDeploymentWaiting
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning, state: waiting}
            exp_annotations:
              summary: "The manager cannot bring the deployment of bad to its declared state"
              description: "deployment_step in INFO deployment names the cause."
  - name: HoldfastSickHost
    interval: 1m
    input_series:
      - {series: 'holdfast_lossless_health_info{job="holdfast", instance="bad", state="disk-slow"}', values: 1x30}
      - {series: 'holdfast_lossless_health_info{job="holdfast", instance="good", state="ok"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastSickHost
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning, state: disk-slow}
            exp_annotations:
              summary: "The host of bad is sick: disk-slow"
              description: "Repair or replace it. Its shard may not survive a second fault."
  - name: HoldfastLosslessWitnessDown
    interval: 1m
    input_series:
      - {series: 'holdfast_lossless_witness_up{job="holdfast", instance="bad", witness_ip="a", witness_port="1"}', values: 0x30}
      - {series: 'holdfast_lossless_serving{job="holdfast", instance="bad"}', values: 1x30}
      - {series: 'holdfast_lossless_witness_up{job="holdfast", instance="good", witness_ip="a", witness_port="1"}', values: 1x30}
      - {series: 'holdfast_lossless_serving{job="holdfast", instance="good"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastLosslessWitnessDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning, witness_ip: a, witness_port: "1"}
            exp_annotations:
              summary: "bad cannot use the witness a:1"
              description: "Restart or replace it. The shard stops without a majority of its witnesses."
  - name: HoldfastLosslessRepliesHeld
    interval: 1m
    input_series:
      - {series: 'holdfast_lossless_wait_seconds{job="holdfast", instance="bad"}', values: 0.8x30}
      - {series: 'holdfast_lossless_wait_seconds{job="holdfast", instance="good"}', values: 0.002x30}
    alert_rule_test:
      - alertname: HoldfastLosslessRepliesHeld
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "bad keeps holding replies for over 0.5 seconds"
              description: "An in-sync replica or a disk is slow."
  - name: HoldfastClusterDown
    interval: 1m
    input_series:
      - {series: 'redis_cluster_state{job="holdfast", instance="bad"}', values: 0x30}
      - {series: 'redis_cluster_state{job="holdfast", instance="good"}', values: 0x30}
      - {series: 'redis_cluster_slots_assigned{job="holdfast", instance="bad"}', values: 16384x30}
      - {series: 'redis_cluster_slots_assigned{job="holdfast", instance="good"}', values: 0x30}
    alert_rule_test:
      - alertname: HoldfastClusterDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: critical}
            exp_annotations:
              summary: "bad reports that the cluster is down"
              description: "Run holdfast cluster check."
  - name: HoldfastShardWithoutReplica
    interval: 1m
    input_series:
      - {series: 'redis_connected_slaves{job="holdfast", instance="bad"}', values: 0x30}
      - {series: 'redis_connected_slaves{job="holdfast", instance="good"}', values: 0x30}
      - {series: 'holdfast_cluster_owns_slots{job="holdfast", instance="bad"}', values: 1x30}
      - {series: 'holdfast_cluster_owns_slots{job="holdfast", instance="good"}', values: 0x30}
    alert_rule_test:
      - alertname: HoldfastShardWithoutReplica
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "The primary bad has no replica"
              description: "Restart or add a replica."
  - name: HoldfastStateFileUnsaved
    interval: 1m
    input_series:
      - {series: 'holdfast_unsaved_state_files{job="holdfast", instance="bad"}', values: 1x10}
      - {series: 'holdfast_unsaved_state_files{job="holdfast", instance="good"}', values: 0x10}
    alert_rule_test:
      - alertname: HoldfastStateFileUnsaved
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: critical}
            exp_annotations:
              summary: "bad cannot save its state, and takes no part in failovers"
              description: "Free disk space or repair the permissions of its directory."
  - name: HoldfastOpenSlots
    interval: 1m
    input_series:
      - {series: 'holdfast_cluster_open_slots{job="holdfast", instance="bad"}', values: 1x70}
      - {series: 'holdfast_cluster_open_slots{job="holdfast", instance="good"}', values: 0x70}
    alert_rule_test:
      - alertname: HoldfastOpenSlots
        eval_time: 65m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "bad has been migrating or importing slots for an hour"
              description: "Unless a reshard is running, run holdfast cluster fix."
  - name: HoldfastSentinelPrimaryDown
    interval: 1m
    input_series:
      - {series: 'redis_sentinel_master_status{job="holdfast", instance="bad", master_name="db"}', values: 0x30}
      - {series: 'redis_sentinel_master_status{job="holdfast", instance="good", master_name="db"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastSentinelPrimaryDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: critical, master_name: "db"}
            exp_annotations:
              summary: "bad sees the primary of db as down"
              description: "No failover has replaced it. Check the replicas and the quorum."
  - name: HoldfastSentinelNoQuorum
    interval: 1m
    input_series:
      - {series: 'redis_sentinel_master_ckquorum_status{job="holdfast", instance="bad", master_name="db"}', values: 0x30}
      - {series: 'redis_sentinel_master_ckquorum_status{job="holdfast", instance="good", master_name="db"}', values: 1x30}
    alert_rule_test:
      - alertname: HoldfastSentinelNoQuorum
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: critical, master_name: "db"}
            exp_annotations:
              summary: "bad could not fail over db"
              description: "Restart the missing Sentinels."
  - name: HoldfastSentinelNoReplica
    interval: 1m
    input_series:
      - {series: 'redis_sentinel_master_ok_slaves{job="holdfast", instance="bad", master_name="db"}', values: 0x30}
      - {series: 'redis_sentinel_master_ok_slaves{job="holdfast", instance="good", master_name="db"}', values: 2x30}
    alert_rule_test:
      - alertname: HoldfastSentinelNoReplica
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning, master_name: "db"}
            exp_annotations:
              summary: "bad knows no working replica of db"
              description: "Restart or add a replica."
  - name: HoldfastProxyServerEjected
    interval: 1m
    input_series:
      - {series: 'holdfast_proxy_pool_ejected_servers{job="holdfast", instance="bad"}', values: 1x30}
      - {series: 'holdfast_proxy_pool_ejected_servers{job="holdfast", instance="good"}', values: 0x30}
    alert_rule_test:
      - alertname: HoldfastProxyServerEjected
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "bad has ejected a server from a pool"
              description: "Its keys go to other servers until it answers again."
  # From minute 10 on, nothing advances. The process "restarting" answers every sixth scrape.
  - name: HoldfastBackupBehind
    interval: 15s
    input_series:
      - {series: 'holdfast_backup_lag_seconds{job="holdfast", instance="bad"}', values: 1x39 1+15x40}
      - series: 'holdfast_backup_lag_seconds{job="holdfast", instance="restarting"}'
        values: 1x40 stale _x4 90 stale _x4 180 stale _x4 270 stale
      - {series: 'holdfast_backup_lag_seconds{job="holdfast", instance="good"}', values: 1x80}
    alert_rule_test:
      - alertname: HoldfastBackupBehind
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "bad cannot restore the writes of the last minute"
              description: "Check its log, and that every shard has a primary."
          - exp_labels: {job: holdfast, instance: restarting, severity: warning}
            exp_annotations:
              summary: "restarting cannot restore the writes of the last minute"
              description: "Check its log, and that every shard has a primary."
  # In minute 10, one process dies, one pod is deleted, and one pod is replaced.
  - name: HoldfastBackupStopped
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_lag_seconds{job="dead", instance="bad"}', values: 1x9 stale}
      - {series: 'up{job="dead", instance="bad"}', values: 1x9 0x20}
      - {series: 'holdfast_backup_lag_seconds{job="dead", instance="good"}', values: 1x30}
      - {series: 'holdfast_backup_lag_seconds{job="deleted", instance="bad", pod="a"}', values: 1x9 stale}
      - {series: 'holdfast_backup_lag_seconds{job="replaced", instance="old", pod="a"}', values: 1x9 stale}
      - {series: 'holdfast_backup_lag_seconds{job="replaced", instance="good", pod="b"}', values: _x11 1x20}
    alert_rule_test:
      - alertname: HoldfastBackupStopped
        eval_time: 14m
        exp_alerts:
          - exp_labels: {job: dead, severity: warning}
            exp_annotations:
              summary: "A backup of the job dead has stopped reporting"
              description: "Check that 'holdfast backup create --follow' is running, and its log."
          - exp_labels: {job: deleted, severity: warning}
            exp_annotations:
              summary: "A backup of the job deleted has stopped reporting"
              description: "Check that 'holdfast backup create --follow' is running, and its log."
  - name: HoldfastBackupSnapshotFailing
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_snapshot_failures{job="holdfast", instance="bad"}', values: 0x9 1+1x20}
      - {series: 'holdfast_backup_snapshot_failures{job="holdfast", instance="good"}', values: 0x12 1 1 0x15}
    alert_rule_test:
      - alertname: HoldfastBackupSnapshotFailing
        eval_time: 14m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "The snapshots of bad are failing"
              description: "Its log gives the cause."
  - name: HoldfastBackupRehearsalFailing
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_rehearsal_failures{job="holdfast", instance="bad"}', values: 0x5 1x10}
      - {series: 'holdfast_backup_rehearsal_failures{job="holdfast", instance="good"}', values: 0x15}
      - {series: 'holdfast_backup_rehearsal_age_seconds{job="holdfast", instance="good"}', values: 604800x15}
      - {series: 'holdfast_backup_rehearsal_age_seconds{job="holdfast", instance="old"}', values: 700000x15}
    alert_rule_test:
      - alertname: HoldfastBackupRehearsalFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "The last rehearsal of the backup of bad has failed, or is over eight days old"
              description: "Run 'holdfast backup rehearse' to see the cause."
          - exp_labels: {job: holdfast, instance: old, severity: warning}
            exp_annotations:
              summary: "The last rehearsal of the backup of old has failed, or is over eight days old"
              description: "Run 'holdfast backup rehearse' to see the cause."
  - name: HoldfastBackupGap
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_gaps_total{job="holdfast", instance="bad"}', values: 0x5 1x25}
      - {series: 'holdfast_backup_gaps_total{job="holdfast", instance="good"}', values: 0x30}
    alert_rule_test:
      - alertname: HoldfastBackupGap
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "bad has a gap in its log"
              description: "Those times cannot be restored. Its log gives the cause."
  - name: HoldfastBackupSnapshotOld
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_snapshot_age_seconds{job="holdfast", instance="bad"}', values: 90000x30}
      - {series: 'holdfast_backup_snapshot_age_seconds{job="holdfast", instance="good"}', values: 60x30}
    alert_rule_test:
      - alertname: HoldfastBackupSnapshotOld
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "bad has no snapshot of the last day"
              description: "Its log gives the cause."
  # From minute 10 on, nothing advances. The process "restarting" answers every sixth scrape.
  - name: HoldfastMirrorBehind
    interval: 15s
    input_series:
      - {series: 'holdfast_mirror_lag_seconds{job="holdfast", instance="bad"}', values: 1x39 1+15x40}
      - series: 'holdfast_mirror_lag_seconds{job="holdfast", instance="restarting"}'
        values: 1x40 stale _x4 90 stale _x4 180 stale _x4 270 stale
      - {series: 'holdfast_mirror_lag_seconds{job="holdfast", instance="good"}', values: 1x80}
    alert_rule_test:
      - alertname: HoldfastMirrorBehind
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: holdfast, instance: bad, severity: warning}
            exp_annotations:
              summary: "bad has not mirrored the writes of the last minute"
              description: "Check its log, and the link to the target."
          - exp_labels: {job: holdfast, instance: restarting, severity: warning}
            exp_annotations:
              summary: "restarting has not mirrored the writes of the last minute"
              description: "Check its log, and the link to the target."
  # In minute 10, one process dies, one pod is deleted, and one pod is replaced.
  - name: HoldfastMirrorStopped
    interval: 1m
    input_series:
      - {series: 'holdfast_mirror_lag_seconds{job="dead", instance="bad"}', values: 1x9 stale}
      - {series: 'up{job="dead", instance="bad"}', values: 1x9 0x20}
      - {series: 'holdfast_mirror_lag_seconds{job="dead", instance="good"}', values: 1x30}
      - {series: 'holdfast_mirror_lag_seconds{job="deleted", instance="bad", pod="a"}', values: 1x9 stale}
      - {series: 'holdfast_mirror_lag_seconds{job="replaced", instance="old", pod="a"}', values: 1x9 stale}
      - {series: 'holdfast_mirror_lag_seconds{job="replaced", instance="good", pod="b"}', values: _x11 1x20}
    alert_rule_test:
      - alertname: HoldfastMirrorStopped
        eval_time: 14m
        exp_alerts:
          - exp_labels: {job: dead, severity: warning}
            exp_annotations:
              summary: "A mirror of the job dead has stopped reporting"
              description: "Check that 'holdfast mirror' is running, and its log."
          - exp_labels: {job: deleted, severity: warning}
            exp_annotations:
              summary: "A mirror of the job deleted has stopped reporting"
              description: "Check that 'holdfast mirror' is running, and its log."
