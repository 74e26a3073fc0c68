//! Size limits, timeouts and intervals of replication.

/// How long all nodes must support a feature level before it is raised automatically. Until then, a downgrade is
/// possible.
pub const LEVEL_RAISE_AFTER_MS: u64 = 24 * 60 * 60 * 1000;

/// Commands are batched into one entry up to this size.
pub const ENTRY_SOFT_BYTES: usize = 1_048_576;
/// Maximum size of an entry.
pub const ENTRY_LIMIT_BYTES: usize = 2 * 1_048_576;
/// Maximum number of commands in an entry.
pub const ENTRY_LIMIT_COMMANDS: usize = 1_024;
/// Maximum pending bytes per group, including entries in flight.
pub const GROUP_WAITING_LIMIT_BYTES: usize = 8 * 1_048_576;
/// Maximum pending bytes across all groups of a node.
pub const NODE_WAITING_LIMIT_BYTES: usize = 64 * 1_048_576;
/// Maximum pending calls per group. Each has at least one command.
pub const GROUP_WAITING_LIMIT_CALLS: usize = 8_192;
/// Maximum receives that wait at a group's leader for a new message. Further ones are answered at once, with none.
pub const GROUP_WAITING_LIMIT_RECEIVES: usize = 1_024;
/// The longest that such a receive waits.
pub const RECEIVE_WAIT_LIMIT_MS: u64 = 1_000;
/// New events that have not entered the log after this long are refused.
pub const QUEUED_LIMIT_MS: u64 = 2_000;
/// Size of the in-memory cache of each group's newest log entries.
pub const RECENT_LIMIT_BYTES: usize = 2 * 1_048_576;
/// A follower takes no more entries of a group while about this much is committed but not applied.
pub const UNAPPLIED_LIMIT_BYTES: usize = 32 * 1_048_576;
/// Maximum log entries in flight per group. An entry for commands that did not fit into the batch is not counted. The
/// next batch accumulates meanwhile. Each entry has a fixed overhead, so fewer, larger entries are cheaper.
pub const GROUP_OPEN_LIMIT_ENTRIES: usize = 1;
/// An entry waits for more puts only if at least this many calls are open.
pub const BATCH_WAIT_MIN_CALLS: usize = 4;
/// An entry waits for more puts only if the open calls have at least this many events.
pub const BATCH_WAIT_MIN_EVENTS: usize = 16;
/// How long after the previous entry an entry waits for more puts. The timer rounds up to whole milliseconds, so the
/// wait ends after one millisecond on average.
pub const BATCH_WAIT_LIMIT_US: u64 = 500;
/// How long a shard leader waits for new entries before it tells a follower only of a commit.
pub const COMMIT_DELAY_MS: u64 = 10;
/// How many times the usual timeout a follower gets to confirm entries, once it has missed that timeout.
pub const SLOW_FOLLOWER_FACTOR_TIMES: u32 = 3;
/// How long it keeps the longer timeout after its last slow response.
pub const SLOW_FOLLOWER_MEMORY_MS: u64 = 10_000;
/// How long a stopping group waits for interrupted peer RPCs to release its Raft core.
pub const STOP_GATE_LIMIT_MS: u64 = 100;
/// How long a proposal waits while too many are in flight. It is then refused, with nothing written, while a put
/// still has time to try another group.
pub const SLOT_WAIT_LIMIT_MS: u64 = 400;
/// Maximum control commands in flight.
pub const CONTROL_OPEN_LIMIT_COMMANDS: usize = 256;
/// With this many control commands in flight, further ones wait to enter the log together.
pub const CONTROL_UNGATED_COMMANDS: usize = 4;
/// How long they wait at most.
pub const CONTROL_GATE_LIMIT_MS: u64 = 200;
/// How far a leader's timestamps may run ahead of its boot clock.
pub const STAMP_AHEAD_LIMIT_MS: u64 = 2_000;
/// Interval between log compaction checks.
pub const COMPACTION_INTERVAL_MS: u64 = 1_000;
/// When disk space is low, a flush is due before the logs of all groups take one in this many of the bytes that are left
/// until events are refused.
pub const LOW_DISK_UNFLUSHED_PART: u64 = 4;
/// However little space is left, a group's rows are not flushed before this many bytes of log writes.
pub const LOW_DISK_UNFLUSHED_BYTES: u64 = 1_048_576;
/// When disk space is low, this many log bytes are kept for an unresponsive replica.
pub const LOW_DISK_ABSENT_BYTES: u64 = 64 * 1_048_576;
/// When disk space is low, this many log bytes are kept for a replica that responds but lags.
pub const LOW_DISK_PRESENT_BYTES: u64 = 1_024 * 1_048_576;
/// When disk space is low, each node keeps this many log entries after a flush. If it becomes the leader, it uses them
/// to catch up replicas that lag slightly.
pub const LOW_DISK_NEAR_ENTRIES: u64 = 16;

