//! The daemon's limits and defaults. Each name ends with its unit.

/// Default of `limits.connections`.
pub const CONNECTIONS_DEFAULT_COUNT: &str = "4096";
/// Default of `limits.principal_calls_per_second`: far above a well-behaved client's rate, but far below a node's
/// capacity.
pub const PRINCIPAL_CALLS_DEFAULT_PER_SECOND: &str = "10000";
/// Default of `limits.bus_events_per_second`.
pub const BUS_EVENTS_DEFAULT_PER_SECOND: &str = "100000";
/// Default of `limits.deduplication_ids`. Half of it holds a day of 2,000 webhooks per second.
pub const DEDUPLICATION_IDS_DEFAULT_COUNT: &str = "360000000";
/// Default of `limits.address_connections`.
pub const ADDRESS_CONNECTIONS_DEFAULT_COUNT: &str = "1024";
/// Default of `limits.connection_age_ms`.
pub const CONNECTION_AGE_DEFAULT_MS: &str = "3600000";
/// Maximum of `limits.connection_age_ms`.
pub const CONNECTION_AGE_LIMIT_MS: u64 = 3_600_000;
/// Default of `limits.calls`.
pub const CALLS_DEFAULT_COUNT: &str = "4096";
/// Default of `limits.stop_ms`.
pub const STOP_DEFAULT_MS: &str = "40000";
/// Maximum of `delivery.max_unconfirmed_deliveries`: the capacity of one checkpoint.
pub const UNCONFIRMED_LIMIT_DELIVERIES: u64 = 4_096;
/// Maximum size of a configuration file.
pub const CONFIG_LIMIT_BYTES: u64 = 1_048_576;
/// Maximum size of a join token read from stdin.
pub const TOKEN_LIMIT_BYTES: u64 = 16_384;
/// Maximum size of the `identity` file.
pub const IDENTITY_LIMIT_BYTES: u64 = 4_096;
/// Maximum length of a zone name.
pub const ZONE_LIMIT_CHARS: usize = 64;
/// Lifetime of the cluster CA.
pub const AUTHORITY_VALID_SECONDS: i64 = 10 * 365 * 86_400;
/// Lifetime of a certificate that `init` or `renew` issues.
pub const LEAF_VALID_SECONDS: i64 = 365 * 86_400;
/// A certificate is renewed when 1/N of its lifetime remains: four months before expiry for a one-year certificate.
pub const RENEW_LIFE_PART: i64 = 3;
/// How long before the cluster CA expires to start warning. Replacing it takes new certificates for all clients.
pub const AUTHORITY_ALARM_SECONDS: i64 = 365 * 86_400;
/// How often a node checks whether a certificate is due for renewal.
pub const RENEWAL_INTERVAL_MS: u64 = 60_000;
/// How far new certificates are backdated, to allow for clock skew.
pub const BACKDATE_SECONDS: i64 = 300;
/// Polling interval for certificate files. Changed files are reloaded once they are the same in two consecutive polls.
pub const CERTIFICATES_POLL_MS: u64 = 500;
/// How long before a revocation list expires to start warning.
pub const LIST_ALARM_SECONDS: i64 = 86_400;
/// Default of `basculed issue --valid`.
pub const CLIENT_VALID_DEFAULT: &str = "90d";
/// Maximum size of a certificate file.
pub const PEM_LIMIT_BYTES: u64 = 1_048_576;
/// Maximum number of revoked serial numbers in one proposal to the control group.
pub const REVOCATION_BATCH_LIMIT_COUNT: usize = 500;
/// How often a node checks its revocation list for entries that are not yet replicated.
pub const REVOCATION_SYNC_INTERVAL_MS: u64 = 500;
/// Retry delay after replicating revocations has failed.
pub const REVOCATION_RETRY_MS: u64 = 5_000;
/// How long `revoke` waits for confirmation that a revocation is replicated.
pub const REVOCATION_WAIT_LIMIT_MS: u64 = 10_000;
/// How often `revoke` polls the running node.
pub const REVOCATION_POLL_MS: u64 = 200;
/// Lifetime of the cluster CA's revocation list.
pub const LIST_VALID_SECONDS: i64 = 30 * 86_400;
/// Maximum number of files that the log target keeps open for writing, and that wait for the next sync.
pub const LOG_TARGET_LIMIT_FILES: usize = 64;
/// Maximum length of a log group's file name. Longer names are truncated and get a hash suffix.
pub const LOG_TARGET_NAME_LIMIT_CHARS: usize = 160;
/// How long to wait at startup for the view to catch up, per attempt.
pub const VIEW_LIMIT_MS: u64 = 10_000;
/// How long tasks get to release the databases after all services have stopped.
pub const RELEASE_LIMIT_MS: u64 = 5_000;
/// How long to wait for the startup error after a critical task has exited during startup.
pub const START_ERROR_LIMIT_MS: u64 = 1_000;
/// Maximum size of each runtime's blocking thread pool.
pub const BLOCKING_LIMIT_THREADS: usize = 128;
/// How many times shutdown checks whether the databases have been released.
pub const CLOSE_POLL_LIMIT_COUNT: u32 = 100;
/// Interval at which shutdown checks whether the databases have been released.
pub const CLOSE_POLL_MS: u64 = 10;
/// The open file limit that the daemon requests.
pub const OPEN_FILES_WANTED_COUNT: u64 = 65_536;
/// Maximum length of a logged panic message.
pub const PANIC_LIMIT_CHARS: usize = 1_024;
/// Timeout for stopping the admin listener.
pub const ADMIN_STOP_LIMIT_MS: u64 = 1_000;
/// Maximum duration of the sync latency test in `doctor`.
pub const PROBE_LIMIT_MS: u64 = 1_000;
/// How often a running node checks whether its databases have reported corruption.
pub const DAMAGE_POLL_MS: u64 = 1_000;
/// The scrub's first pass begins this long after the start at the latest.
pub const SCRUB_FIRST_PASS_MS: u64 = 10_000;
/// The scrub's shortest pause between reads.
pub const SCRUB_SLEEP_MIN_MS: u64 = 20;
/// Maximum length of a description of damage in heartbeats and in the record of repairs.
pub const DAMAGE_TEXT_LIMIT_CHARS: usize = 512;
/// For how many polls the other nodes must look sound before a node stops to repair what its scrub found.
pub const REPAIR_READY_TIMES: u32 = 3;
/// Interval at which a stopped node with damaged data asks its peers.
pub const REPAIR_POLL_MS: u64 = 250;
/// How long it asks before it tries to start with that data again.
pub const REPAIR_WAIT_LIMIT_MS: u64 = 20_000;
/// After this many repairs in a row that were not completed, the node gives up.
pub const REPAIR_LIMIT_ATTEMPTS: u32 = 5;
/// How long the damaged data is kept after a repair is complete.
pub const SET_ASIDE_KEEP_MS: u64 = 24 * 60 * 60 * 1_000;
/// How long `doctor` spends verifying the rows of a stopped node.
pub const READ_THROUGH_LIMIT_MS: u64 = 10_000;
/// How much of its archives a node checks for gaps before it serves calls.
pub const ARCHIVE_CHECK_START_BYTES: u64 = 32 << 20;
/// How much it checks in each later step.
pub const ARCHIVE_CHECK_STEP_BYTES: u64 = 4 << 20;
/// The pause after a step that left work.
pub const ARCHIVE_CHECK_BUSY_MS: u64 = 250;
/// The pause after a step that left none.
pub const ARCHIVE_CHECK_IDLE_MS: u64 = 1_000;
/// How long a node alone must have a gap before it is repaired. Nodes that have just joined report the same gap by then.
pub const ARCHIVE_REPAIR_WAIT_MS: u64 = 5_000;
/// Maximum archives that a message about gaps names.
pub const NAMED_ARCHIVES_LIMIT_COUNT: usize = 10;
/// Maximum number of syncs in the sync latency test.
pub const PROBE_LIMIT_SYNCS: usize = 500;
/// Bytes written before each test sync, about the size of a small log entry.
pub const PROBE_WRITE_BYTES: usize = 4_096;
/// `doctor` warns if the median sync latency exceeds this. Server disks are faster.
pub const SYNC_GOOD_US: u64 = 10_000;
/// `doctor` fails if the median sync latency exceeds this, which is too slow for a cluster.
pub const SYNC_BAD_US: u64 = 100_000;
/// A median sync latency below this suggests that syncs are being ignored.
pub const SYNC_IMPLAUSIBLE_US: u64 = 10;
/// `doctor` warns below this many free inodes.
pub const INODES_WANTED_COUNT: u64 = 10_000;
/// `doctor` fails below this many free inodes.
pub const INODES_MIN_COUNT: u64 = 100;
/// `doctor` warns if a folder of keys or certificates has less free space.
pub const KEYS_FREE_MIN_BYTES: u64 = 1024 * 1024;
/// `doctor` warns if systemd-timesyncd has not reached a time server for this long.
pub const CLOCK_SYNC_LIMIT_MS: u64 = 86_400_000;
/// File descriptors that a node needs in addition to one per connection.
pub const OPEN_FILES_SPARE_COUNT: u64 = 1_024;
/// The earliest plausible system time: the start of 2026.
pub const CLOCK_MIN_MS: u64 = 1_767_225_600_000;
/// The latest plausible system time: the start of 2100.
pub const CLOCK_MAX_MS: u64 = 4_102_444_800_000;
/// `doctor` warns this long before a certificate expires, but not before the last third of its lifetime.
pub const EXPIRY_WARN_SECONDS: i64 = 30 * 86_400;
/// Maximum number of server names that `doctor` tests with a handshake.
pub const HANDSHAKE_LIMIT_NAMES: usize = 16;
/// Timeout for one test handshake.
pub const HANDSHAKE_LIMIT_MS: u64 = 5_000;
/// How often a node that has never had peers checks for them.
pub const PEERS_POLL_MS: u64 = 500;
/// Timeout for probing one peer.
pub const SEED_LIMIT_MS: u64 = 2_000;
/// `doctor` warns if two nodes' clocks differ by more than this.
pub const CLOCK_OFF_WARN_MS: u64 = 500;
/// `doctor` fails if clocks differ by more than this. A node with such a clock gives up leadership.
pub const CLOCK_OFF_FAIL_MS: u64 = bascule_replication::limits::CLOCK_SKEW_LIMIT_MS;
/// Timeout for the readiness request of `basculed health`.
pub const HEALTH_LIMIT_MS: u64 = 3_000;
/// Maximum number of bytes read from an admin listener response.
pub const HEALTH_LIMIT_BYTES: u64 = 4_096;
/// Maximum number of bytes read from a file in /proc or /sys.
pub const SYSTEM_FILE_LIMIT_BYTES: u64 = 1_048_576;
/// Maximum number of cgroup levels searched for limits.
pub const CGROUP_LIMIT_LEVELS: usize = 32;

