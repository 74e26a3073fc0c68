//! Limits of the state machines and of messages between nodes.

use bascule_model::limits::VISIBILITY_LIMIT_SECONDS;

/// Maximum deliveries listed in one detach or park command.
pub const DETACH_PENDING_LIMIT_ROWS: usize = 4_096;
/// Maximum unread events that one detach scans.
pub const DETACH_SCAN_LIMIT_ROWS: usize = 4_096;
/// Maximum bytes of event rows that one detach rewrites to update their owner count. The last row may exceed it.
pub const DETACH_REWRITE_LIMIT_BYTES: usize = 32 * 1024 * 1024;
/// Maximum outcomes per checkpoint.
pub const CHECKPOINT_OUTCOMES_LIMIT_ROWS: usize = 4_096;
/// Maximum event rows that the watermark passes in one checkpoint.
pub const CHECKPOINT_STEP_LIMIT_ROWS: usize = 4_096;
/// Only this many events from the watermark on can lack their entry in the index by id. A look-up reads them all.
pub const DEFERRED_INDEX_LIMIT_EVENTS: u64 = 4_096;
/// Maximum rows with payloads that one step of a table scan returns.
pub const SCAN_CHUNK_ROWS: usize = 64;
/// Maximum messages per receive.
pub const RECEIVE_LIMIT_ROWS: usize = 500;
/// Maximum messages per receive at feature level 2.
pub const MEDIUM_RECEIVE_LIMIT_ROWS: usize = 100;
/// Maximum messages per receive below feature level 2.
pub const SMALL_RECEIVE_LIMIT_ROWS: usize = 10;
/// Maximum payload bytes per receive. The first message is returned regardless of its size.
pub const RECEIVE_LIMIT_BYTES: usize = 2 * 1024 * 1024;
/// Maximum receipts per settle command.
pub const SETTLE_LIMIT_ROWS: usize = 1_024;
/// Maximum visibility timeout.
pub const VISIBILITY_LIMIT_MS: u64 = VISIBILITY_LIMIT_SECONDS as u64 * 1_000;
/// Maximum rows deleted per tombstone command.
pub const TOMBSTONE_LIMIT_ROWS: usize = 10_000;
/// Maximum bytes of frames that a tombstone command reads in a queue's messages. The last one may exceed it.
pub const TOMBSTONE_READ_LIMIT_BYTES: usize = 32 * 1024 * 1024;
/// Maximum messages counted per measure command. Each is read with its body.
pub const MEASURE_LIMIT_ROWS: usize = SCAN_CHUNK_ROWS;
/// Maximum messages or dead letters per expire command.
pub const EXPIRE_LIMIT_ROWS: usize = 1_024;
/// Maximum events per step while a leader reads a backlog.
pub const EVENTS_SCAN_CHUNK_ROWS: usize = 16;
/// Maximum messages held in memory while scanning for expired ones.
pub const EXPIRY_SCAN_CHUNK_ROWS: usize = 16;
/// Retention period of a bus's dead-letter table (14 days).
pub const BUS_DEAD_LETTERS_KEPT_MS: u64 = 14 * 24 * 60 * 60 * 1_000;
/// Below feature level 3, the maximum rows in a bus's dead-letter table, per group. Further ones are dropped.
pub const BUS_DEAD_LETTERS_LIMIT_ROWS: u64 = 10_000;
/// Below that level, no event is quarantined with this many rows. The rest is kept for failed deliveries, whose events
/// were acknowledged and so cannot be refused.
pub const QUARANTINE_LIMIT_ROWS: u64 = BUS_DEAD_LETTERS_LIMIT_ROWS / 2;
/// Maximum outcome rows per group.
pub const OUTCOMES_LIMIT_ROWS: u64 = 1_000_000;
/// How long an outcome row is kept for `explain`.
pub const OUTCOME_KEPT_MS: u64 = 24 * 60 * 60 * 1_000;
/// Maximum expired outcome rows deleted per entry, in addition to those over the limit.
pub const OUTCOME_SWEEP_LIMIT_ROWS: usize = 64;
/// Maximum length of an error code stored as an outcome's reason.
pub const REASON_LIMIT_BYTES: usize = 64;
/// Maximum retention of a client token.
pub const TOKEN_LIMIT_MS: u64 = 24 * 60 * 60 * 1_000;
/// Maximum client tokens per group. Puts with a new token are rejected at the limit.
pub const TOKENS_LIMIT_ROWS: u64 = 1_000_000;
/// The same for events from outside senders, below feature level 3. The rest is kept for schedules, alarms and forwarded events.
pub const OUTSIDE_TOKENS_LIMIT_ROWS: u64 = 750_000;
/// About what the two rows of a token take on disk.
pub const TOKEN_BYTES: u64 = 128;
/// About what a log event takes on disk besides its message.
pub const LOG_EVENT_BYTES: u64 = 128;
/// One step of counting stored bytes ends after this many bytes, with a KiB added for each row and scan.
pub const USAGE_STEP_LIMIT_BYTES: usize = 4 << 20;

