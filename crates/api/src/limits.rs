//! The limits of the API and the client. Each name ends with its unit.

/// Maximum size of a gRPC request or response.
pub const MESSAGE_MAX_BYTES: usize = 4 * 1024 * 1024;
/// Maximum number of invalid fields that one error lists. Exceeded quotas have the same limit.
pub const VIOLATIONS_MAX_COUNT: usize = 10;
/// Maximum number of metadata pairs in one error.
pub const METADATA_MAX_COUNT: usize = 16;
/// Longest text of one detail of an error; the rest is cut off.
pub const DETAIL_TEXT_MAX_BYTES: usize = 256;
/// Longest message of an error; the rest is cut off.
pub const MESSAGE_TEXT_MAX_BYTES: usize = 512;
/// Maximum total text in an error's details. The base64 details and the percent-encoded message share the trailers,
/// which some gRPC libraries limit to 8 KiB.
pub const DETAILS_TEXT_MAX_BYTES: usize = 4_800;

/// Maximum size of a context file, and of the file of saved contexts.
pub const CONTEXT_FILE_MAX_BYTES: usize = 64 * 1024;
/// Maximum length of the name of a saved context.
pub const CONTEXT_NAME_MAX_CHARS: usize = 64;
/// Maximum size of a file with certificates or a key.
pub const PEM_FILE_MAX_BYTES: usize = 1024 * 1024;

/// Longest time that the Rust client takes to open a connection.
pub const CONNECT_MAX_MS: u64 = 5_000;
/// The Rust client's default deadline for one attempt of a call.
pub const ATTEMPT_DEADLINE_MS: u64 = 10_000;
/// The Rust client's default deadline for a call, including all attempts.
pub const CALL_DEADLINE_MS: u64 = 30_000;
/// Longest deadline of one attempt that a caller may ask for.
pub const ATTEMPT_DEADLINE_MAX_MS: u64 = 60_000;
/// Longest time that ReceiveMessage waits for a message.
pub const LONG_POLL_MAX_MS: u64 = 20_000;
/// Idle time after which the client sends a keepalive ping.
pub const KEEPALIVE_INTERVAL_MS: u64 = 20_000;
/// Timeout of a keepalive ping.
pub const KEEPALIVE_TIMEOUT_MS: u64 = 10_000;

/// Timeout for connecting to one node before trying the next.
pub const ENDPOINT_CONNECT_MAX_MS: u64 = 1_000;
/// How long the client first avoids a node that failed. The time doubles with each failure.
pub const ENDPOINT_REST_FIRST_MS: u64 = 250;
/// Longest time for which the client avoids a node that failed.
pub const ENDPOINT_REST_MAX_MS: u64 = 4_000;

/// How long the client's puts first avoid an unavailable region. The time doubles with each failed trial.
pub const REGION_REST_FIRST_MS: u64 = 1_000;
/// Longest time for which puts avoid an unavailable region.
pub const REGION_REST_MAX_MS: u64 = 16_000;
/// How long all puts to a region must end with an unknown outcome before the region counts as unavailable.
pub const REGION_UNKNOWN_MAX_MS: u64 = 5_000;

/// Maximum concurrent calls of one publisher of the Rust client. Further events are queued and batched.
pub const PUBLISHER_OPEN_MAX_CALLS: usize = 16;
/// How long a publisher uses PutEvents after its stream to a node has ended or was refused.
pub const PUT_STREAM_REOPEN_MS: u64 = 5_000;
/// Capacity of a publisher's queue. Callers wait when it is full.
pub const PUBLISHER_WAITING_MAX_ENTRIES: usize = 1_024;
/// Maximum size of a buffered publisher's events that have no result yet. Callers wait when it is reached.
pub const PUBLISHER_PENDING_MAX_BYTES: usize = 32 * 1024 * 1024;

