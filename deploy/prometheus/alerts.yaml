# Prometheus alerts for Bascule. They expect the scrape job `bascule`. See docs/operate/alarms.md#prometheus-alerts.
groups:
- name: bascule-buses
  rules:
  # increase() misses what a series counted before its first scrape, so a new series counts in full if its node
  # is known or has just started.
  - record: bus:events_published:increase10m
    expr: >
      sum by (job, account, bus) (
        (bascule_bus_events_published_total unless bascule_bus_events_published_total offset 10m)
          and on (job, instance) (bascule_build_info offset 10m or bascule_uptime_seconds < 600)
        or increase(bascule_bus_events_published_total[10m]))
  - record: bus:unmatched_events:increase10m
    expr: >
      sum by (job, account, bus) (
        (bascule_bus_unmatched_events_total unless bascule_bus_unmatched_events_total offset 10m)
          and on (job, instance) (bascule_build_info offset 10m or bascule_uptime_seconds < 600)
        or increase(bascule_bus_unmatched_events_total[10m]))
  - record: bus:refused_events:increase10m
    expr: >
      sum by (job, account, bus) (
        (bascule_bus_refused_events_total unless bascule_bus_refused_events_total offset 10m)
          and on (job, instance) (bascule_build_info offset 10m or bascule_uptime_seconds < 600)
        or increase(bascule_bus_refused_events_total[10m]))
  - record: rule:failed_invocations:increase10m
    expr: >
      sum by (job, account, bus, rule) (
        (bascule_rule_failed_invocations_total unless bascule_rule_failed_invocations_total offset 10m)
          and on (job, instance) (bascule_build_info offset 10m or bascule_uptime_seconds < 600)
        or increase(bascule_rule_failed_invocations_total[10m]))

  - alert: BasculeBusUnmatchedEvents
    expr: bus:unmatched_events:increase10m / bus:events_published:increase10m > 0.5
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Most events on bus {{ $labels.bus }} match no rule.
      runbook_url: docs/troubleshooting.md#events-match-no-rule
  - alert: BasculeBusRefusesEvents
    expr: bus:refused_events:increase10m > 0
    labels: {severity: warning}
    annotations:
      summary: Bus {{ $labels.bus }} refused events.
      runbook_url: docs/troubleshooting.md#events-refused
  - alert: BasculeRuleFailedInvocations
    expr: rule:failed_invocations:increase10m > 0
    labels: {severity: warning}
    annotations:
      summary: Deliveries of rule {{ $labels.rule }} on bus {{ $labels.bus }} failed permanently.
      runbook_url: docs/troubleshooting.md#dead-letters
  - alert: BasculeSchedulesLate
    expr: sum by (job) (rate(bascule_schedule_runs_postponed_total[5m])) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Runs of schedules cannot be stored, and are late. The log of the control group's leader says why.
      runbook_url: docs/guides/scheduler.md#runs
  - alert: BasculeRuleBacklog
    expr: max by (job, account, bus, rule) (bascule_rule_backlog_age_seconds) > 300
    labels: {severity: warning}
    annotations:
      summary: An event has waited five minutes for a target of rule {{ $labels.rule }} on bus {{ $labels.bus }}.
      runbook_url: docs/troubleshooting.md#backlog
  - alert: BasculeQueueDeadLetters
    # The wait covers a dead-letter queue that has a consumer of its own.
    expr: sum by (job, account, queue) (bascule_queue_dead_letters) > 0
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: Dead-letter queue {{ $labels.queue }} has messages that failed.
      runbook_url: docs/guides/queues.md#messages-that-keep-failing
  - alert: BasculeQueueStalled
    # A message can be delayed for up to 900 seconds on purpose.
    expr: max by (job, account, queue) (bascule_queue_backlog_age_seconds) > 930
    labels: {severity: warning}
    annotations:
      summary: A message has been in queue {{ $labels.queue }} for over 15 minutes.
      runbook_url: docs/guides/queues.md#finding-a-stalled-consumer