/// Maximum expired tokens deleted per put with a token. More than one, so that a full table shrinks.
pub const TOKEN_SWEEP_LIMIT_ROWS: usize = 4;
/// How far ahead a search for expired tokens looks, so that the puts in that time need none.
pub const TOKEN_SWEEP_AHEAD_MS: u64 = 1_000;
/// How long a group remembers at least what the attempt of a put has stored. Clients rely on 90 seconds of it.
pub const PUT_ATTEMPT_KEPT_MS: u64 = 120_000;
/// Attempts are stored and deleted in periods of this length.
pub const PUT_ATTEMPT_PERIOD_MS: u64 = 10_000;
/// Maximum tokens, and again attempts, that one command deletes because they have expired.
pub const EXPIRE_TOKENS_LIMIT_ROWS: usize = 1_024;
/// Maximum waiting deliveries of deleted ordered targets that one checkpoint cancels.
pub const CANCEL_FOLLOWERS_LIMIT_ROWS: usize = 512;
/// A key whose first event has not failed counts as blocked once that has kept others waiting for this long.
pub const KEY_BLOCKED_AFTER_MS: u64 = 5_000;
/// Maximum references that one query for blocked keys examines.
pub const BLOCKED_KEYS_SCAN_LIMIT_ROWS: usize = 1_024;
/// Maximum events per transfer command.
pub const TRANSFER_LIMIT_EVENTS: usize = 256;
/// Maximum arrivals remembered for one lane of another region. Beyond it, the oldest are forgotten.
pub const TRANSFER_LANE_LIMIT_ROWS: u64 = 65_536;
/// Maximum lanes and arrivals remembered per group. Beyond it, the least recently used lanes are forgotten.
pub const TRANSFER_GROUP_LIMIT_ROWS: u64 = 1_000_000;
/// Maximum rows that a transfer deletes below its lane's floor, and again in unused lanes.
pub const TRANSFER_SWEEP_LIMIT_ROWS: usize = 1_024;
/// How long an unused lane is remembered: a day longer than a sender keeps an event.
pub const TRANSFER_LANE_KEPT_MS: u64 = 15 * 24 * 60 * 60 * 1_000;
/// Maximum rules or direct targets in a match stamp.
pub const STAMP_UIDS_LIMIT_COUNT: usize = 65_536;
/// Maximum archives in a match stamp.
pub const STAMP_ARCHIVES_LIMIT_COUNT: usize = 100;
/// Maximum events that one command adds to a log group.
pub const LOG_APPEND_LIMIT_ROWS: usize = 10_000;
/// Maximum rows of an archive deleted per expire command.
pub const ARCHIVE_EXPIRE_LIMIT_ROWS: usize = 4_096;
/// Maximum summaries of an archive's minutes read at once.
pub const ARCHIVE_MINUTES_CHUNK_ROWS: usize = 256;
/// Maximum bytes of archived events loaded at once, unless one event is larger.
pub const ARCHIVE_CHUNK_BYTES: usize = 256 * 1024;
/// Maximum archived events examined per query.
pub const ARCHIVE_SCAN_LIMIT_ROWS: usize = 4_096;
/// Maximum bytes of archived events examined per query. The last event may exceed it.
pub const ARCHIVE_SCAN_LIMIT_BYTES: usize = 4 * 1024 * 1024;
/// Maximum archives with gaps that one replica reports. The report is part of every heartbeat.
pub const ARCHIVE_CHECK_LIMIT_ARCHIVES: usize = 100;
/// What reading a row costs in the check for gaps, besides its event.
pub const ARCHIVE_CHECK_ROW_BYTES: u64 = 512;
/// The shortest pause before a replica checks an archive for gaps again.
pub const ARCHIVE_CHECK_PAUSE_MS: u64 = 5_000;
/// The longest such pause.
pub const ARCHIVE_CHECK_PAUSE_LIMIT_MS: u64 = 86_400_000;
/// The pause is one millisecond longer for this many bytes that the last check read.
pub const ARCHIVE_RECHECK_BYTES_PER_MS: u64 = 16;
/// Maximum shard commands per forwarded proposal. Equal to the limit per entry.
pub const COMMANDS_LIMIT_COUNT: usize = 1_024;
/// Maximum size of a forwarded shard or control proposal. Equal to the limit per entry.
pub const COMMANDS_LIMIT_BYTES: usize = 2 * 1024 * 1024;
/// Maximum size of a peer RPC.
pub const PEER_RPC_LIMIT_BYTES: usize = 8 * 1024 * 1024;
/// Maximum size of a leader's response, leaving space for the RPC envelope.
pub const RESPONSE_LIMIT_BYTES: usize = PEER_RPC_LIMIT_BYTES - 64 * 1024;
/// Maximum size of a query to a leader.
pub const QUERY_LIMIT_BYTES: usize = 1_024;
/// Maximum dead letters per query.
pub const DEAD_LETTER_PAGE_LIMIT_ROWS: usize = 1_024;
/// Maximum bytes of dead letters per response. The first is returned regardless of its size.
pub const DEAD_LETTER_PAGE_LIMIT_BYTES: usize = 4 * 1024 * 1024;
/// Maximum number of shard groups.
pub const SHARD_GROUPS_LIMIT_COUNT: u32 = 256;
/// Number of slots that ordering keys and client tokens are spread over. It must never change.
pub const SLOTS_COUNT: u32 = 1_024;
/// How long new groups and the new destinations of slots are announced before they are used.
pub const ANNOUNCE_GROWTH_MS: u64 = 15_000;
/// Maximum keys that one step of a move of slots pins or unpins.
pub const MOVE_PINS_LIMIT_ROWS: usize = 256;
/// How long a moving slot waits for late copies of an event that another region has reported as finished.
pub const TRANSFER_REPEAT_MS: u64 = 15 * 60 * 1_000;
/// How long an event holds its slot if its sender reports floors only with events, as release 0.4.0 does.
pub const TRANSFER_UNREPORTED_HOLD_MS: u64 = 24 * 60 * 60 * 1_000;
/// Maximum lanes of other regions that one step of a move of slots reads.
pub const MOVE_LANES_LIMIT_ROWS: usize = 256;
/// How long a move waits before it reads the lanes of other regions again, after one of them held a slot.
pub const MOVE_LANES_PAUSE_MS: u64 = 30_000;
/// Maximum groups per response.
pub const GROUPS_LIMIT_COUNT: usize = 4_096;
/// Maximum time that a query waits for a visible message.
pub const VISIBLE_LIMIT_MS: u64 = 60_000;
/// Maximum length of an error text sent to another node.
pub const ERROR_TEXT_LIMIT_CHARS: usize = 256;