/// Maximum number of attempts of one call by the client, including the first. By default, those that fail with
/// `THROTTLED` or `OVERLOADED` do not count.
pub const ATTEMPTS_MAX_COUNT: u32 = 4;
/// Extra rounds of retries for a put after an unknown outcome. Their pauses outlast a leader election.
pub const RESOLVE_ROUNDS_COUNT: u32 = 3;
/// How long after the start of a put's attempt a client can still learn what the attempt stored.
pub const RESOLVE_MAX_MS: u64 = 90_000;
/// How long the client tries to learn what an attempt stored, if the put could go to another region.
pub const REGION_RESOLVE_MAX_MS: u64 = 2_000;
/// Longest wait before a call's second attempt. The wait doubles with each further attempt.
pub const BACKOFF_FIRST_MS: u64 = 100;
/// Maximum backoff between attempts.
pub const BACKOFF_MAX_MS: u64 = 5_000;
/// Maximum retry delay that a server may request. If it requests more, the call fails. By default, only the call's
/// deadline limits the delay after `THROTTLED` or `OVERLOADED`.
pub const RETRY_AFTER_MAX_MS: u64 = 20_000;
/// How often throttling doubles the backoff. Longer pauses would leave much of a rate limit unused.
pub const THROTTLED_DOUBLINGS_COUNT: u32 = 3;
/// The most time that a throttled call keeps for its last attempt.
pub const THROTTLED_RESERVE_MAX_MS: u64 = 1_000;
/// How many messages a subscription prefetches by default.
pub const SUBSCRIBE_CREDITS_DEFAULT_COUNT: u32 = 10;
/// Maximum number of outstanding messages on one Subscribe stream.
pub const SUBSCRIBE_CREDITS_MAX_COUNT: u32 = 1_000;
/// Maximum messages that a subscription buffers beyond those it asked for. Each reconnect can add one.
pub const SUBSCRIBE_SPARE_MAX_COUNT: u32 = 10;
/// Maximum number of unconfirmed acks, nacks and extends per subscription. Further ones wait.
pub const SUBSCRIBE_UNANSWERED_MAX_COUNT: usize = 256;
/// Maximum number of unread state changes of a subscription, and separately of disconnects. Older ones are dropped.
pub const SUBSCRIBE_STATUS_MAX_COUNT: usize = 8;
/// How long a stream may be quiet before its node is checked, or before a closing stream is dropped.
pub const SUBSCRIBE_QUIET_MS: u64 = 2_000;
/// How long a subscription waits for a quiet node to answer a check, before it moves to another node.
pub const SUBSCRIBE_PROBE_MAX_MS: u64 = 4_000;
/// Deadline of one attempt to extend, return or delete a message.
pub const SUBSCRIBE_CALL_MAX_MS: u64 = 3_000;
/// Pause before an attempt to extend, return or delete a message is repeated.
pub const SUBSCRIBE_RETRY_MS: u64 = 250;
/// Maximum concurrent calls that extend or return the buffered messages of one subscription.
pub const SUBSCRIBE_OPEN_MAX_CALLS: usize = 16;
/// How often a subscription checks the timeouts of its buffered messages.
pub const SUBSCRIBE_TICK_MS: u64 = 100;
/// If two checks of those timeouts are further apart than this, the client assumes that its process was stalled.
pub const SUBSCRIBE_STALL_MS: u64 = 1_000;
/// How long a subscription keeps buffered messages at least while nobody reads them. They then return to the queue.
pub const SUBSCRIBE_IDLE_MIN_MS: u64 = 5_000;
/// How long a dropped subscription may take to close.
pub const SUBSCRIBE_CLOSE_MAX_MS: u64 = 5_000;
/// The most that a consumer adds to a message's visibility timeout in one extension.
pub const EXTENSION_MARGIN_MAX_S: u32 = 30;
/// How long a consumer keeps extending the visibility timeout of a message in progress, by default.
pub const EXTENSION_DEFAULT_S: u64 = 3_600;
/// By default, a consumer that stops waits this long for its handlers.
pub const DRAIN_DEFAULT_S: u64 = 30;
/// With backoff, the longest delay after a message's first failure, by default.
pub const BACKOFF_INITIAL_DEFAULT_S: u64 = 1;
/// With backoff, the longest delay after any failure, by default.
pub const BACKOFF_MAX_DEFAULT_S: u64 = 900;
/// How much of a handler's error a client reports.
pub const FAILURE_TEXT_MAX_CHARS: usize = 1_024;
/// The longest name of a queue with reminders. With `reminders-` before it, it names a role and a schedule group.
pub const REMINDER_QUEUE_NAME_MAX_CHARS: usize = 54;
/// How often a client tries to create or else replace a reminder that others change at the same time.
pub const REMINDER_ROUNDS_COUNT: u32 = 5;
/// How many ARNs of queues a client remembers for reminders.
pub const QUEUE_ARNS_CACHED_MAX_COUNT: usize = 1_000;

/// Maximum length of an error reason (AIP-193). Part of the released client API.
pub const REASON_MAX_CHARS: usize = 63;
/// Maximum size of the metadata of an error status. Part of the released client API.
pub const STATUS_MAX_BYTES: usize = 8 * 1024;

/// Maximum number of values in a request that is decoded from JSON.
pub const JSON_VALUES_MAX_COUNT: usize = 1_000_000;
/// Maximum length of an invalid value quoted in an error.
pub const JSON_FOUND_MAX_CHARS: usize = 64;
/// Maximum length of a decoding error message; the rest is truncated.
pub const JSON_ERROR_MAX_CHARS: usize = 512;
/// Maximum edit distance between a mistyped name and the name that an error suggests.
pub const JSON_SUGGESTION_MAX_EDITS: usize = 3;
/// Maximum nesting of messages whose fields appear directly in their parent's JSON object.
pub const JSON_FLATTEN_MAX_DEPTH: usize = 4;

const _: () = assert!(ATTEMPT_DEADLINE_MS <= CALL_DEADLINE_MS);
const _: () = assert!(ATTEMPT_DEADLINE_MS <= ATTEMPT_DEADLINE_MAX_MS);
const _: () = assert!(ENDPOINT_CONNECT_MAX_MS <= CONNECT_MAX_MS && ENDPOINT_REST_FIRST_MS <= ENDPOINT_REST_MAX_MS);
const _: () = assert!(BACKOFF_FIRST_MS <= BACKOFF_MAX_MS && BACKOFF_MAX_MS <= RETRY_AFTER_MAX_MS);
const _: () = assert!(RETRY_AFTER_MAX_MS < CALL_DEADLINE_MS);
// The size budget must fit the request id and two copies of the longest message.
const _: () = assert!(2 * MESSAGE_TEXT_MAX_BYTES + 2 * DETAIL_TEXT_MAX_BYTES < DETAILS_TEXT_MAX_BYTES);
