//! Bounds and defaults of this room, each with its unit last in its name.

/// Connections of the gRPC listener at once, unless the configuration says otherwise.
pub const CONNECTIONS_DEFAULT_COUNT: &str = "4096";
/// Default of `limits.principal_calls_per_second`: far above any caller that is well, far below what one node takes from all.
pub const PRINCIPAL_CALLS_DEFAULT_PER_SECOND: &str = "10000";
/// Default of `limits.bus_events_per_second`.
pub const BUS_EVENTS_DEFAULT_PER_SECOND: &str = "100000";
/// Connections of one address at once, unless the configuration says otherwise.
pub const ADDRESS_CONNECTIONS_DEFAULT_COUNT: &str = "1024";
/// Age at which a connection is retired, unless the configuration says otherwise; no connection may grow older.
pub const CONNECTION_AGE_DEFAULT_MS: &str = "3600000";
/// The most that it may say.
pub const CONNECTION_AGE_LIMIT_MS: u64 = 3_600_000;
/// Calls at once, unless the configuration says otherwise.
pub const CALLS_DEFAULT_COUNT: &str = "4096";
/// Time within which an orderly stop must be over, unless the configuration says otherwise.
pub const STOP_DEFAULT_MS: &str = "40000";
/// Shard groups that `init` may make.
pub const GROUPS_LIMIT_COUNT: u64 = 256;
/// The most open attempts and unwritten outcomes of a group that a configuration may allow: one checkpoint's worth.
pub const UNCONFIRMED_LIMIT_DELIVERIES: u64 = 4_096;
/// Bytes of a configuration file.
pub const CONFIG_LIMIT_BYTES: u64 = 1_048_576;
/// Bytes of a token that is read from the standard input.
pub const TOKEN_LIMIT_BYTES: u64 = 16_384;
/// Bytes of the `identity` file.
pub const IDENTITY_LIMIT_BYTES: u64 = 4_096;
/// Characters of a zone's name.
pub const ZONE_LIMIT_CHARS: usize = 64;
/// Validity of an authority that `init` makes.
pub const AUTHORITY_VALID_SECONDS: i64 = 10 * 365 * 86_400;
/// Validity of a certificate that `init` or `renew` issues.
pub const LEAF_VALID_SECONDS: i64 = 365 * 86_400;
/// A node renews a certificate once this part of its life is left: one of a year, four months before its end.
pub const RENEW_LIFE_PART: i64 = 3;
/// The end of the cluster's own authority is told of so long before: nobody can renew it, and all that it issued ends with it.
pub const AUTHORITY_ALARM_SECONDS: i64 = 365 * 86_400;
/// How often a node looks whether one is due.
pub const UPKEEP_INTERVAL_MS: u64 = 60_000;
/// Certificates begin this much earlier than they are made, since clocks differ.
pub const LEAF_EARLY_SECONDS: i64 = 300;
/// The files of certificates are looked at so often, and read anew once they were seen alike twice.
pub const CERTIFICATES_LOOK_INTERVAL_MS: u64 = 500;
/// A revocation list that ends within this is told of.
pub const LIST_ALARM_SECONDS: i64 = 86_400;
/// Validity of a certificate that `issue` issues, unless it is told otherwise.
pub const CLIENT_VALID_DEFAULT: &str = "90d";
/// Bytes of a file with a certificate.
pub const PEM_LIMIT_BYTES: u64 = 1_048_576;
/// Serial numbers of its own list that a node gives the control group at once.
pub const PASSED_ON_LIMIT_COUNT: usize = 500;
/// How often a node looks whether its own list says something that the others do not know.
pub const PASS_ON_INTERVAL_MS: u64 = 500;
/// How long after a failure it tries again.
pub const PASS_ON_PAUSE_MS: u64 = 5_000;
/// How long `revoke` waits until the running node says that all nodes know.
pub const PASS_ON_LIMIT_MS: u64 = 10_000;
/// How often it asks.
pub const PASS_ON_LOOK_MS: u64 = 200;
/// Validity of a list that `revoke` or `renew` signs.
pub const LIST_VALID_SECONDS: i64 = 30 * 86_400;
/// Files that the log target holds open at once.
pub const LOG_TARGET_LIMIT_FILES: usize = 64;
/// Characters of a log group's file name; longer ones end in a hash.
pub const LOG_TARGET_NAME_LIMIT_CHARS: usize = 160;
/// Time that the view may take to show what is applied at a start.
pub const VIEW_LIMIT_MS: u64 = 10_000;
/// Time that tasks get to let go of the databases, after everything has stopped.
pub const RELEASE_LIMIT_MS: u64 = 5_000;
/// How long a start may take to say why it failed, once a task that belongs to it has ended.
pub const START_WORD_LIMIT_MS: u64 = 1_000;
/// Threads of each runtime that may block.
pub const BLOCKING_LIMIT_THREADS: usize = 128;
/// How often it is looked, at an orderly stop, whether others have let go of the databases,
pub const CLOSE_LIMIT_LOOKS: u32 = 100;
/// and how long after each other.
pub const CLOSE_LOOK_MS: u64 = 10;
/// Threads of the Raft runtime.
pub const RAFT_LIMIT_THREADS: usize = 4;
/// Open files that are asked of the system.
pub const OPEN_FILES_WANTED_COUNT: u64 = 65_536;
/// Characters of a panic's message in the log.
pub const PANIC_LIMIT_CHARS: usize = 1_024;
/// How long the admin listener may take to end.
pub const ADMIN_STOP_LIMIT_MS: u64 = 1_000;
/// How long `doctor` syncs a file again and again to see how long that takes.
pub const PROBE_LIMIT_MS: u64 = 1_000;
/// How often a running node looks whether its databases have met damage.
pub const DAMAGE_LOOK_MS: u64 = 1_000;
/// How long `doctor` reads rows of a node that does not run, to see that they are whole.
pub const READ_THROUGH_LIMIT_MS: u64 = 10_000;
/// Syncs of that file, at most.
pub const PROBE_LIMIT_SYNCS: usize = 500;
/// Bytes written before each of them: a small log entry.
pub const PROBE_WRITE_BYTES: usize = 4_096;
/// A median sync of up to this is what a server's disk does.
pub const SYNC_GOOD_US: u64 = 10_000;
/// A median sync of more than this lets no cluster work.
pub const SYNC_BAD_US: u64 = 100_000;
/// A median sync below this is no disk's.
pub const SYNC_UNREAL_US: u64 = 10;
/// `doctor` warns below this many free inodes.
pub const INODES_WANTED_COUNT: u64 = 10_000;
/// It fails below this many.
pub const INODES_LEAST_COUNT: u64 = 100;
/// Files that a node needs beside one for each connection.
pub const OPEN_FILES_SPARE_COUNT: u64 = 1_024;
/// A clock before this cannot be right: 2026 began then.
pub const CLOCK_LEAST_MS: u64 = 1_767_225_600_000;
/// Nor can one after this: 2100 began then.
pub const CLOCK_MOST_MS: u64 = 4_102_444_800_000;
/// `doctor` warns this long before a certificate ends, or at two thirds of its life if that is later.
pub const EXPIRY_WARN_SECONDS: i64 = 30 * 86_400;
/// Names that `doctor` does a handshake by, at most.
pub const HANDSHAKE_LIMIT_NAMES: usize = 16;
/// How long one such handshake may take.
pub const HANDSHAKE_LIMIT_MS: u64 = 5_000;
/// How often a node that has seen no other looks whether there is one.
pub const OTHERS_LOOK_MS: u64 = 500;
/// Peers that `doctor` asks, at most, one after the other.
pub const SEEDS_LIMIT_COUNT: usize = 8;
/// How long each may take to answer.
pub const SEED_LIMIT_MS: u64 = 2_000;
/// Clocks of two nodes that differ by more are a warning.
pub const CLOCK_OFF_WARN_MS: u64 = 500;
/// By more than this the one that is off leads nothing.
pub const CLOCK_OFF_FAIL_MS: u64 = bascule_replication::limits::CLOCK_OFF_LIMIT_MS;
/// How long the admin listener may take to answer `health`.
pub const HEALTH_LIMIT_MS: u64 = 3_000;
/// Bytes of its answer that are read.
pub const HEALTH_LIMIT_BYTES: u64 = 4_096;
/// Bytes of a file below /proc or /sys that are read.
pub const SYSTEM_FILE_LIMIT_BYTES: u64 = 1_048_576;
/// Links that a look for the control group's limits follows upwards.
pub const CGROUP_LIMIT_LEVELS: usize = 32;

