//! The feature of messages between nodes, and of encoded values in commands. Their writers check the feature.

use crate::codec::*;
use crate::level::table::levels;

levels! {
    struct archive_query::ArchiveQueryMessage: Archives { group, kind };
    oneof archive_query::ArchiveQueryKind: Archives { Totals, Count, Events, EventsBefore: LogGroups };
    struct archive_query::ScanMessage: Archives { archive, from_ms, to_ms, from, limit_rows, limit_bytes };
    struct archive_query::PositionMessage: Archives { minute, index };
    struct archive_query::ArchivePageMessage: Archives { events, count, bytes, next, reached_ms, gaps: ArchiveGaps };
    struct archive_query::GapMessage: ArchiveGaps {
        position, events, first_accepted_ms, last_accepted_ms, earliest_ms, latest_ms,
    };
    struct archive_query::ArchivedEventMessage: Archives { index, row };
    struct Blank: Base {};
    struct payload::Payload: Base {
        body, trace_header, attributes: DirectSends, traceparent: TraceContext, tracestate: TraceContext,
        run_event: ScheduleRuns, had_customer_key: AutomaticLogGroups,
        message_group_id: QueueAttributes, sender_id: QueueAttributes,
        ordering_key: Ordering, ordering_account: Ordering, ordering_sequence: Ordering, deduplication_id: Ordering,
        is_sent_again: DeliveryDeduplication,
    };
    struct payload::MessageAttribute: DirectSends { name, data_type, value };
    struct propose::ControlChangeMessage: Base { command, record, only_in_term };
    struct propose::ProposeError: Base { reason };
    oneof propose::ProposeErrorReason: Base { NotLeading, Busy, TooLarge, Unknown, FeatureNotReady: Levels };
    struct propose::FeatureNotReady: Levels { level, needed, older };
    struct propose::NotLeading: Base { leader };
    struct propose::ExceededBytes: Base { bytes, limit_bytes };
    struct query::QueryMessage: Base { query };
    oneof query::QueryKind: Base {
        Hinted, Visible, Depth, Letters, TargetStatus, Event, Purge, Archive: Archives,
        BlockedKeys: Ordering,
    };
    struct query::BlockedKeysQuery: Ordering { group, target, from, limit_rows, event };
    struct query::HintQuery: Base { queue };
    struct query::VisibleQuery: Base { queue, limit_ms };
    struct query::DepthQuery: Base { group, queue };
    struct query::DeadLettersQuery: Base { group, bus, after_sequence, after_target, limit_rows };
    struct query::TargetStatusQuery: Base { group, target, rule, created_at };
    struct query::EventQuery: Base { group, bus, id };
    struct query::PurgeQuery: Base { group, queue, mark };
    struct query::PurgeMark: Base { end, due_ms };
    struct query::QueryResponseMessage: Base { response };
    oneof query::QueryResponseKind: Base {
        Failed, Groups, Depth, Letters, TargetStatus, Event, Purged, Archive: Archives,
        BlockedKeys: Ordering,
    };
    struct query::QueryFailure: Base { reason };
    oneof query::QueryFailureReason: Base { Propose, NoLeader, NoQueue, Behind, Rows };
    struct query::GroupList: Base { groups };
    struct query::Depth: Base { visible, in_flight, oldest_ms, more, size: QueueSettings, delayed: QueueSettings };
    struct query::QueueSize: QueueSettings { messages, bytes };
    struct query::DeadLetterPage: Base { letters, more };
    struct query::DeadLetterMessage: Base { sequence, row };
    struct query::TargetStatusMessage: Base {
        counts, pending, oldest_ms, more, detached as shard::DetachReason, last_attempts: LastAttempts,
    };
    struct query::LastAttempts: LastAttempts {
        succeeded_ms, failed_ms, error_code, error_message, is_breaker_open: TargetControls,
        has_retries: TargetRecovery, known_since_ms: TargetRecovery, is_relayed: RelayedCalls,
        failures_in_a_row: RepeatedFailures, failing_since_ms: RepeatedFailures,
    };
    struct query::EventLookupMessage: Base { tracked };
    struct query::TrackedEventMessage: Base { row, deliveries };
    struct query::DeliveryMessage: Base { target, status };
    oneof query::DeliveryStatusKind: Base { Ended, Waits, Parked, Blocked: Ordering };
    struct query::PurgeResultMessage: Base { count, mark };
    enum replay::ReplayState: Replays { Starting, Running, Pausing, Paused, Cancelling, Cancelled, Completed, Failed };
    struct replay::ReplayRecord: Replays {
        description, source_arn, archive, bus_arn, bus, from_ms, to_ms, rule_arns, rules, target_id, target, event_ids,
        rate_per_second, dry_run, request_id, state as replay::ReplayState, reason, counts, remaining_s, ended_ms,
        starter: DenyEverywhere, interrupted_rules: InterruptedRules,
    };
    struct starter::Starter: DenyEverywhere { arn, id, role_arn, issued_ms, source_identity, tags, address };
}