const _: () = assert!(LIST_VALID_SECONDS > 2 * LIST_ALARM_SECONDS && LIST_VALID_SECONDS < LEAF_VALID_SECONDS);
// The maximum must allow the default of `delivery.max_unconfirmed_deliveries`.
const _: () = assert!(UNCONFIRMED_LIMIT_DELIVERIES >= 1_024);
const _: () = assert!(LOG_TARGET_NAME_LIMIT_CHARS + 33 + ".jsonl".len() <= 255);
const _: () = assert!(SYNC_IMPLAUSIBLE_US < SYNC_GOOD_US && SYNC_GOOD_US < SYNC_BAD_US);
const _: () = assert!(INODES_MIN_COUNT < INODES_WANTED_COUNT && CLOCK_MIN_MS < CLOCK_MAX_MS);
const _: () = assert!(CLOCK_OFF_WARN_MS < CLOCK_OFF_FAIL_MS);
/// Polling interval for free disk space, short enough that a busy node cannot write far past a threshold.
pub const SPACE_POLL_MS: u64 = 250;
/// How often the databases are asked to reclaim space while disk space is low.
pub const RECLAIM_INTERVAL_MS: u64 = 60_000;
/// Reclaiming may temporarily use 1/N of the free space.
pub const RECLAIM_SPARE_PART: u64 = 2;
/// Minimum wait before a node that was stopped by a full disk restarts its services.
pub const FULL_PAUSE_MS: u64 = 1_000;
/// How often a node that was stopped by a full disk checks for free space.
pub const FULL_POLL_MS: u64 = 500;
/// Shutdown timeout when the disk is full. It is short because pending writes cannot complete.
pub const FULL_STOP_LIMIT_MS: u64 = 5_000;
/// How often a starting node checks for a majority of the control group.
pub const QUORUM_POLL_MS: u64 = 100;
/// How often a starting node logs that it is waiting for a majority.
pub const QUORUM_LOG_INTERVAL_MS: u64 = 10_000;

