# Run with `promtool test rules`. Each series has one value per minute: a healthy hour, then everything fails.
rule_files: [alerts.yaml]
tests:
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x90'}
  - {series: 'up{job="bascule", instance="b"}', values: '1x60 0x29'}
  - {series: 'bascule_build_info{job="bascule", instance="a"}', values: '1x90'}
  - {series: 'bascule_calls_total{job="bascule", instance="a", outcome="OK"}', values: '0+600x90'}
  - {series: 'bascule_hung{job="bascule", instance="a", part="audit"}', values: '0x60 1x29'}
  - {series: 'bascule_ready{job="bascule", instance="a"}', values: '1x20 0 1x38 0x29'}
  - {series: 'bascule_raft_quorum_margin{job="bascule", instance="a", group="control"}', values: '1x60 -1x29'}
  - {series: 'bascule_raft_replica_stalled{job="bascule", instance="a", group="control", node="2"}', values: '0x60 1x29'}
  - {series: 'bascule_raft_replica_caught_up{job="bascule", instance="a", group="control", node="2"}', values: '0x5 1x54 0x29'}
  - {series: 'bascule_raft_differing_rows_total{job="bascule", instance="a"}', values: '0x60 1x29'}
  - {series: 'bascule_raft_elections_total{job="bascule", instance="a", group="control"}', values: '1x30 2x29 2+1x29'}
  - {series: 'bascule_disk_stage{job="bascule", instance="a"}', values: '0x60 1x29'}
  - {series: 'bascule_delivery_oldest_pending_age_seconds{job="bascule", instance="a"}', values: '0x20 45 0x38 60+60x29'}
  - {series: 'bascule_delivery_dead_letters_total{job="bascule", instance="a"}', values: '7x60 7+1x29'}
  - {series: 'bascule_delivery_dead_letters_expired_total{job="bascule", instance="a"}', values: '0x60 0+1x29'}
  - {series: 'bascule_certs_ending{job="bascule", instance="a"}', values: '0x60 1x29'}
  - {series: 'bascule_revocation_list_alarm{job="bascule", instance="a"}', values: '0x90'}
  - {series: 'bascule_rotation_steps_remaining{job="bascule", instance="a"}', values: '0x20 2x5 0x33 1x29'}
  - {series: 'bascule_quota_used{job="bascule", instance="a", account="1", quota="StoredBytes"}', values: '50x60 95x29'}
  - {series: 'bascule_quota_limit{job="bascule", instance="a", account="1", quota="StoredBytes"}', values: '100x90'}
  - {series: 'bascule_signer_up{job="bascule", instance="a"}', values: '1x20 0 1x38 0x29'}
  - {series: 'bascule_rotation_old_keys_accepted{job="bascule", instance="a"}', values: '0x20 1x69'}
  - {series: 'bascule_listener_cert_expiry_timestamp_seconds{job="bascule", instance="a", listener="aws"}', values: '609000x90'}
  - {series: 'bascule_region_link_up{job="bascule", instance="a", peer_region="eu-west-1"}', values: '1x60 0x29'}
  - {series: 'bascule_region_link_lag_seconds{job="bascule", instance="a", peer_region="eu-west-1"}', values: '1x90'}
  - {series: 'bascule_audit_writable{job="bascule", instance="a"}', values: '1x60 0x29'}
  - {series: 'bascule_audit_copy_lag_seconds{job="bascule", instance="a"}', values: '1x60 90x29'}
  - {series: 'bascule_audit_damaged_segments{job="bascule", instance="a"}', values: '0x60 1x29'}
  - {series: 'bascule_audit_anchor_mismatch{job="bascule", instance="a"}', values: '0x60 1x29'}
  - {series: 'bascule_archive_missing_events{job="bascule", instance="a"}', values: '0x60 3x29'}
  - {series: 'bascule_scrub_damaged{job="bascule", instance="a"}', values: '0x60 1x29'}
  - {series: 'bascule_repair_in_progress{job="bascule", instance="a"}', values: '0x90'}
  - {series: 'bascule_repair_last_timestamp_seconds{job="bascule", instance="a"}', values: '0x60 3660x29'}
  - {series: 'bascule_alarm_failures_total{job="bascule", instance="a"}', values: '0x30 1x29 1+9x29'}
  # On a busy bus, a tenth of the events match no rule; later all do. Failures from before the first scrape do not count.
  - {series: 'bascule_bus_events_published_total{job="bascule", instance="a", account="1", bus="busy"}', values: '0+100x90'}
  - {series: 'bascule_bus_unmatched_events_total{job="bascule", instance="a", account="1", bus="busy"}', values: '0+10x60 700+100x29'}
  - {series: 'bascule_bus_refused_events_total{job="bascule", instance="a", account="1", bus="busy"}', values: '4x60 4+1x29'}
  - {series: 'bascule_rule_failed_invocations_total{job="bascule", instance="a", account="1", bus="busy", rule="r"}', values: '7x60 7+1x29'}
  - {series: 'bascule_rule_backlog_age_seconds{job="bascule", instance="a", account="1", bus="busy", rule="r"}', values: '0x20 45 0x38 60+60x29'}
  - {series: 'bascule_queue_dead_letters{job="bascule", instance="a", account="1", queue="q"}', values: '0x20 1 0x38 1x29'}
  - {series: 'bascule_queue_backlog_age_seconds{job="bascule", instance="a", account="1", queue="q"}', values: '0x20 905 0x38 60+60x29'}
  # On a quiet bus, the series appear with a single event.
  - {series: 'bascule_bus_events_published_total{job="bascule", instance="a", account="1", bus="quiet"}', values: '_x82 1x8'}
  - {series: 'bascule_bus_unmatched_events_total{job="bascule", instance="a", account="1", bus="quiet"}', values: '_x82 1x8'}
  - {series: 'bascule_rule_failed_invocations_total{job="bascule", instance="a", account="1", bus="quiet", rule="r"}', values: '_x82 1x8'}
  promql_expr_test:
  - expr: count_over_time(ALERTS{alertstate="firing"}[61m])
    eval_time: 60m
    exp_samples: []
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 90m
    exp_samples:
    - {labels: '{alertname="BasculeBusUnmatchedEvents"}', value: 2}
    - {labels: '{alertname="BasculeBusRefusesEvents"}', value: 1}
    - {labels: '{alertname="BasculeRuleFailedInvocations"}', value: 2}
    - {labels: '{alertname="BasculeRuleBacklog"}', value: 1}
    - {labels: '{alertname="BasculeQueueDeadLetters"}', value: 1}
    - {labels: '{alertname="BasculeQueueStalled"}', value: 1}
    - {labels: '{alertname="BasculeNodeDown"}', value: 1}
    - {labels: '{alertname="BasculeNodeHung"}', value: 1}
    - {labels: '{alertname="BasculeNodeNotReady"}', value: 1}
    - {labels: '{alertname="BasculeNoMajority"}', value: 1}
    - {labels: '{alertname="BasculeGroupWithoutMajority"}', value: 1}
    - {labels: '{alertname="BasculeReplicaStalled"}', value: 1}
    - {labels: '{alertname="BasculeReplicaBehind"}', value: 1}
    - {labels: '{alertname="BasculeReplicasDiffer"}', value: 1}
    - {labels: '{alertname="BasculeFrequentElections"}', value: 1}
    - {labels: '{alertname="BasculeDiskFilling"}', value: 1}
    - {labels: '{alertname="BasculeBacklog"}', value: 1}
    - {labels: '{alertname="BasculeDeadLetters"}', value: 1}
    - {labels: '{alertname="BasculeDeadLettersDropped"}', value: 1}
    - {labels: '{alertname="BasculeCertificateExpires"}', value: 1}
    - {labels: '{alertname="BasculeSignerDown"}', value: 1}
    - {labels: '{alertname="BasculeRotationWaits"}', value: 1}
    - {labels: '{alertname="BasculeQuotaNearlyUsed"}', value: 1}
    - {labels: '{alertname="BasculeOldKeysAccepted"}', value: 1}
    - {labels: '{alertname="BasculeListenerCertificateExpires"}', value: 1}
    - {labels: '{alertname="BasculeRegionLinkDown"}', value: 1}
    - {labels: '{alertname="BasculeAuditLogUnusable"}', value: 1}
    - {labels: '{alertname="BasculeAuditLogNotCopied"}', value: 1}
    - {labels: '{alertname="BasculeAuditLogDamaged"}', value: 1}
    - {labels: '{alertname="BasculeAuditRecordsLost"}', value: 1}
    - {labels: '{alertname="BasculeArchiveGap"}', value: 1}
    - {labels: '{alertname="BasculeDataDamaged"}', value: 1}
    - {labels: '{alertname="BasculeNodeRepaired"}', value: 1}
    - {labels: '{alertname="BasculeAlarmsFailing"}', value: 1}
  alert_rule_test:
  - alertname: BasculeRuleBacklog
    eval_time: 66m
    exp_alerts:
    - exp_labels: {severity: warning, job: bascule, account: '1', bus: busy, rule: r}
      exp_annotations:
        summary: An event has waited five minutes for a target of rule r on bus busy.
        runbook_url: docs/troubleshooting.md#backlog