# A pipe's series move with it to another node, so these alerts leave out the instance.
- name: bascule-pipes
  rules:
  - alert: BasculePipeBlocked
    expr: max by (job, account, pipe) (bascule_pipe_blocked) == 1
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: Pipe {{ $labels.pipe }} cannot read its source, or may not send.
      runbook_url: docs/troubleshooting.md#pipe-blocked
  - alert: BasculePipeRecordsFailing
    expr: max by (job, account, pipe) (bascule_pipe_failing_records) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Records of pipe {{ $labels.pipe }} have been failing for ten minutes.
      runbook_url: docs/troubleshooting.md#pipe-behind
  - alert: BasculePipeBehind
    # A message can be delayed for 900 seconds on purpose, and then wait 300 for its batch.
    expr: max by (job, account, pipe) (bascule_pipe_oldest_record_age_seconds) > 1230
    labels: {severity: warning}
    annotations:
      summary: A record has waited over 20 minutes for pipe {{ $labels.pipe }}.
      runbook_url: docs/troubleshooting.md#pipe-behind
  # As for buses, a new series of a known node counts in full.
  - record: pipe:records:increase10m
    expr: >
      sum by (job, account, pipe, outcome) (
        (bascule_pipe_records_total unless bascule_pipe_records_total offset 10m)
          and on (job, instance) (bascule_build_info offset 10m or bascule_uptime_seconds < 600)
        or increase(bascule_pipe_records_total[10m]))
  - alert: BasculePipeRecordsLost
    expr: pipe:records:increase10m{outcome="deleted_unread"} > 0
    labels: {severity: warning}
    annotations:
      summary: The source of pipe {{ $labels.pipe }} has deleted records before the pipe read them.
      runbook_url: docs/troubleshooting.md#pipe-behind
  - alert: BasculePipeRecordsUnmatched
    expr: >
      pipe:records:increase10m{outcome="unmatched"} > 0
      unless ignoring (outcome) pipe:records:increase10m{outcome="delivered"} > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The target bus drops all records of pipe {{ $labels.pipe }}, because nothing matches them.
      runbook_url: docs/troubleshooting.md#events-match-no-rule