const _: () = assert!(LIST_VALID_SECONDS > 2 * LIST_ALARM_SECONDS && LIST_VALID_SECONDS < LEAF_VALID_SECONDS);
// More outcomes than one checkpoint holds could never be confirmed at once.
const _: () = assert!(UNCONFIRMED_LIMIT_DELIVERIES >= 1_024);
const _: () = assert!(LOG_TARGET_NAME_LIMIT_CHARS + 33 + ".jsonl".len() <= 255);
const _: () = assert!(SYNC_UNREAL_US < SYNC_GOOD_US && SYNC_GOOD_US < SYNC_BAD_US);
const _: () = assert!(INODES_LEAST_COUNT < INODES_WANTED_COUNT && CLOCK_LEAST_MS < CLOCK_MOST_MS);
const _: () = assert!(CLOCK_OFF_WARN_MS < CLOCK_OFF_FAIL_MS);
/// How often the free space of the disk is looked at: so often that the limits are seen before a busy node has written past them.
pub const SPACE_LOOK_INTERVAL_MS: u64 = 250;
/// How often the databases are asked to give back room while it is short.
pub const RECLAIM_INTERVAL_MS: u64 = 60_000;
/// The part of the free space that this work may take for itself: one of so many.
pub const RECLAIM_SPARE_PART: u64 = 2;
/// How long a node waits at least after a full disk has stopped it,
pub const FULL_PAUSE_MS: u64 = 1_000;
/// and how often it then looks whether there is room.
pub const FULL_LOOK_INTERVAL_MS: u64 = 500;
/// How long the parts of a node may take to end whose disk is full: what they have left to write cannot be written.
pub const FULL_STOP_LIMIT_MS: u64 = 5_000;
/// How often a node that starts looks whether a quorum of the control group answers.
pub const QUORUM_LOOK_MS: u64 = 100;
/// How often it says that it waits for one.
pub const QUORUM_SAID_MS: u64 = 10_000;

/// How long a starting node waits for a majority before it opens the API port to serve `cluster status`.
pub const EARLY_API_AFTER_MS: u64 = 3_000;
/// How often the file of peer addresses is compared with the view.
pub const PEER_ADDRESSES_INTERVAL_MS: u64 = 1_000;
/// The most that is read of the file of peer addresses.
pub const PEER_ADDRESSES_LIMIT_BYTES: u64 = 256 * 1_024;