/// How long a starting node waits for a majority before it opens the API port to serve `cluster status`.
pub const EARLY_API_AFTER_MS: u64 = 3_000;
/// How much longer it waits before it tells systemd and `/readyz` why. An election takes less.
pub const REPORT_WAIT_AFTER_MS: u64 = 7_000;
/// How often the file of peer addresses is compared with the view.
pub const PEER_ADDRESSES_INTERVAL_MS: u64 = 1_000;
/// Maximum number of bytes read from the peer address file.
pub const PEER_ADDRESSES_LIMIT_BYTES: u64 = 256 * 1_024;

/// The shortest supplied secret of a seal, and the shortest token of the admin listener.
pub const SUPPLIED_SECRET_MIN_CHARS: usize = 32;
/// The pause between two attempts to open a seal.
pub const SEAL_RETRY_MS: u64 = 2_000;
/// The pause between two checks that a running node could open its seal again.
pub const SEAL_CHECK_INTERVAL_MS: u64 = 30_000;
/// Such a check counts as failed while it takes longer than this.
pub const SEAL_CHECK_LIMIT_MS: u64 = 30_000;
/// How often a running node checks the files of its keys and certificates.
pub const FILE_CHECK_INTERVAL_MS: u64 = 30_000;
/// How soon it checks them again after it has found a problem.
pub const FILE_CHECK_CONFIRM_MS: u64 = 5_000;
/// The largest key file that is sealed.
pub const KEY_FILE_LIMIT_BYTES: u64 = 1 << 20;
/// Maximum TLS handshakes in progress on the admin listener.
pub const ADMIN_LIMIT_HANDSHAKES: usize = 256;