const _: () = assert!(EVENTS_SCAN_CHUNK_ROWS <= SCAN_CHUNK_ROWS);
const _: () = assert!(SCAN_CHUNK_ROWS <= DETACH_SCAN_LIMIT_ROWS);
const _: () = assert!(SCAN_CHUNK_ROWS <= CHECKPOINT_STEP_LIMIT_ROWS);
// One checkpoint can finish a whole batch of parked deliveries.
const _: () = assert!(DETACH_PENDING_LIMIT_ROWS <= CHECKPOINT_OUTCOMES_LIMIT_ROWS);
// A transfer can delete more rows than it adds.
const _: () = assert!(TRANSFER_LIMIT_EVENTS < TRANSFER_SWEEP_LIMIT_ROWS);
// A message has two rows, which must be deleted together.
const _: () = assert!(TOMBSTONE_LIMIT_ROWS.is_multiple_of(2));
// A response must have space for the messages of one receive. It must also fit a page of dead letters, even if the last
// one is as large as a log entry.
const _: () = assert!(RECEIVE_LIMIT_BYTES * 2 <= RESPONSE_LIMIT_BYTES);
const _: () = assert!(DEAD_LETTER_PAGE_LIMIT_BYTES + COMMANDS_LIMIT_BYTES <= RESPONSE_LIMIT_BYTES);
const _: () = assert!(ARCHIVE_SCAN_LIMIT_BYTES + COMMANDS_LIMIT_BYTES <= RESPONSE_LIMIT_BYTES);
const _: () = assert!(SETTLE_LIMIT_ROWS >= RECEIVE_LIMIT_ROWS);

/// Maximum messages in one send to a queue.
pub const SEND_LIMIT_ROWS: usize = 10;
