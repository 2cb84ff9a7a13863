# Cases for the alerts of the chart, which promtool.rs runs with `promtool test rules`.
# `series` have one sample per minute, in the notation of promtool. At the time `silent`, the alert does not fire.
# At the time `fires`, it fires for `labels` and for nothing else.
- alert: TandemNotWritable
  series:
    'tandem_operator_topology_writable{namespace="shop", resource="bad"}': 0+0x30
    'tandem_operator_topology_writable{namespace="shop", resource="good"}': 1x30
  silent: 0s
  fires: 1m
  labels: '{namespace="shop", resource="bad"}'
- alert: TandemDegraded
  series:
    'tandem_operator_topology_ready{namespace="shop", resource="bad"}': 0+0x30
    'tandem_operator_topology_ready{namespace="shop", resource="good"}': 1x30
  silent: 9m
  fires: 10m
  labels: '{namespace="shop", resource="bad"}'
- alert: TandemDegraded # the leader changes
  series:
    'tandem_operator_topology_ready{namespace="shop", resource="bad", pod="one"}': 0+0x4 stale
    'tandem_operator_topology_ready{namespace="shop", resource="bad", pod="two"}': _x7 0+0x20
  silent: 9m
  fires: 10m
  labels: '{namespace="shop", resource="bad"}'
- alert: TandemPairCut
  series:
    'tandem_link_state{namespace="shop", pod="bad", kind="peer", state="connecting"}': 1x30
    'tandem_link_state{namespace="shop", pod="good", kind="peer", state="connecting"}': 0+0x30
    'tandem_link_state{namespace="shop", pod="good", kind="peer", state="streaming"}': 1x30
    'tandem_link_state{namespace="shop", pod="good", kind="replica", state="connecting"}': 1x30
  silent: 4m
  fires: 5m
  labels: '{namespace="shop", pod="bad"}'
- alert: TandemFailover # the first one
  series:
    'tandem_operator_failovers_total{namespace="shop", resource="bad", slot="a", cause="exited"}': _x5 1x30
    'tandem_operator_failovers_total{namespace="shop", resource="good", slot="a", cause="requested"}': _x5 1x30
  silent: 16m
  fires: 5m
  labels: '{namespace="shop", resource="bad", slot="a"}'
- alert: TandemFailover # a later one; a failed scrape is none
  series:
    'tandem_operator_failovers_total{namespace="shop", resource="bad", slot="a", cause="exited"}': 1x20 2x10
    'tandem_operator_failovers_total{namespace="shop", resource="good", slot="a", cause="exited"}': 1x10 stale 1x20
  silent: 19m
  fires: 21m
  labels: '{namespace="shop", resource="bad", slot="a"}'
- alert: TandemFailoverStorm
  series:
    'tandem_operator_failovers_total{namespace="shop", resource="bad", slot="a", cause="exited"}': _x5 1 2 3 4x30
    'tandem_operator_failovers_total{namespace="shop", resource="good", slot="a", cause="exited"}': _x5 1 2 3x30
    'tandem_operator_failovers_total{namespace="shop", resource="good", slot="a", cause="outdated"}': 0+1x30
  silent: 7m
  fires: 8m
  labels: '{namespace="shop", resource="bad"}'
- alert: TandemLagHigh
  series:
    'tandem_operator_topology_lag_records{namespace="shop", resource="bad"}': 100001x30
    'tandem_operator_topology_lag_records{namespace="shop", resource="good"}': 100000x30
  silent: 9m
  fires: 10m
  labels: '{namespace="shop", resource="bad"}'
- alert: TandemResyncs
  series:
    'tandem_refills_total{namespace="shop", pod="bad"}': 0x60 1 2 3x10
    'tandem_refills_total{namespace="shop", pod="good"}': 0x60 1x10
  silent: 60m
  fires: 65m
  labels: '{namespace="shop", pod="bad"}'
- alert: TandemDataDamaged
  series:
    'tandem_damaged{namespace="shop", pod="bad"}': 1x30
    'tandem_damaged{namespace="shop", pod="good"}': 1 1 0x30
  silent: 4m
  fires: 5m
  labels: '{namespace="shop", pod="bad"}'
- alert: TandemCompactionStalled
  series:
    'tandem_compaction_stalled{namespace="shop", pod="bad"}': 1x30
    'tandem_compaction_stalled{namespace="shop", pod="good"}': 1x9 0x30
  silent: 14m
  fires: 15m
  labels: '{namespace="shop", pod="bad"}'
- alert: TandemDataHoles
  series:
    'tandem_holes{namespace="shop", pod="bad"}': 1x30
    'tandem_holes{namespace="shop", pod="good"}': 0+0x30
  silent: 4m
  fires: 5m
  labels: '{namespace="shop", pod="bad"}'
- alert: TandemDiskFailed
  series:
    'tandem_log_poisoned{namespace="shop", pod="bad"}': 0 1
    'tandem_log_poisoned{namespace="shop", pod="good"}': 0 0
  silent: 0s
  fires: 1m
  labels: '{namespace="shop", pod="bad"}'