/// Interval between checks of the replicas' progress, unless half of the maximum election timeout is longer.
pub const PROGRESS_INTERVAL_MS: u64 = 500;
/// A replica that lacks entries and stores none for this long no longer counts as caught up.
pub const BEHIND_AFTER_CHECKS: u32 = 4;
/// Such a replica is stalled once it has also responded for this long. Longer than two timeouts of an append stream.
pub const STALLED_AFTER_CHECKS: u32 = 8;
/// The same for a replica that needs a snapshot, which takes time to prepare and to install.
pub const SNAPSHOT_STALLED_AFTER_CHECKS: u32 = 600;
/// How long a leader waits for one remedy against a stall to work before it tries the next.
pub const REMEDY_INTERVAL_CHECKS: u32 = 12;
/// How often in a row a node gives up leadership for a replica that recovers and then stalls again.
pub const RESIGN_LIMIT_TIMES: u32 = 2;
/// How long a node does not give up leadership again for a replica that keeps stalling.
pub const RESIGN_PAUSE_CHECKS: u32 = 600;
/// A leader that commits none of its waiting entries for this long suspends its lease.
pub const COMMIT_LIMIT_CHECKS: u32 = 6;
/// A leader steps down if a leadership transfer takes longer than this.
pub const TRANSFER_LIMIT_CHECKS: u32 = 10;

/// Interval at which a hung node looks for groups that it still leads.
pub const HUNG_HAND_OVER_INTERVAL_MS: u64 = 250;
/// How long a hung node works on a peer's request before it answers that it hangs.
pub const HUNG_ANSWER_LIMIT_MS: u64 = 250;

