//! The feature of every command, row and reply of the shard groups.

use crate::codec::frame::is_sized;
use crate::codec::shard::*;
use crate::level::Feature;
use crate::level::table::levels;
use crate::limits::{MEDIUM_RECEIVE_LIMIT_ROWS, RECEIVE_LIMIT_ROWS, SMALL_RECEIVE_LIMIT_ROWS};

levels! {
    struct Entry: Base { time_ms, only_in_term, commands };
    struct Commands: Base { commands };
    struct Command: Base { kind };
    oneof Kind: Base {
        Append, Checkpoint, Detach, Attach, DeadLetter, Enqueue, Receive, Settle, Tombstone, Expire,
        Measure: QueueSettings, SendMessages: DirectSends, Redeliver: Redrive, ExpireArchive: Archives,
        ControlReplay: Replays, AdvanceReplay: Replays, ForgetReplay: Replays, AuditRecord: AuditRecords,
        AppendLog: LogGroups, CountUsage: AccountQuotas,
        AppendTransfer: Regions, Attempts: History,
        CloseAttempt: Ordering, ExpireTokens: Ordering, UnblockKey: Ordering, MoveSlots: Growth,
        Fail: HandlerErrors,
    };
    struct Stamp: Base {
        control_index, rules, direct, hops, archives: Archives, violation: EventValidation,
        order: Ordering,
    };
    struct ViolationStamp: EventValidation { message, is_quarantined, is_unlimited: DeadLettersUnlimited };
    struct DirectTarget: Base { target, queue, rule };
    struct Append: Base { events, token, origin: History, guards: Ordering, defers_index: DeferredIndex };
    struct Event: Base { event_id, arrival_id, bus, stamp, frame } and event_level;
    struct EventRow: Base { event, accepted_ms, owners, body: SharedBodies, is_index_deferred: DeferredIndex };
    struct BodyRef: SharedBodies { number, bytes, archive, minute };
    struct BodyRow: SharedBodies { event_id, stamp_hash, frame };
    struct PageRow: SharedBodies { used_slots, values, rows };
    enum FinalStatus: Base { Unspecified, Delivered, DeadLettered, Cancelled, Undecryptable, Expired };
    struct Outcome: Base { sequence, target, terminal as FinalStatus, reason };
    struct Checkpoint: Base { watermark, outcomes };
    enum DetachReason: Base { Unspecified, Slow, Failing, Forbidden, Key };
    struct ParkedDelivery: Base { sequence, attempts, due_ms, fault };
    struct Detach: Base { target, rule, pending, followed, lane, why as DetachReason, created_at };
    struct Attach: Base { target };
    struct LaneRow: Base { rule, why as DetachReason, since_ms, created_at };
    struct RefRow: Base { attempts, due_ms, fault, head_since_ms: Ordering };
    struct ExceptionRow: Base { done };
    struct CountRow: Base {
        delivered, dead_lettered, cancelled, undecryptable, expired, held, due_from_ms, size: QueueSettings,
        followers: Ordering, heads_from_ms: Ordering,
    };
    struct Attribute: Base { name, value };
    struct DeadLetter: Base {
        sequence, target, queue, attributes, frame, undecryptable, is_unlimited: DeadLettersUnlimited,
    } and dead_letter_level;
    struct Enqueue: Base { sequence, target, queue, frame, delay_s: QueueSettings } and enqueue_level;
    struct MessageRow: Base {
        event_id, delivery_id, bus, stamp_hash, frame, enqueued_ms, due_ms, received, attributes, kind,
        first_received_ms, received_before: QueueAttributes, body: SharedBodies,
        fifo: Ordering, last_error: HandlerErrors,
    };
    struct DeadLetterRow: Base { message, target };
    struct Receive: Base {
        queue, limit, visibility_ms, redrive, fifo: Ordering, wait_ms: WaitingReceives,
    } and receive_level;
    struct Redrive: Base { queue, after, source, keeps_count: QueueAttributes };
    struct Receipt: Base { queue, sequence, target, received };
    struct Settlement: Base { receipt, visible_in_ms, unseen, accepts_older: OlderReceipts };
    struct Settle: Base { settlements };
    struct Fail: HandlerErrors { receipt, error, visible_in_ms, redrive, gives_up };
    struct OutcomeRow: Base { terminal as FinalStatus, reason, at_ms };
    struct MetaRow: Base {
        next_sequence, watermark, time_ms, lanes, outcomes, tokens, transfer_rows: Regions, run_floor: ScheduleRuns,
        usage: AccountQuotas, tokens_from_ms: AccountQuotas, bodies: SharedBodies,
        attempts_from: Ordering, closed_until_ms: Ordering, leaving_slots: Growth, slot_tokens_until_ms: Growth,
    };
    struct CountUsage: AccountQuotas {};
    struct UsageCursor: AccountQuotas { stage, owner, sequence };
    struct ArchiveStamp: Archives { uids, time_ms, bytes, own_key };
    struct ExpireArchive: Archives { archive, kept_ms, first_minute: AccountQuotas };
    struct AppendLog: LogGroups { log_group, stream_tag, events };
    struct NewLogEvent: LogGroups { id, time_ms, bytes, frame } and log_event_level;
    struct ArchiveEventRow: Archives {
        event_id, arrival_id, bus, sequence, hops, time_ms, accepted_ms, bytes, stamp_hash, frame,
    };
    struct ArchiveMinuteRow: Archives { events, bytes, earliest_ms, latest_ms, largest_bytes };
    struct ArchiveTotalsRow: Archives { events, bytes, expired_minute, expired_rows };
    struct Tombstone: Base { uid };
    struct Expire: Base { uid, kept_ms, items };
    struct Item: Base { sequence, target };
    struct TombstoneRow: Base { since_ms };
    struct replay::ControlReplay: Replays { replay, control_index, millievents_per_second };
    struct replay::AdvanceReplay: Replays { replay, progress, events };
    struct replay::ReplayedEvent: Replays { event, skip, dead_letter };
    struct replay::ReplayPosition: Replays { major, minor };
    struct replay::ReplayProgress: Replays { step, next, end, counts, waiting_for };
    struct replay::ReplayCounts: Replays { total, examined, replayed, deliveries, skipped, latest_ms, rules };
    struct replay::RuleCount: Replays { name, events };
    struct replay::GroupReplay: Replays { control, progress };
    struct reply::Replies: Base { replies };
    struct reply::Reply: Base { kind };
    oneof reply::Kind: Base {
        Deposed, Refused as reply::RejectionCode, Appended, Repeated, TokenReused, TokensFull, Checkpointed, Detached,
        Attached, Placed, Received, NoQueue, Settled, TombstoneAdded, Expired, Measured: QueueSettings, Replay: Replays,
        Transferred: Regions, Noted: History,
        Results: Ordering, Moved: Growth,
    };
    enum reply::RejectionCode: Base { Unspecified, Incomplete, Unsorted, TooMany, NoUid };
    struct reply::Appended: Base { sequences };
    struct reply::Checkpointed: Base { watermark, ended };
    struct reply::Detached: Base { taken, refs, reached, more };
    struct reply::StoredInMessage: Base { place };
    oneof reply::StoredInKind: Base { Queue, Bus, Full, Gone, Ended };
    struct reply::ReceivedMessages: Base { messages };
    struct reply::ReceivedMessage: Base { receipt, row };
    struct reply::Settlements: Base { settled as reply::SettleResultCode };
    enum reply::SettleResultCode: Base { Unspecified, Deleted, Moved, Stale, Gone };
    struct reply::TombstoneResult: Base { rows, more };
    struct SendMessages: DirectSends { queue, messages };
    struct NewMessage: DirectSends {
        id, frame, delay_s, replaces: MoveTasks,
        fifo: Ordering, token: Ordering, only_checks: FifoGroups,
    } and message_level;
    struct Redeliver: Redrive {
        sequence, target, event, skip, is_copy: TargetControls, is_release: EventValidation,
        queue: DeadLetterQueueRedrive, is_check: Growth,
    };
    struct Measure: QueueSettings { queue };
    struct SizeRow: QueueSettings { messages, bytes, whole, sequence, target };
    struct Token: Base {
        bus, mac, content, event_id, kept_ms, replaces, run_floor: ScheduleRuns, share: AccountQuotas, slot: Growth,
    };
    struct TokenShare: AccountQuotas { account, accounts, capacity, is_own };
    struct TokenRow: Base {
        event_id, content, until_ms,
        sequence: Ordering, receipts: Ordering, hidden_until_ms: Ordering,
    };
    struct AppendTransfer: Regions {
        lane, floor, rewind, events, sequences, origin: History, guards: ForwardedTokens, reports_floors: Growth
    };
    struct Origin: History { kind as OriginKind, name, account, request_id };
    enum OriginKind: History {
        Unspecified, Put, Schedule, Bus, Region, Audit, Alarm, Replay, Redrive, Partner: Partners,
        Webhook: WebhookSources, Finding: Findings, Release: EventValidation, Pipe: Pipes,
    };
    struct Attempts: History { attempts };
    struct Attempt: History {
        sequence, target, number, started_ms, took_ms, result as AttemptResult, http_status, code, message, next_ms,
    };
    enum AttemptResult: History {
        Unspecified, Delivered, Failed, Refused, Unreachable, Denied, KeyUnavailable, Undecryptable, Postponed,
    };
    struct TransferLaneRow: Regions { floor, used_hour, arrivals, scan_from, held_slots: Growth };
    struct reply::TransferResults: Regions { results as reply::TransferResultCode };
    enum reply::TransferResultCode: Regions {
        Unspecified, Stored, Repeated, BelowFloor, NoRoom: EventValidation,
        TokenReused: ForwardedTokens, TokensFull: ForwardedTokens, Moved: Growth,
    };

    struct OrderStamp: Ordering { key, targets, destinations: DestinationOrder, slot: Growth };
    struct ChainRow: Ordering { head, followers, due_ms };
    struct UnblockKey: Ordering { target, event, gives_up };
    struct EventName: Ordering { bus, first, second };
    struct KeyHead: Ordering { event_id, reference, followers, other_target: DestinationOrder };
    struct KeyHeads: Ordering { heads, next };
    struct FifoMessage: Ordering { group, control_index, received_ms };
    struct FifoReceive: Ordering { heads_only, attempt, only_repeats: FifoGroups };
    struct Guards: Ordering { events, attempt };
    struct EventGuard: Ordering { position, token, skip: Growth };
    struct StoreResults: Ordering { results };
    struct StoreResult: Ordering { code as StoreCode, position, id, sequence };
    enum StoreCode: Ordering {
        Unspecified, Stored, Repeated, TokenReused, TokensFull, NoRoom, PredecessorFailed, AttemptClosed, Moved: Growth,
    };
    struct slots::MoveSlots: Growth { step };
    oneof slots::MoveStep: Growth { RaiseSequence, Prepare, Pin, Close, Unpin };
    struct slots::Slots: Growth { slots, tokens_until_ms };
    struct slots::KeyPins: Growth { pins };
    struct slots::KeyPin: Growth { slot, key, targets };
    struct slots::LeavingSlotRow: Growth { is_closed, tokens_until_ms };
    struct slots::HeldSlot: Growth { slot, sequence, until_ms };
    struct slots::PinRow: Growth { targets };
}