- alert: TandemCopiesDiffer
  series:
    'tandem_receiver_differing_keys{namespace="shop", pod="bad"}': 3x30
    'tandem_receiver_differing_keys{namespace="shop", pod="good"}': 0x30
  silent: 4m
  fires: 5m
  labels: '{namespace="shop", pod="bad"}'
- alert: TandemCertificateExpiring
  series:
    'tandem_certificate_expiry_timestamp_seconds{namespace="shop", pod="bad"}': 864000x30
    'tandem_certificate_expiry_timestamp_seconds{namespace="shop", pod="short"}': 28800x30
    'tandem_certificate_expiry_timestamp_seconds{namespace="shop", pod="long"}': 1296000x30
    'tandem_certificate_lifetime_seconds{namespace="shop", pod="bad"}': 7776000x30
    'tandem_certificate_lifetime_seconds{namespace="shop", pod="short"}': 86400x30
    'tandem_certificate_lifetime_seconds{namespace="shop", pod="long"}': 31536000x30
  silent: 4m
  fires: 5m
  labels: '{namespace="shop", pod="bad"}'
- alert: TandemCertificateExpired
  series:
    'tandem_certificate_expiry_timestamp_seconds{namespace="shop", pod="bad"}': 90x30
    'tandem_certificate_expiry_timestamp_seconds{namespace="shop", pod="good"}': 9000x30
  silent: 1m
  fires: 2m
  labels: '{namespace="shop", pod="bad"}'
- alert: TandemDiskSlow
  series:
    'tandem_fsync_age_seconds{namespace="shop", pod="bad"}': 6x30
    'tandem_fsync_age_seconds{namespace="shop", pod="good"}': 5x30
    'tandem_log_unsynced_bytes{namespace="shop", pod="bad"}': 9x30
    'tandem_log_unsynced_bytes{namespace="shop", pod="good"}': 9x30
    'tandem_fsync_age_seconds{namespace="shop", pod="idle"}': 600x30
    'tandem_log_unsynced_bytes{namespace="shop", pod="idle"}': 0+0x30
  silent: 0s
  fires: 1m
  labels: '{namespace="shop", pod="bad"}'
- alert: TandemClockSkew
  series:
    'tandem_clock_skew_seconds{namespace="shop", pod="bad"}': 11x30
    'tandem_clock_skew_seconds{namespace="shop", pod="good"}': 10x30
  silent: 0s
  fires: 1m
  labels: '{namespace="shop", pod="bad"}'
- alert: TandemMemoryHigh # throttled
  series:
    'tandem_writes_throttled{namespace="shop", pod="bad"}': 1x30
    'tandem_writes_throttled{namespace="shop", pod="good"}': 0+0x30
  silent: 9m
  fires: 10m
  labels: '{namespace="shop", pod="bad"}'
- alert: TandemMemoryHigh # above the budget
  series:
    'tandem_memory_resident_bytes{namespace="shop", pod="bad"}': 164000000x30
    'tandem_memory_resident_bytes{namespace="shop", pod="good"}': 163000000x30
    'tandem_memory_limit_bytes{namespace="shop", pod="bad"}': 100000000x30
    'tandem_memory_limit_bytes{namespace="shop", pod="good"}': 100000000x30
    'tandem_writes_throttled{namespace="shop", pod="bad"}': 0+0x30
    'tandem_writes_throttled{namespace="shop", pod="good"}': 0+0x30
  silent: 9m
  fires: 10m
  labels: '{namespace="shop", pod="bad"}'
- alert: TandemVolumeFull
  series:
    'tandem_disk_free_bytes{namespace="shop", pod="bad"}': 9x30
    'tandem_disk_free_bytes{namespace="shop", pod="good"}': 10x30
    'tandem_disk_total_bytes{namespace="shop", pod="bad"}': 100x30
    'tandem_disk_total_bytes{namespace="shop", pod="good"}': 100x30
  silent: 4m
  fires: 5m
  labels: '{namespace="shop", pod="bad"}'
- alert: TandemDuplicationDisconnected
  series:
    'tandem_duplication_connected{namespace="shop", pod="bad", remote="west"}': 0+0x30
    'tandem_duplication_connected{namespace="shop", pod="good", remote="west"}': 1x30
  silent: 4m
  fires: 5m
  labels: '{namespace="shop", pod="bad", remote="west"}'
- alert: TandemSiteBehind
  series:
    'tandem_site_lag_seconds{namespace="shop", pod="bad", server_id="2"}': 61x30
    'tandem_site_lag_seconds{namespace="shop", pod="good", server_id="2"}': 60x30
  silent: 4m
  fires: 5m
  labels: '{namespace="shop", pod="bad", server_id="2"}'
- alert: TandemDuplicationLagging
  series:
    'tandem_duplication_lag_seconds{namespace="shop", pod="bad", remote="west"}': 61x30
    'tandem_duplication_lag_seconds{namespace="shop", pod="good", remote="west"}': 60x30
  silent: 4m
  fires: 5m
  labels: '{namespace="shop", pod="bad", remote="west"}'
