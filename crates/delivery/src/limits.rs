//! Limits, timeouts and intervals of delivery.

use bascule_statemachine::limits::DETACH_PENDING_LIMIT_ROWS;
use bascule_targets::limits::{HTTP_BODY_LIMIT_MS, HTTP_LIMIT_MS};

/// Maximum events above the watermark that a group keeps in memory (ids and times, no payloads).
pub const WINDOW_LIMIT_EVENTS: usize = 4_096;
/// No more events are loaded while the window has this many pending deliveries.
pub const WINDOW_LIMIT_DELIVERIES: usize = 65_536;
/// Delivery is behind when more events than this wait to be loaded in a shard group. The node then refuses puts as
/// overload.
pub const UNREAD_LIMIT_EVENTS: u64 = 4_096;
/// How long that many events must wait before delivery counts as behind. By then, slow lanes no longer hold it up.
pub const UNREAD_LIMIT_MS: u64 = 2 * LANE_BEHIND_LIMIT_MS;
/// A lane is detached when it lags by more than this many events.
pub const LANE_BEHIND_LIMIT_EVENTS: usize = 1_000;
/// A lane is detached when it lags by more than this time.
pub const LANE_BEHIND_LIMIT_MS: u64 = 5_000;
/// The same while its account has used up its share of the window.
pub const LANE_BEYOND_SHARE_LIMIT_MS: u64 = 200;
/// Maximum concurrent attempts per lane, a quarter of the default unconfirmed limit. Only batches reach it.
pub const LANE_OPEN_LIMIT_ATTEMPTS: usize = 256;
/// Maximum concurrent attempts per lane once half of the group's unconfirmed limit is in flight.
pub const LANE_SHARE_ATTEMPTS: usize = 16;
/// With more accounts, attempts and their memory are reserved as for this many. A smaller part would hold neither a
/// batch nor a large event.
pub const SHARING_LIMIT_ACCOUNTS: usize = 16;
/// Maximum deliveries in memory per lane: a full window plus as many references.
pub const LANE_HELD_LIMIT_DELIVERIES: usize = 2 * WINDOW_LIMIT_EVENTS;
/// How many more references a lane may hold because they have failed.
pub const LANE_FAILED_LIMIT_DELIVERIES: usize = 1_024;
/// Maximum checks of failing targets that a dispatcher runs at once.
pub const CHECKS_LIMIT_COUNT: usize = 16;
/// How long a retry waits when other retries use their share of the target's calls.
pub const RETRY_SLOT_WAIT_MS: u64 = 100;
/// Maximum references loaded per lane and scan. A lane that sends batches may load more; see `references_limit`.
pub const LANE_REFS_LIMIT_DELIVERIES: usize = 256;
/// A detached lane can be attached again once it has at most this many references.
pub const LANE_ATTACH_LIMIT_DELIVERIES: usize = 64;
/// Concurrent attempts of a forwarder's lane before its calls have shown how fast the network is.
pub const FORWARDER_OPEN_FIRST_ATTEMPTS: usize = 256;
/// Maximum concurrent attempts of a forwarder's lane. With 100 ms of delay, 25,000 events per second need about 4,000
/// in calls, and as many that wait for one.
pub const FORWARDER_OPEN_LIMIT_ATTEMPTS: usize = 8_192;
/// Maximum attempts in flight plus uncommitted outcomes of all forwarders of a group.
pub const FORWARDERS_UNCONFIRMED_LIMIT_DELIVERIES: usize = 16_384;
/// Maximum concurrent attempts of a forwarder's lane once half of that limit is in flight.
pub const FORWARDER_SHARE_ATTEMPTS: usize = 64;
/// Forwarders are detached when the window has more events than this. Their events in flight could fill the rest.
pub const FORWARDER_WINDOW_LIMIT_EVENTS: usize = 2_560;
/// Maximum deliveries in memory for a forwarder's lane.
pub const FORWARDER_HELD_LIMIT_DELIVERIES: usize = 4 * WINDOW_LIMIT_EVENTS;
/// Interval for dividing the rate of each link among the nodes.
pub const LINK_RATES_INTERVAL_MS: u64 = 1_000;
/// Maximum heads of ordering keys that wait for a dispatcher. Further ones are found by reading all references again.
pub const HEAD_NEWS_LIMIT_COUNT: usize = 16_384;
/// An event that waits behind others of its ordering key begins to age after this time at the latest.
pub const FOLLOWER_WAIT_LIMIT_MS: u64 = 13 * 24 * 3_600_000;
/// The oldest deliveries to a destination in which a group looks for the first of each key, while it has events from
/// before a target became ordered or got another ARN. Later deliveries wait.
pub const BACKLOG_ORDER_LIMIT_DELIVERIES: usize = 2_048;
/// How often those are read if nothing is known to have changed.
pub const BACKLOG_ORDER_READ_MS: u64 = 5_000;
/// This long after such a change, no node stamps an event with the target's former settings.
pub const BACKLOG_ORDER_SETTLED_MS: u64 = 60_000;
/// Maximum calls that a node has other nodes make for it.
pub const RELAY_LIMIT_CALLS: u64 = 24;
/// Maximum of those for one target.
pub const RELAY_TARGET_LIMIT_CALLS: usize = 12;
/// The other node begins such a call within this time, or not at all. It cannot tell whether the asking node still leads.
pub const RELAY_START_LIMIT_MS: u64 = 1_000;
/// Maximum targets for which a node looks for another node at the same time.
pub const RELAY_SEARCHES_LIMIT_COUNT: u64 = 4;
/// A node that cannot check a target within this time counts as not reaching it.
pub const RELAY_CHECK_LIMIT_MS: u64 = 3_000;
/// The pause between two such searches for one target.
pub const RELAY_SEARCH_INTERVAL_MS: u64 = 10_000;
/// After this many failed attempts in a row, another node tries to call the target, or stops trying.
pub const RELAY_FAILURES_COUNT: u32 = 3;
/// How long a node stays blamed without another attempt, and the wait after a failed trial.
pub const RELAY_KEPT_MS: u64 = 60_000;
/// A group's time counts as equal to the clock unless it is further ahead than this.
pub const GROUP_TIME_TOLERANCE_MS: u64 = 5_000;
/// References per read.
pub const REFS_CHUNK_ROWS: usize = 256;
/// References due further ahead than this are not loaded yet.
pub const REFS_AHEAD_MS: u64 = 1_000;
/// Interval for checking the age of references that are not in memory.
pub const REFS_AGE_CHECK_MS: u64 = 10_000;
/// How many of a lane's newest references wait in memory while its oldest events keep failing.
pub const NEWEST_LIMIT_DELIVERIES: usize = 128;
/// The time between two searches for them, unless they are delivered sooner.
pub const NEWEST_INTERVAL_MS: u64 = 250;
/// The same for the newest retries, of which only a few start each second while they fail.
pub const NEWEST_RETRIES_INTERVAL_MS: u64 = 1_000;
/// Maximum rows that one such search reads.
pub const NEWEST_SEARCH_LIMIT_ROWS: usize = 4_096;
/// Events per read. Small, because each row includes the payload.
pub const EVENTS_CHUNK_ROWS: usize = 16;
/// Maximum reads of events in one step of a dispatcher.
pub const STEP_LIMIT_READS: usize = 8;
/// Maximum size of the log entries whose events wait in memory for a group's dispatcher.
pub const RECENT_EVENTS_LIMIT_BYTES: usize = 8 * 1_048_576;
/// Maximum size of the events that a group keeps between reading their rows and starting their attempts.
pub const READ_AHEAD_LIMIT_BYTES: usize = 2 * 1_048_576;
/// How long it keeps them at most.
pub const READ_AHEAD_LIMIT_MS: u64 = 1_000;
/// Maximum payload bytes whose attempts a dispatcher begins on its own task in one step, during which other lanes wait.
pub const INLINE_LIMIT_BYTES: usize = 256 * 1_024;
/// Maximum attempts that a dispatcher begins on its own task in one step, on a node with more than four cores.
pub const INLINE_LIMIT_ATTEMPTS: usize = 4;
/// Maximum attempts that share a task while they wait. Further ones can use another core.
pub const TASK_LIMIT_ATTEMPTS: usize = 32;
/// How often outcomes are written, if there are any.
pub const CHECKPOINT_INTERVAL_MS: u64 = 250;
/// How long a dispatcher sleeps when nothing is due.
pub const IDLE_LIMIT_MS: u64 = 1_000;
/// Maximum unread events that the detaches of one proposal scan together.
pub const DETACHES_SCAN_LIMIT_ROWS: usize = 16_384;
/// Deliveries parked by one command.
pub const PARK_LIMIT_ROWS: usize = 1_024;
/// Maximum command bytes per proposal. A log entry allows twice as much.
pub const COMMANDS_LIMIT_BYTES: usize = 1_048_576;
/// Maximum commands per proposal. A log entry allows slightly more.
pub const COMMANDS_LIMIT_COUNT: usize = 900;
/// Pause before rescanning a lane's references, for every hundred references that the last scan skipped.
pub const REFS_RESCAN_MS_PER_HUNDRED: u64 = 10;
/// Minimum pause before rescanning a lane's references.
pub const REFS_RESCAN_MIN_MS: u64 = 100;
/// Maximum number of tracked rate-limited resources, such as API destinations.
pub const RATES_LIMIT_TARGETS: usize = 65_536;
/// Maximum concurrent reads of event rows for attempts.
pub const LOADING_LIMIT_ATTEMPTS: usize = 32;
/// Maximum payload bytes in memory for attempts in flight, counting encrypted and decrypted copies.
pub const PAYLOADS_LIMIT_BYTES: usize = 128 * 1_048_576;
/// Maximum memory for the events in flight to one target, or over one link. Each event counts twice, encrypted and
/// decrypted. The memory of links does not count towards the node's total.
pub const TARGET_PAYLOADS_LIMIT_BYTES: usize = PAYLOADS_LIMIT_BYTES / 4;
/// Time that attempts in flight get to finish when the dispatcher stops.
pub const STOP_LIMIT_MS: u64 = 7_000;
/// How long an attempt waits for the view to reach its event's match stamp.
pub const VIEW_LIMIT_MS: u64 = 5_000;
/// Maximum tests and health checks that a node runs at once.
pub const PROBES_LIMIT_COUNT: u64 = 32;
/// Time for a test or health check, including the wait for a call slot. Clients wait at most a minute.
pub const PROBE_LIMIT_MS: u64 = 55_000;
/// Initial pause before a failed dispatcher restarts. It doubles after each failure.
pub const RESTART_PAUSE_MS: u64 = 1_000;
/// Maximum pause before a failed dispatcher restarts.
pub const RESTART_PAUSE_MAX_MS: u64 = 60_000;
/// Maximum size of the attempts that wait for a proposal, which takes them all. Later ones are missing from the history.
pub const ATTEMPTS_LIMIT_BYTES: usize = 512 * 1_024;
/// A lane that waits for its rate limit is reported at most this often.
pub const THROTTLE_REPORT_INTERVAL_MS: u64 = 1_000;
/// Rows per segment of a count. A change to one of them has all of them read again.
pub const COUNT_CHUNK_ROWS: usize = 2_048;
/// Changes are noted for blocks of this many sequence numbers or milliseconds. No page spans two blocks.
pub const COUNT_CHANGE_BLOCK_POSITIONS: u64 = 256;
/// How long one query counts rows. After that it reports a lower bound, and the next one continues.
pub const COUNT_QUERY_LIMIT_MS: u64 = 1_500;
/// Maximum queries that count rows at the same time, each on a thread.
pub const COUNT_LIMIT_QUERIES: usize = 2;
/// Maximum counts that run or wait. They must not hold all of the 168 queries that another node can have open here.
pub const COUNT_WAITING_LIMIT_QUERIES: u64 = 128;
/// How long the backlog's sampler counts before it lets queries of the same group go first.
pub const COUNT_SLICE_MS: u64 = 100;
/// How long an unused count is kept. It is far longer than the time between two readings of a backlog.
pub const COUNT_KEPT_MS: u64 = 500_000;
/// Maximum queues for which a group remembers when their first message is due. Beyond that it starts over.
pub const FIRST_DUE_LIMIT_QUEUES: usize = 16_384;
/// Maximum stored events examined per event id and bus. Duplicates occur only if a bus-to-bus delivery was repeated.
pub const ARRIVALS_LIMIT_ROWS: usize = 16;
/// Minimum interval between permission checks while the view changes.
pub const PERMISSION_CHECK_MIN_MS: u64 = 250;
/// Maximum interval between permission checks, because policy conditions can depend on the time.
pub const PERMISSION_CHECK_MS: u64 = 10_000;
/// Delay before retrying a proposal to a busy group.
pub const BUSY_PAUSE_MS: u64 = 20;
/// Interval for sending tombstones of deleted buses and queues.
pub const TOMBSTONE_SYNC_INTERVAL_MS: u64 = 500;
/// Interval for deleting expired messages.
pub const RETENTION_INTERVAL_MS: u64 = 5_000;
/// Rows per queue or bus examined in one retention step.
pub const RETENTION_CHUNK_ROWS: usize = 256;