- name: bascule-nodes
  rules:
  # The other alerts need a series, so they end when service discovery drops all nodes.
  - alert: BasculeClusterMissing
    expr: absent(up{job="bascule"})
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: Prometheus knows no node of the cluster.
      runbook_url: docs/troubleshooting.md#cluster-missing
  - alert: BasculeNodeDown
    expr: up{job="bascule"} == 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: Node {{ $labels.instance }} does not answer.
      runbook_url: docs/troubleshooting.md#node-down
  - alert: BasculeNodeHung
    expr: bascule_hung == 1
    labels: {severity: critical}
    annotations:
      summary: The part {{ $labels.part }} of node {{ $labels.instance }} hangs or is very slow.
      runbook_url: docs/troubleshooting.md#disk-hangs
  - alert: BasculeNodeNotReady
    expr: bascule_ready == 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: Node {{ $labels.instance }} runs, but is not ready.
      runbook_url: docs/troubleshooting.md#node-not-ready
  - alert: BasculeNodeFlapping
    # A node that keeps restarting is neither down nor unready for a whole minute.
    expr: changes(up{job="bascule"}[15m]) > 5 or on (job, instance) changes(bascule_ready[15m]) > 5
    labels: {severity: critical}
    annotations:
      summary: Node {{ $labels.instance }} keeps stopping and starting.
      runbook_url: docs/troubleshooting.md#node-does-not-start
  - alert: BasculeCannotUnseal
    expr: bascule_seal_failing{step="unseal"} == 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: Node {{ $labels.instance }} could not open its seal again; do not restart it.
      runbook_url: docs/troubleshooting.md#seal-fails
  - alert: BasculeSealNotRewrapped
    expr: bascule_seal_failing{step="rewrap"} == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Node {{ $labels.instance }} may still need an old version of its seal's key.
      runbook_url: docs/troubleshooting.md#seal-fails
  - alert: BasculeFilesUnusable
    expr: bascule_files_unusable == 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: Node {{ $labels.instance }} has lost a key or certificate file, or one is invalid; do not restart it.
      runbook_url: docs/troubleshooting.md#files-unusable
  - alert: BasculeKeyProviderFailing
    expr: >
      sum by (job, instance) (rate(bascule_key_provider_calls_total{operation=~"wrap|unwrap", outcome!="ok"}[2m])) > 0
      or sum by (job, instance) (bascule_data_keys_failing) > 0
    for: 3m
    labels: {severity: critical}
    annotations:
      summary: Node {{ $labels.instance }} cannot use a key at its provider.
      runbook_url: docs/security/key-providers.md#when-a-provider-is-down
  - alert: BasculeCallsRefused
    expr: >
      sum by (job, instance, outcome) (rate(bascule_calls_total{
        outcome=~"OVERLOADED|DRAINING|NO_LEADER|STALE_VIEW|AUDIT_UNAVAILABLE|STORAGE_FULL|OUTCOME_UNKNOWN|INTERNAL"}[2m])) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: Node {{ $labels.instance }} keeps failing calls with {{ $labels.outcome }}.
      runbook_url: docs/troubleshooting.md#clients-refused
  - alert: BasculeOverloaded
    expr: sum by (job, instance, cause) (rate(bascule_overload_refusals_total[2m])) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: Node {{ $labels.instance }} is overloaded, and keeps refusing puts.
      runbook_url: docs/operate/quotas.md#overload
  - alert: BasculeCallersRefused
    # One client or account can cause these, so they wake nobody.
    expr: >
      sum by (job, outcome) (rate(bascule_calls_total{
        outcome=~"THROTTLED|IN_FLIGHT_LIMIT_EXCEEDED|KEY_UNAVAILABLE|UNAUTHENTICATED|CREDENTIALS_EXPIRED"}[5m])) > 0
      or sum by (job, outcome) (rate(bascule_aws_requests_total{service="none", outcome!="OK"}[5m])) > 0
      or sum by (job, quota) (rate(bascule_quota_refusals_total[5m])) > 0
      or sum by (job, reason) (rate(bascule_connections_refused_total[5m])) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: Some clients keep being refused ({{ $labels.outcome }}{{ $labels.quota }}{{ $labels.reason }}).
      runbook_url: docs/troubleshooting.md#clients-refused
  - alert: BasculeCertificateExpired
    expr: >
      bascule_cert_expiry_timestamp_seconds{purpose=~"server|authority|revocation-list"} < time()
      or bascule_listener_cert_expiry_timestamp_seconds < time()
      or bascule_peer_cert_expiry_timestamp_seconds < time()
    labels: {severity: critical}
    annotations:
      summary: A certificate or revocation list of {{ $labels.instance }} has expired, so connections fail.
      runbook_url: docs/troubleshooting.md#certificate-expired
  - alert: BasculeNoMajority
    expr: avg by (job) (up{job="bascule"}) <= 0.5 or sum by (job) (rate(bascule_calls_total{outcome="STALE_VIEW"}[2m])) > 0
    for: 30s
    labels: {severity: critical}
    annotations:
      summary: Half of the nodes are down, or a node cannot reach a majority.
      runbook_url: docs/troubleshooting.md#no-majority
  - alert: BasculeGroupWithoutMajority
    expr: max by (job, group) (bascule_raft_quorum_margin) < 0
    for: 30s
    labels: {severity: critical}
    annotations:
      summary: No majority stores the entries of {{ $labels.group }}.
      runbook_url: docs/troubleshooting.md#no-majority
  - alert: BasculeReplicaStalled
    expr: max by (job, group, node) (bascule_raft_replica_stalled) == 1
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: The replica of {{ $labels.group }} on node {{ $labels.node }} is stalled.
      runbook_url: docs/troubleshooting.md#replica-stalled
  - alert: BasculeReplicaBehind
    expr: max by (job, group, node) (bascule_raft_replica_caught_up) == 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: The replica of {{ $labels.group }} on node {{ $labels.node }} does not count towards a majority.
      runbook_url: docs/troubleshooting.md#replica-stalled
  - alert: BasculeReplicasDiffer
    expr: bascule_raft_differing_rows_total > 0
    labels: {severity: critical}
    annotations:
      summary: Replicas store different rows.
      runbook_url: docs/troubleshooting.md#replicas-differ
  - alert: BasculeFrequentElections
    expr: increase(bascule_raft_elections_total[10m]) > 5
    labels: {severity: warning}
    annotations:
      summary: Node {{ $labels.instance }} keeps starting elections.
      runbook_url: docs/troubleshooting.md#frequent-elections
  - alert: BasculeDiskFilling
    expr: bascule_disk_stage > 0
    labels: {severity: critical}
    annotations:
      summary: The disk of {{ $labels.instance }} is filling.
      runbook_url: docs/troubleshooting.md#disk-full
  - alert: BasculeBacklog
    expr: bascule_delivery_oldest_pending_age_seconds > 600
    labels: {severity: warning}
    annotations:
      summary: An event has waited for a target for ten minutes.
      runbook_url: docs/troubleshooting.md#backlog
  - alert: BasculeDeadLetters
    expr: >
      increase(bascule_delivery_dead_letters_total[10m]) > 0
      or (bascule_delivery_dead_letters_total > 0 and on (job, instance) bascule_uptime_seconds < 600)
    labels: {severity: warning}
    annotations:
      summary: Deliveries became dead letters.
      runbook_url: docs/troubleshooting.md#dead-letters
  - alert: BasculeDeadLettersDropped
    expr: >
      increase(bascule_delivery_dead_letters_expired_total[10m]) > 0
      or (bascule_delivery_dead_letters_expired_total > 0 and on (job, instance) bascule_uptime_seconds < 600)
    labels: {severity: critical}
    annotations:
      summary: Dead letters are being dropped.
      runbook_url: docs/troubleshooting.md#dead-letters
  - alert: BasculeCertificateExpires
    expr: bascule_certs_ending > 0 or bascule_revocation_list_alarm > 0
    labels: {severity: warning}
    annotations:
      summary: A certificate or revocation list of {{ $labels.instance }} expires soon.
      runbook_url: docs/troubleshooting.md#certificate-expired
  - alert: BasculeSignerDown
    expr: bascule_signer_up == 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The node {{ $labels.instance }} cannot sign certificates or role tokens.
      runbook_url: docs/security/signer.md#when-the-signer-is-down
  - alert: BasculeRotationWaits
    expr: bascule_rotation_steps_remaining > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A key rotation waits.
      runbook_url: docs/operate/rotation.md#if-a-rotation-waits
  - alert: BasculeQuotaNearlyUsed
    expr: max by (job, account, quota, archive) (bascule_quota_used / bascule_quota_limit) > 0.9
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Account {{ $labels.account }} uses more than 90% of its quota {{ $labels.quota }}.
      runbook_url: docs/operate/quotas.md#watch-the-usage
  - alert: BasculeOldKeysAccepted
    expr: bascule_rotation_old_keys_accepted > 0
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: The keys from before a rotation or a node's removal are still accepted.
      runbook_url: docs/operate/rotation.md#retire-the-old-keys
  - alert: BasculeListenerCertificateExpires
    expr: bascule_listener_cert_expiry_timestamp_seconds - time() < 7 * 86400
    labels: {severity: warning}
    annotations:
      summary: The certificate of the listener {{ $labels.listener }} on {{ $labels.instance }} expires within a week.
      runbook_url: docs/security/overview.md#server-certificates
  - alert: BasculeRegionLinkDown
    expr: bascule_region_link_up == 0 or bascule_region_link_lag_seconds > 600
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: The link with {{ $labels.peer_region }} is down or behind.
      runbook_url: docs/operate/regions.md#when-a-link-is-down
  - alert: BasculeAuditLogUnusable
    expr: bascule_audit_writable == 0
    labels: {severity: critical}
    annotations:
      summary: Node {{ $labels.instance }} cannot write its audit log.
      runbook_url: docs/troubleshooting.md#audit-log-unusable
  - alert: BasculeAuditLogNotCopied
    expr: bascule_audit_copy_lag_seconds > 60
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: No other node copies the audit records of {{ $labels.instance }}.
      runbook_url: docs/security/audit.md#copies
  - alert: BasculeAuditLogDamaged
    expr: bascule_audit_damaged_segments > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: The audit log of {{ $labels.instance }} is damaged.
      runbook_url: docs/troubleshooting.md#audit-log-damaged
  - alert: BasculeAuditRecordsLost
    expr: bascule_audit_anchor_mismatch == 1
    labels: {severity: critical}
    annotations:
      summary: Audit records of {{ $labels.instance }} were lost or replaced.
      runbook_url: docs/security/audit-verification.md#anchors
  - alert: BasculeArchiveGap
    expr: bascule_archive_missing_events > 0
    labels: {severity: critical}
    annotations:
      summary: An archive lacks events on {{ $labels.instance }}.
      runbook_url: docs/guides/archives.md#gaps
  - alert: BasculeDataDamaged
    expr: bascule_scrub_damaged == 1 or bascule_repair_in_progress == 1
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: Damage on {{ $labels.instance }} is not repaired yet.
      runbook_url: docs/troubleshooting.md#data-damaged
  - alert: BasculeNodeRepaired
    expr: time() - (bascule_repair_last_timestamp_seconds > 0) < 86400
    labels: {severity: warning}
    annotations:
      summary: Node {{ $labels.instance }} has repaired itself; check its disk.
      runbook_url: docs/operate/backup.md#repair
  - alert: BasculeBackupFailing
    # One node can be the only one that sees the problem: a backup that its recovery key does not open.
    expr: max by (job) (bascule_backup_failed) == 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: Scheduled backups fail.
      runbook_url: docs/troubleshooting.md#backups-fail
  - alert: BasculeBackupDamaged
    expr: max by (job) (bascule_backup_damaged) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The location of the backups has damaged data.
      runbook_url: docs/troubleshooting.md#backups-are-damaged
  - alert: BasculeBackupOverdue
    expr: max by (job) (bascule_backup_overdue) == 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: No backup has been verified for two intervals.
      runbook_url: docs/troubleshooting.md#backups-fail
  - alert: BasculeAlarmsFailing
    expr: increase(bascule_alarm_failures_total[2m]) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The states or events of alarms cannot be stored.
      runbook_url: docs/operate/alarms.md#if-a-state-is-unknown
  - alert: BasculeNearLimit
    expr: bascule_near_limit == 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The stage {{ $labels.stage }} {{ $labels.group }} of {{ $labels.instance }} is near its limit.
      runbook_url: docs/operate/grow.md#when-to-grow