- alert: TandemDuplicationLogLarge
  series:
    'tandem_duplication_log_bytes{namespace="shop", pod="bad", remote="west", database="0"}': 16x30
    'tandem_duplication_log_bytes{namespace="shop", pod="good", remote="west", database="0"}': 14x30
    'tandem_duplication_log_bytes{namespace="shop", pod="bad", remote="west", database="1"}': 15x30
    'tandem_duplication_log_bytes{namespace="shop", pod="good", remote="west", database="1"}': 15x30
    'tandem_disk_total_bytes{namespace="shop", pod="bad"}': 100x30
    'tandem_disk_total_bytes{namespace="shop", pod="good"}': 100x30
  silent: 4m
  fires: 5m
  labels: '{namespace="shop", pod="bad", remote="west"}'
- alert: TandemDuplicationNeedsCopy
  series:
    'tandem_duplication_needs_copy{namespace="shop", pod="bad", remote="west"}': 1x30
    'tandem_duplication_needs_copy{namespace="shop", pod="good", remote="west"}': 0+0x30
  silent: 4m
  fires: 5m
  labels: '{namespace="shop", pod="bad", remote="west"}'
- alert: TandemDuplicationStuck
  series:
    'tandem_operator_duplication_state{namespace="shop", duplication="bad", reason="NoInvitation"}': 1x30
    'tandem_operator_duplication_state{namespace="shop", duplication="good", reason="Copying"}': 1x30
  silent: 9m
  fires: 10m
  labels: '{namespace="shop", duplication="bad"}'
- alert: TandemBackupFailed
  series:
    'tandem_operator_backup_failing{namespace="shop", resource="bad"}': 1x30
    'tandem_operator_backup_failing{namespace="shop", resource="retried"}': 1x5 0x25
  silent: 14m
  fires: 15m
  labels: '{namespace="shop", resource="bad"}'
- alert: TandemBackupUnverified
  series:
    'tandem_operator_verification_failing{namespace="shop", resource="bad"}': 1x30
    'tandem_operator_verification_last_success_timestamp_seconds{namespace="shop", resource="bad"}': 0x30
    'tandem_operator_verification_failing{namespace="shop", resource="retried"}': 1x5 0x25
    'tandem_operator_verification_last_success_timestamp_seconds{namespace="shop", resource="retried"}': 0x5 300x25
  silent: 14m
  fires: 15m
  labels: '{namespace="shop", resource="bad"}'
- alert: TandemArchiveBehind
  series:
    'tandem_operator_archive_failing{namespace="shop", resource="bad"}': 1x30
    'tandem_operator_archive_failing{namespace="shop", resource="new"}': 1x3 0x27
  silent: 4m
  fires: 5m
  labels: '{namespace="shop", resource="bad"}'
- alert: TandemOperatorDown # no leader
  series:
    'tandem_operator_leader{pod="one"}': 1x5 0x10
    'tandem_operator_leader{pod="two"}': 0+0x15
  silent: 7m
  fires: 8m
  labels: '{}'
- alert: TandemOperatorDown # no pod
  series:
    'tandem_operator_leader{pod="one"}': 1x5 stale
  silent: 7m
  fires: 8m
  labels: '{}'
- alert: TandemOperatorDown # it keeps losing its Lease
  series:
    'tandem_operator_leader{pod="one"}': 1 1 0 1 1 0 1 1 0 1 1 0 1 1 0 1
  silent: 8m
  fires: 14m
  labels: '{}'
- alert: TandemOperatorErrors
  series:
    'tandem_operator_reconcile_errors_total{namespace="shop", resource="bad"}': 0+6x30
    'tandem_operator_reconcile_errors_total{namespace="shop", resource="good"}': 0 1x30
  silent: 9m
  fires: 15m
  labels: '{namespace="shop", resource="bad"}'
- alert: TandemPartitionsUnserved
  series:
    'tandem_operator_cluster_unserved_partitions{namespace="shop", resource="bad"}': 0x4 16x10
    'tandem_operator_cluster_unserved_partitions{namespace="shop", resource="good"}': 0x15
  silent: 4m
  fires: 7m
  labels: '{namespace="shop", resource="bad"}'
- alert: TandemMoveStuck
  series:
    'tandem_operator_cluster_moves_left{namespace="shop", resource="bad"}': 0 3x90
    'tandem_operator_cluster_map_epoch{namespace="shop", resource="bad"}': 2 3x90
    'tandem_operator_cluster_moves_left{namespace="shop", resource="good"}': 200-1x90
    'tandem_operator_cluster_map_epoch{namespace="shop", resource="good"}': 2+2x90
  silent: 55m
  fires: 65m
  labels: '{namespace="shop", resource="bad"}'
- alert: TandemWritesOverruled
  series:
    'tandem_conflicts_overruled_total{namespace="shop", pod="bad"}': 0+0x5 1x30
    'tandem_conflicts_overruled_total{namespace="shop", pod="good"}': 7x30
    'tandem_conflicts_merged_total{namespace="shop", pod="good"}': 0+100x30
  silent: 5m
  fires: 6m
  labels: '{namespace="shop", pod="bad"}'