# From its first scrape, a node waits: for its seal, a majority, its audit logs, disk space or a repair.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x30'}
  - {series: 'bascule_ready{job="bascule", instance="a"}', values: '0x30'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="BasculeNodeNotReady"}', value: 1}
# A node keeps restarting.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0'}
  - {series: 'bascule_ready{job="bascule", instance="a"}', values: '0 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 stale'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="BasculeNodeFlapping"}', value: 1}
# One restart and a short burst of refusals are no alert.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x10 0 1x19'}
  - {series: 'bascule_ready{job="bascule", instance="a"}', values: '1x10 stale 0 1x18'}
  - {series: 'bascule_calls_total{job="bascule", instance="a", outcome="NO_LEADER"}', values: '0x14 50x16'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples: []
# The seal does not open, or is not rewrapped.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x30'}
  - {series: 'bascule_seal_failing{job="bascule", instance="a", step="unseal"}', values: '1x30'}
  - {series: 'bascule_seal_failing{job="bascule", instance="a", step="rewrap"}', values: '1x30'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="BasculeCannotUnseal"}', value: 1}
    - {labels: '{alertname="BasculeSealNotRewrapped"}', value: 1}
# A key or certificate is unusable on disk.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x30'}
  - {series: 'bascule_files_unusable{job="bascule", instance="a"}', values: '1x30'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="BasculeFilesUnusable"}', value: 1}
# A key provider is down.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x30'}
  - {series: 'bascule_key_provider_calls_total{job="bascule", instance="a", operation="unwrap", outcome="unavailable"}', values: '0+9x30'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="BasculeKeyProviderFailing"}', value: 1}
# A key provider has refused a data key.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x30'}
  - {series: 'bascule_data_keys_failing{job="bascule", instance="a"}', values: '1x30'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="BasculeKeyProviderFailing"}', value: 1}
# A node is overloaded.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x30'}
  - {series: 'bascule_overload_refusals_total{job="bascule", instance="a", cause="storage"}', values: '0+9x30'}
  - {series: 'bascule_calls_total{job="bascule", instance="a", outcome="OVERLOADED"}', values: '0+9x30'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="BasculeOverloaded"}', value: 1}
    - {labels: '{alertname="BasculeCallsRefused"}', value: 1}
# A quota is used up.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x30'}
  - {series: 'bascule_quota_refusals_total{job="bascule", instance="a", quota="StoredBytes"}', values: '0+9x30'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="BasculeCallersRefused"}', value: 1}
# The clients' certificates have expired, or their CA was retired.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x30'}
  - {series: 'bascule_connections_refused_total{job="bascule", instance="a", reason="handshake"}', values: '0+9x30'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="BasculeCallersRefused"}', value: 1}
# The AWS endpoint rejects credentials.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x30'}
  - {series: 'bascule_aws_requests_total{job="bascule", instance="a", service="none", outcome="ExpiredTokenException"}', values: '0+9x30'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="BasculeCallersRefused"}', value: 1}
# A revocation list has expired.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x30'}
  - {series: 'bascule_cert_expiry_timestamp_seconds{job="bascule", instance="a", purpose="revocation-list"}', values: '60x30'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="BasculeCertificateExpired"}', value: 1}
# The node's certificate for its peers has expired.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x30'}
  - {series: 'bascule_peer_cert_expiry_timestamp_seconds{job="bascule", instance="a"}', values: '60x30'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="BasculeCertificateExpired"}', value: 1}
# A listener's certificate has expired.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x30'}
  - {series: 'bascule_listener_cert_expiry_timestamp_seconds{job="bascule", instance="a", listener="aws"}', values: '60x30'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="BasculeCertificateExpired"}', value: 1}
    - {labels: '{alertname="BasculeListenerCertificateExpires"}', value: 1}
# All nodes vanish from service discovery after ten minutes.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x10 stale'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 13m
    exp_samples:
    - {labels: '{alertname="BasculeClusterMissing"}', value: 1}
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x20'}
  - {series: 'bascule_backup_failed{job="bascule", instance="a"}', values: '1x20'}
  - {series: 'bascule_backup_failed{job="bascule", instance="b"}', values: '0x20'}
  - {series: 'bascule_schedule_runs_postponed_total{job="bascule", instance="a"}', values: '0+2x20'}
  - {series: 'bascule_backup_damaged{job="bascule", instance="a"}', values: '1x20'}
  - {series: 'bascule_backup_overdue{job="bascule", instance="a"}', values: '1x20'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 16m
    exp_samples:
    - {labels: '{alertname="BasculeBackupFailing"}', value: 1}
    - {labels: '{alertname="BasculeBackupDamaged"}', value: 1}
    - {labels: '{alertname="BasculeBackupOverdue"}', value: 1}
    - {labels: '{alertname="BasculeSchedulesLate"}', value: 1}
# A node starts after an outage, and makes dead letters before its first scrape.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '_x30 1x20'}
  - {series: 'bascule_uptime_seconds{job="bascule", instance="a"}', values: '_x30 10+60x20'}
  - {series: 'bascule_delivery_dead_letters_total{job="bascule", instance="a"}', values: '_x30 20x20'}
  - {series: 'bascule_rule_failed_invocations_total{job="bascule", instance="a", account="1", bus="b", rule="r"}', values: '_x30 20x20'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 35m
    exp_samples:
    - {labels: '{alertname="BasculeDeadLetters"}', value: 1}
    - {labels: '{alertname="BasculeRuleFailedInvocations"}', value: 1}
  - expr: ALERTS{alertstate="firing"}
    eval_time: 45m
    exp_samples: []
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x20'}
  - {series: 'bascule_near_limit{job="bascule", instance="a", stage="delivery", group="shard-1"}', values: '1x20'}
  - {series: 'bascule_near_limit{job="bascule", instance="a", stage="processor"}', values: '1x5 0x15'}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 12m
    exp_samples:
    - {labels: '{alertname="BasculeNearLimit"}', value: 1}
# For half an hour, pipes have only short trouble. Then each gets a lasting one.
- interval: 1m
  input_series:
  - {series: 'up{job="bascule", instance="a"}', values: '1x60'}
  - {series: 'bascule_build_info{job="bascule", instance="a"}', values: '1x60'}
  - {series: 'bascule_pipe_blocked{job="bascule", instance="a", account="1", pipe="blocked"}', values: '0x10 1 0x18 1x30'}
  - {series: 'bascule_pipe_failing_records{job="bascule", instance="a", account="1", pipe="failing"}', values: '0x10 3x5 0x13 1x30'}
  - {series: 'bascule_pipe_oldest_record_age_seconds{job="bascule", instance="a", account="1", pipe="slow"}', values: '0x10 1205 0x18 60+60x30'}
  - {series: 'bascule_pipe_records_total{job="bascule", instance="a", account="1", pipe="dropping", outcome="unmatched"}', values: '0+10x60'}
  - {series: 'bascule_pipe_records_total{job="bascule", instance="a", account="1", pipe="dropping", outcome="delivered"}', values: '0+1x30 30x30'}
  # This one has dropped nothing, and the next has a single record.
  - {series: 'bascule_pipe_records_total{job="bascule", instance="a", account="1", pipe="idle", outcome="unmatched"}', values: '0x60'}
  - {series: 'bascule_pipe_records_total{job="bascule", instance="a", account="1", pipe="idle", outcome="delivered"}', values: '0x60'}
  - {series: 'bascule_pipe_records_total{job="bascule", instance="a", account="1", pipe="new", outcome="unmatched"}', values: '_x48 1x12'}
  - {series: 'bascule_pipe_records_total{job="bascule", instance="a", account="1", pipe="new", outcome="delivered"}', values: '_x48 0x12'}
  - {series: 'bascule_pipe_records_total{job="bascule", instance="a", account="1", pipe="late", outcome="deleted_unread"}', values: '0x54 4x6'}
  # Moving to another node does not start the wait again.
  - {series: 'bascule_pipe_failing_records{job="bascule", instance="a", account="1", pipe="moved"}', values: '_x40 1x9 stale'}
  - {series: 'bascule_pipe_failing_records{job="bascule", instance="b", account="1", pipe="moved"}', values: '_x50 1x10'}
  promql_expr_test:
  - expr: count_over_time(ALERTS{alertstate="firing"}[31m])
    eval_time: 30m
    exp_samples: []
  - expr: count by (alertname, pipe) (ALERTS{alertstate="firing"})
    eval_time: 55m
    exp_samples:
    - {labels: '{alertname="BasculePipeBlocked", pipe="blocked"}', value: 1}
    - {labels: '{alertname="BasculePipeRecordsFailing", pipe="failing"}', value: 1}
    - {labels: '{alertname="BasculePipeRecordsFailing", pipe="moved"}', value: 1}
    - {labels: '{alertname="BasculePipeBehind", pipe="slow"}', value: 1}
    - {labels: '{alertname="BasculePipeRecordsLost", pipe="late"}', value: 1}
    - {labels: '{alertname="BasculePipeRecordsUnmatched", pipe="dropping"}', value: 1}
    - {labels: '{alertname="BasculePipeRecordsUnmatched", pipe="new"}', value: 1}
