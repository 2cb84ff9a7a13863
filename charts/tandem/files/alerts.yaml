# Alert rules of Tandem. The chart replaces RUNBOOKS with `prometheusRule.runbooks`, which has a section per alert.
groups:
  - name: tandem
    rules:
      - alert: TandemNotWritable
        expr: >-
          max by (namespace, resource) (tandem_operator_topology_writable) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.resource }} does not accept writes'
          description: 'No primary accepts writes. `kubectl tandem explain` shows why and what to do.'
          runbook_url: 'RUNBOOKS#tandemnotwritable'
      # An operator that loses its Lease drops the series, which must not restart the wait.
      - alert: TandemDegraded
        expr: >-
          (max by (namespace, resource) (tandem_operator_topology_ready)
          or max by (namespace, resource) (last_over_time(tandem_operator_topology_ready[3m]))) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.resource }} is not Ready'
          description: 'It accepts writes, but a primary, a replica or the replication between the masters is down. `kubectl get tandem` shows which.'
          runbook_url: 'RUNBOOKS#tandemdegraded'
      - alert: TandemPartitionsUnserved
        expr: >-
          max by (namespace, resource) (tandem_operator_cluster_unserved_partitions) > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.namespace }}/{{ $labels.resource }} refuse writes'
          description: 'A shard is down or has lost its data. `kubectl tandem explain` shows which, and what to do.'
          runbook_url: 'RUNBOOKS#tandempartitionsunserved'
      - alert: TandemMoveStuck
        expr: >-
          max by (namespace, resource) (tandem_operator_cluster_moves_left) > 0
          unless max by (namespace, resource) (changes(tandem_operator_cluster_map_epoch[30m])) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'The partitions of {{ $labels.namespace }}/{{ $labels.resource }} do not move'
          description: 'No move has begun or ended for an hour. `kubectl tandem status` shows what each one waits for.'
          runbook_url: 'RUNBOOKS#tandemmovestuck'
      - alert: TandemPairCut
        expr: >-
          max by (namespace, pod) (tandem_link_state{kind="peer", state!="streaming"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} does not receive the writes of the other master'
          description: 'The other master is down or cut off. Writes are merged when the connection is back.'
          runbook_url: 'RUNBOOKS#tandempaircut'
      # A failover counter first appears with the value 1, which increase() misses. New series therefore count in full.
      - alert: TandemFailover
        expr: >-
          sum by (namespace, resource, slot) (
          (tandem_operator_failovers_total{cause!~"requested|leaving|outdated|surplus|together|restarted|mode_changed"}
          unless last_over_time(tandem_operator_failovers_total[1d] offset 10m))
          or increase(tandem_operator_failovers_total{cause!~"requested|leaving|outdated|surplus|together|restarted|mode_changed"}[10m])) > 0
        for: 0s
        labels:
          severity: info
        annotations:
          summary: 'group {{ $labels.slot }} of {{ $labels.namespace }}/{{ $labels.resource }} lost its primary'
          description: 'A replica was promoted. `kubectl tandem explain` shows why, and whether writes are missing.'
          runbook_url: 'RUNBOOKS#tandemfailover'
      - alert: TandemFailoverStorm
        expr: >-
          sum by (namespace, resource) (
          (tandem_operator_failovers_total{cause!~"requested|leaving|outdated|surplus|together|restarted|mode_changed"}
          unless last_over_time(tandem_operator_failovers_total[1d] offset 30m))
          or increase(tandem_operator_failovers_total{cause!~"requested|leaving|outdated|surplus|together|restarted|mode_changed"}[30m])) > 3
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.resource }} fails over repeatedly'
          description: 'More than three failovers within 30 minutes. Healthy primaries may be too slow to answer, for example because CPU is short.'
          runbook_url: 'RUNBOOKS#tandemfailoverstorm'
      - alert: TandemLagHigh
        expr: >-
          max by (namespace, resource) (tandem_operator_topology_lag_records) > 100000
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'an instance of {{ $labels.namespace }}/{{ $labels.resource }} is far behind'
          description: 'The replication lag is {{ $value }} records. If the primary failed now, recent writes could be missing until its volume is back.'
          runbook_url: 'RUNBOOKS#tandemlaghigh'
      - alert: TandemSiteBehind
        expr: >-
          max by (namespace, pod, server_id) (tandem_site_lag_seconds) > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} is more than a minute behind the master with server id {{ $labels.server_id }}'
          description: 'If that site were lost now, its writes of the last {{ $value }} seconds could be missing.'
          runbook_url: 'RUNBOOKS#tandemsitebehind'
      - alert: TandemResyncs
        expr: >-
          sum by (namespace, pod) (increase(tandem_refills_total[1h])) > 2
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} needs repeated full resyncs'
          description: 'It was disconnected for longer than the other instances keep their logs.'
          runbook_url: 'RUNBOOKS#tandemresyncs'
      - alert: TandemDataDamaged
        expr: >-
          max by (namespace, pod) (tandem_damaged) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'a data file of {{ $labels.namespace }}/{{ $labels.pod }} is damaged'
          description: 'Reads of some keys fail there, and no intact instance has replaced its data yet.'
          runbook_url: 'RUNBOOKS#tandemdatadamaged'
      - alert: TandemCompactionStalled
        expr: >-
          max by (namespace, pod) (tandem_compaction_stalled) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} cannot compact its data files'
          description: 'Reads get slower, and old values keep their space. Its volume is probably nearly full.'
          runbook_url: 'RUNBOOKS#tandemcompactionstalled'
      - alert: TandemDataHoles
        expr: >-
          max by (namespace, pod) (tandem_holes) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} has missing data'
          description: 'Its log is damaged. It is repaired from another instance and cannot be promoted until then.'
          runbook_url: 'RUNBOOKS#tandemdataholes'
      - alert: TandemDiskFailed
        expr: >-
          max by (namespace, pod) (tandem_log_poisoned) > 0
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: 'the disk of {{ $labels.namespace }}/{{ $labels.pod }} failed'
          description: 'An fsync returned an error. The instance refuses writes until it is restarted.'
          runbook_url: 'RUNBOOKS#tandemdiskfailed'
      - alert: TandemCopiesDiffer
        expr: >-
          max by (namespace, pod) (tandem_receiver_differing_keys) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'keys differ between {{ $labels.namespace }}/{{ $labels.pod }} and another instance'
          description: 'Both have the same writes. Neither copy was changed, and TANDEM STATUS names the keys.'
          runbook_url: 'RUNBOOKS#tandemcopiesdiffer'
      - alert: TandemCertificateExpiring
        expr: >-
          min by (namespace, pod) (tandem_certificate_expiry_timestamp_seconds) - time() < clamp_max(min by (namespace, pod) (tandem_certificate_lifetime_seconds) / 5, 14 * 86400)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the certificate of {{ $labels.namespace }}/{{ $labels.pod }} is overdue for renewal'
          description: 'The TLS certificate or its CA has less than 14 days and less than a fifth of its life left.'
          runbook_url: 'RUNBOOKS#tandemcertificateexpiring'
      - alert: TandemCertificateExpired
        expr: >-
          min by (namespace, pod) (tandem_certificate_expiry_timestamp_seconds) < time()
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: 'the certificate of {{ $labels.namespace }}/{{ $labels.pod }} has expired'
          description: 'New connections of clients, other instances and the operator fail.'
          runbook_url: 'RUNBOOKS#tandemcertificateexpired'
      - alert: TandemDiskSlow
        expr: >-
          max by (namespace, pod) (tandem_fsync_age_seconds) > 5 and sum by (namespace, pod) (tandem_log_unsynced_bytes) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'the disk of {{ $labels.namespace }}/{{ $labels.pod }} is slow'
          description: 'Writes wait for more than 5 seconds to be synced to disk.'
          runbook_url: 'RUNBOOKS#tandemdiskslow'
      - alert: TandemClockSkew
        expr: >-
          max by (namespace, pod) (tandem_clock_skew_seconds) > 10
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'the clocks of {{ $labels.namespace }}/{{ $labels.pod }} and another master differ'
          description: 'It received writes with timestamps {{ $value }} s in the future. Synchronise the clocks of the nodes.'
          runbook_url: 'RUNBOOKS#tandemclockskew'
      - alert: TandemMemoryHigh
        expr: >-
          max by (namespace, pod) (tandem_writes_throttled) > 0 or max by (namespace, pod) (tandem_memory_resident_bytes - 1.3 * tandem_memory_limit_bytes) > 33554432
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} is short of memory'
          description: 'Writes are throttled, or the process uses more than 1.3 times its memory budget plus 32 MB.'
          runbook_url: 'RUNBOOKS#tandemmemoryhigh'
      - alert: TandemVolumeFull
        expr: >-
          min by (namespace, pod) (tandem_disk_free_bytes / tandem_disk_total_bytes) < 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the volume of {{ $labels.namespace }}/{{ $labels.pod }} is nearly full'
          description: 'Less than 10 % is free. Writes are refused when the volume is full. Increase spec.storage.size.'
          runbook_url: 'RUNBOOKS#tandemvolumefull'
      - alert: TandemDuplicationDisconnected
        expr: >-
          max by (namespace, pod, remote) (tandem_duplication_connected) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} is not connected to cluster {{ $labels.remote }}'
          description: 'Writes are not duplicated, and the log grows.'
          runbook_url: 'RUNBOOKS#tandemduplicationdisconnected'
      - alert: TandemDuplicationLagging
        expr: >-
          max by (namespace, pod, remote) (tandem_duplication_lag_seconds) > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'cluster {{ $labels.remote }} is more than a minute behind {{ $labels.namespace }}/{{ $labels.pod }}'
          description: 'These writes would be missing there after a forced switchover.'
          runbook_url: 'RUNBOOKS#tandemduplicationlagging'
      - alert: TandemDuplicationLogLarge
        expr: >-
          sum by (namespace, pod, remote) (tandem_duplication_log_bytes)
          > on (namespace, pod) group_left () 0.3 * max by (namespace, pod) (tandem_disk_total_bytes)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.pod }} keeps much log for cluster {{ $labels.remote }}'
          description: 'It takes more than 30 % of the volume. Once it is purged, all data must be copied again.'
          runbook_url: 'RUNBOOKS#tandemduplicationloglarge'
      - alert: TandemDuplicationNeedsCopy
        expr: >-
          max by (namespace, pod, remote) (tandem_duplication_needs_copy) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'cluster {{ $labels.remote }} needs a full copy from {{ $labels.namespace }}/{{ $labels.pod }}'
          description: 'The log that it needs was purged.'
          runbook_url: 'RUNBOOKS#tandemduplicationneedscopy'
      - alert: TandemDuplicationStuck
        expr: >-
          max by (namespace, duplication) (tandem_operator_duplication_state{reason!~"Streaming|Copying|Paused|Disconnected|NeedsCopy"}) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Duplication {{ $labels.namespace }}/{{ $labels.duplication }} does not work'
          description: 'It has not started, or is interrupted. `kubectl get dup -o wide` shows why.'
          runbook_url: 'RUNBOOKS#tandemduplicationstuck'
      - alert: TandemBackupFailed
        expr: >-
          max by (namespace, resource) (tandem_operator_backup_failing) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'the last backup of {{ $labels.namespace }}/{{ $labels.resource }} failed'
          description: 'It failed or could not start, and none has succeeded since. The condition BackedUp shows why.'
          runbook_url: 'RUNBOOKS#tandembackupfailed'
      - alert: TandemBackupUnverified
        expr: >-
          max by (namespace, resource) (tandem_operator_verification_last_success_timestamp_seconds)
          and max by (namespace, resource) (tandem_operator_verification_failing) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'the backups of {{ $labels.namespace }}/{{ $labels.resource }} have failed their verification'
          description: '{{ if $value }}It last succeeded at {{ $value | humanizeTimestamp }}{{ else }}It has never succeeded{{ end }}. The condition BackupVerified shows the cause.'
          runbook_url: 'RUNBOOKS#tandembackupunverified'
      - alert: TandemArchiveBehind
        expr: >-
          max by (namespace, resource) (tandem_operator_archive_failing) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'recent writes to {{ $labels.namespace }}/{{ $labels.resource }} cannot be restored'
          description: 'The archive is behind or has no base backup, and the log grows. status.archive shows the period that can be restored.'
          runbook_url: 'RUNBOOKS#tandemarchivebehind'
      - alert: TandemOperatorDown
        expr: >-
          (sum(tandem_operator_leader) or vector(0)) < 1
          or changes((sum(tandem_operator_leader) or vector(0))[15m:15s]) > 6
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'the Tandem operator is not running, or keeps losing its Lease'
          description: 'Clients are still served, but no Service moves, and only quorums that elect fail over.'
          runbook_url: 'RUNBOOKS#tandemoperatordown'
      - alert: TandemOperatorErrors
        expr: >-
          sum by (namespace, resource) (rate(tandem_operator_reconcile_errors_total[5m])) > 0.01
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'the operator cannot reconcile {{ $labels.namespace }}/{{ $labels.resource }}'
          description: 'Reconciles fail repeatedly. The log of the operator shows the errors.'
          runbook_url: 'RUNBOOKS#tandemoperatorerrors'
      # Optional: the chart omits the rest of this file unless `prometheusRule.conflicts` is set.
      - alert: TandemWritesOverruled
        expr: >-
          sum by (namespace, pod) (increase(tandem_conflicts_overruled_total[10m])) > 0
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'a merge on {{ $labels.namespace }}/{{ $labels.pod }} has overruled acknowledged writes'
          description: 'Several masters have changed the same data concurrently. kubectl tandem conflicts lists the writes that lost.'
          runbook_url: 'RUNBOOKS#tandemwritesoverruled'