/// How long a proposal waits for a majority before its outcome counts as unknown.
pub const PROPOSE_LIMIT_MS: u64 = 5_000;
/// A leader that has not responded to any proposal for this long is tried last. Much longer than a replicated write,
/// but shorter than failure detection.
pub const RESPONSE_OVERDUE_MS: u64 = 100;
/// An unresponsive leader is tried normally again once nothing has been sent to it for this long.
pub const UNRESPONSIVE_RESET_MS: u64 = 10_000;
/// The snapshot timeout given to openraft, which passes it back without enforcing it. A transfer can take as long as
/// its connection stays up.
pub const SNAPSHOT_LIMIT_MS: u64 = 10 * 60 * 1_000;
/// How long a sender waits before resuming an interrupted snapshot.
pub const SNAPSHOT_PAUSE_MS: u64 = 500;
/// Consecutive interruptions without progress before a snapshot is abandoned and must start over. That is 30 seconds if
/// the peer rejects it, or 150 seconds if the peer does not respond.
pub const SNAPSHOT_LIMIT_BREAKS: u32 = 60;
/// How long a partial snapshot is kept while its sender is silent, in multiples of [`COMPACTION_INTERVAL_MS`]. The
/// sender may be busy with another group's snapshot.
pub const PARTIAL_SNAPSHOT_LIMIT_TIMES: u32 = 600;
/// How long a control change or linearizable read waits for a leader: twice the maximum election timeout plus 500 ms.
pub const LEADER_WAIT_LIMIT_MS: u64 = 2_300;
/// How long a linearizable read waits for a follower to apply the required entries.
pub const READ_APPLY_LIMIT_MS: u64 = 2_000;
/// Timeout for a query to a group's leader.
pub const QUERY_LIMIT_MS: u64 = 5_000;
/// How long a query waits for its group to have a leader. Longer than a leadership transfer, but shorter than callers'
/// timeouts.
pub const QUERY_LEADER_WAIT_LIMIT_MS: u64 = 700;
/// Timeout for asking a peer which of its groups have visible messages.
pub const HINT_LIMIT_MS: u64 = 500;
/// For this long, a peer that did not answer that question counts as silent, unless it answers another.
pub const UNANSWERED_KEPT_MS: u64 = 3_000;
/// After a group's leader has been unknown or silent for this long, empty receives and idle subscriptions fail, so that
/// their clients move to another node. With default settings, an election takes less.
pub const UNREACHABLE_AFTER_MS: u64 = 5_000;
/// Interval between node heartbeats.
pub const HEARTBEAT_INTERVAL_MS: u64 = 1_000;
/// Timeout for a heartbeat. A slower one would also be useless as a clock reading.
pub const HEARTBEAT_LIMIT_MS: u64 = 900;
/// How long a Raft RPC waits for the first heartbeat with its peer. Roughly the timeout of a vote request.
pub const GATE_WAIT_LIMIT_MS: u64 = 300;
/// How long to wait for slower peers before opening the handshake gate for those that have responded. A slower peer may
/// still report lost entries. This is shorter than the election timeout. The first round after startup waits for the
/// full heartbeat timeout instead.
pub const GATHER_LIMIT_MS: u64 = 150;
/// How far a node's published log state may lag behind what it has acknowledged to the leader.
pub const OWN_STATE_LIMIT_MS: u64 = 50;
/// Consecutive checks that must find entries missing before the loss is confirmed.
pub const BEHIND_LIMIT_TIMES: u32 = 3;
/// How long a peer's heartbeat data stays valid.
pub const PEER_INFO_TTL_MS: u64 = 5_000;
/// A node hands over its groups once a link to a running peer has been broken for this long. It is longer than a peer
/// that has stopped can look as if it ran.
pub const BROKEN_LINK_AFTER_MS: u64 = 8_000;
/// How long a node without a replica trusts a peer's report that it leads a group. Allows for two heartbeats and a late
/// third.
pub const LEADER_INFO_TTL_MS: u64 = 3_000;
/// Maximum difference between a leader's clock and the cluster median before it gives up leadership.
pub const CLOCK_SKEW_LIMIT_MS: u64 = 2_000;
/// How many entries a replica may lag and still count as caught up. This many can be in flight under load.
pub const CAUGHT_UP_LIMIT_ENTRIES: u64 = 256;
/// Interval at which a leader compares its group with the desired assignment.
pub const REBALANCE_INTERVAL_MS: u64 = 500;
/// Timeout for one rebalancing step.
pub const STEP_LIMIT_MS: u64 = 10_000;
/// Pause before the next leadership transfer after one that failed or did not last.
pub const HAND_OVER_PAUSE_MS: u64 = 15_000;
/// Leadership counts as stable after this long. A node that is stopping or has a skewed clock cannot appear healthy for
/// this long.
pub const LEADER_STABLE_MS: u64 = 2_000;
/// A log with more entries than this is compacted at startup. A node that restarts often might otherwise never reach
/// the byte threshold.
pub const KEPT_AT_START_LIMIT_ENTRIES: u64 = 10_000;
/// Number of voters per shard group, given enough nodes.
pub const REPLICAS_COUNT: usize = 3;
/// The format version of logs, tables, commands and peer RPCs in this build. Nodes with different versions reject
/// each other.
pub const FORMAT: u32 = 1;
/// Interval at which a repaired replica checks whether its log has reached the term floor.
pub const TERM_FLOOR_POLL_MS: u64 = 100;
/// Interval for polling a group that has no leader.
pub const LEADER_POLL_MS: u64 = 25;
/// The pause between the two attempts to reach a leader whose stream has ended. The first may meet the closing connection.
pub const LOST_LEADER_PAUSE_MS: u64 = 50;
/// The longest lease that a node can be configured with.
pub const LEASE_LIMIT_MS: u64 = 240_000;
/// How long one voter has to start an early election before the next one tries. It covers a round trip and a sync.
pub const EARLY_ELECTION_TURN_MS: u64 = 80;

const _: () = assert!(HEARTBEAT_LIMIT_MS < HEARTBEAT_INTERVAL_MS && HEARTBEAT_INTERVAL_MS < PEER_INFO_TTL_MS);
const _: () = assert!(GATHER_LIMIT_MS < GATE_WAIT_LIMIT_MS && GATE_WAIT_LIMIT_MS < HEARTBEAT_LIMIT_MS);
const _: () = assert!(ENTRY_SOFT_BYTES <= ENTRY_LIMIT_BYTES && ENTRY_LIMIT_BYTES <= GROUP_WAITING_LIMIT_BYTES);
const _: () = assert!(QUEUED_LIMIT_MS < PROPOSE_LIMIT_MS);
const _: () = assert!(GROUP_WAITING_LIMIT_BYTES <= NODE_WAITING_LIMIT_BYTES);