const _: () = assert!(WINDOW_LIMIT_EVENTS <= DETACH_PENDING_LIMIT_ROWS);
const _: () = assert!(LANE_BEHIND_LIMIT_EVENTS < WINDOW_LIMIT_EVENTS);
const _: () = assert!(
    LANE_REFS_LIMIT_DELIVERIES + REFS_CHUNK_ROWS + LANE_FAILED_LIMIT_DELIVERIES + WINDOW_LIMIT_EVENTS
        <= LANE_HELD_LIMIT_DELIVERIES
);
const _: () = assert!(FORWARDER_WINDOW_LIMIT_EVENTS < WINDOW_LIMIT_EVENTS);
const _: () = assert!(
    FORWARDER_OPEN_LIMIT_ATTEMPTS + REFS_CHUNK_ROWS + LANE_FAILED_LIMIT_DELIVERIES + WINDOW_LIMIT_EVENTS
        <= FORWARDER_HELD_LIMIT_DELIVERIES
);
// A permission change must take effect within a second of reaching the view.
const _: () = assert!(PERMISSION_CHECK_MIN_MS < 1_000 && PERMISSION_CHECK_MIN_MS < PERMISSION_CHECK_MS);
const _: () = assert!(PAYLOADS_LIMIT_BYTES <= u32::MAX as usize);
// A call that started before the stop must have time to finish, unless its target has a longer timeout.
const _: () = assert!(STOP_LIMIT_MS > HTTP_LIMIT_MS + HTTP_BODY_LIMIT_MS);
/// Messages deleted per purge step. Small, because apply reads each one with its payload.
pub const PURGE_CHUNK_ROWS: usize = 64;
/// The pause between two samples of the backlog metrics.
pub const BACKLOG_INTERVAL_MS: u64 = 5_000;
/// Maximum rules in the sample of a group's backlog. Further ones count only for their bus.
pub const BACKLOG_LIMIT_RULES: usize = 1_000;
/// Every sample reads this many backlogs, each of one queue or target in one group. Accounts take turns.
pub const BACKLOG_FRESH_READS: usize = 1_000;
/// Further backlogs keep their last values for this many samples.
pub const BACKLOG_REFRESH_SAMPLES: u64 = 6;
/// How long a sample reads one account's backlogs. After that it reads only those that have no value yet.
pub const BACKLOG_ACCOUNT_LIMIT_MS: u64 = 500;
/// How long a sample counts large backlogs. After that it reports lower bounds, and the next one continues.
pub const BACKLOG_COUNT_LIMIT_MS: u64 = 1_000;