/// The most messages that a receive may ask for with each feature, in rising order.
pub const RECEIVE_LIMITS: [(Feature, usize); 3] = [
    (Feature::Base, SMALL_RECEIVE_LIMIT_ROWS),
    (Feature::LargeReceives, MEDIUM_RECEIVE_LIMIT_ROWS),
    (Feature::LargerReceives, RECEIVE_LIMIT_ROWS),
];

fn receive_level(receive: &Receive) -> u32 {
    let enough = RECEIVE_LIMITS.into_iter().find(|(_, limit)| receive.limit as usize <= *limit);
    enough.map_or(Feature::LargerReceives, |(feature, _)| feature).level()
}

fn frame_level(frame: &[u8]) -> u32 {
    if is_sized(frame) { Feature::SharedBodies.level() } else { Feature::Base.level() }
}

fn event_level(event: &Event) -> u32 {
    frame_level(&event.frame)
}

fn dead_letter_level(letter: &DeadLetter) -> u32 {
    frame_level(&letter.frame)
}

fn enqueue_level(enqueue: &Enqueue) -> u32 {
    frame_level(&enqueue.frame)
}

fn log_event_level(event: &NewLogEvent) -> u32 {
    frame_level(&event.frame)
}

fn message_level(message: &NewMessage) -> u32 {
    frame_level(&message.frame)
}
