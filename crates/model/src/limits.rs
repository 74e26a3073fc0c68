//! Resource limits, matching EventBridge's where it has them. Each name ends with its unit.
//! A comment after a value names its source in the documentation of AWS.

use crate::fault::Fault;

/// Maximum length of a bus name.
pub const BUS_NAME_LIMIT_CHARS: usize = 256;
/// Maximum length of a rule, target, connection or API destination name.
pub const NAME_LIMIT_CHARS: usize = 64;
/// Maximum length of a queue name, as in SQS.
pub const QUEUE_NAME_LIMIT_CHARS: usize = 80;
/// Maximum length of the name of a node's zone.
pub const ZONE_NAME_LIMIT_CHARS: usize = 64;
/// Maximum nodes in a cluster, including joining and leaving ones. Every node connects to every other.
pub const CLUSTER_NODES_LIMIT_COUNT: u32 = 64;
/// Maximum number of open join tokens, with which new nodes join the cluster.
pub const JOIN_TOKENS_LIMIT_COUNT: u32 = 64;
/// Minimum lifetime of a join token.
pub const JOIN_TOKEN_MIN_SECONDS: u32 = 60;
/// Maximum lifetime of a join token.
pub const JOIN_TOKEN_LIMIT_SECONDS: u32 = 86_400;
/// Maximum length of a node's address, `host:port`.
pub const NODE_ADDRESS_LIMIT_CHARS: usize = 261;
/// Maximum DNS names and addresses in a node's certificate.
pub const NODE_NAMES_LIMIT_COUNT: usize = 16;
/// Maximum length of a description.
pub const DESCRIPTION_LIMIT_CHARS: usize = 512;
/// Maximum length of an ARN.
pub const ARN_LIMIT_CHARS: usize = 1_600;
/// Maximum length of an archive's pattern, and upper bound of the quota on the length of a rule's pattern.
pub const PATTERN_LIMIT_CHARS: usize = 4_096;
/// Maximum tags per resource.
pub const TAGS_LIMIT_COUNT: usize = 50;
/// Maximum length of a tag's key.
pub const TAG_KEY_LIMIT_CHARS: usize = 128;
/// Maximum length of a tag's value.
pub const TAG_VALUE_LIMIT_CHARS: usize = 256;
/// Highest value of the quota on targets per rule. Each matched event visits every target.
pub const RULE_TARGETS_LIMIT_COUNT: u32 = 100;
/// Highest value of the quotas on rules per bus, and on buses, queues, connections and destinations per account.
pub const QUOTA_LIMIT_COUNT: u32 = 1_000_000;
/// Highest maximum receive count of a queue's redrive policy.
pub const RECEIVES_LIMIT_COUNT: u32 = 1_000;
/// Highest limit that a queue can have on its number of messages.
pub const QUEUE_MESSAGES_LIMIT_COUNT: u64 = 1_000_000_000_000;
/// Highest limit that a queue can have on the total size of its messages.
pub const QUEUE_LIMIT_BYTES: u64 = 1 << 50;
/// Maximum length of a schedule expression.
pub const SCHEDULE_LIMIT_CHARS: usize = 256;
/// Maximum length of the name or ARN by which a request names an encryption key.
pub const KEY_IDENTIFIER_LIMIT_CHARS: usize = 2_048;
/// Maximum length of a target's constant input or input template.
pub const INPUT_LIMIT_CHARS: usize = 8_192;
/// Maximum length of a target's input path.
pub const INPUT_PATH_LIMIT_CHARS: usize = 256;
/// Maximum variables (input paths) in a target's input transformer.
pub const INPUT_PATHS_LIMIT_PATHS: usize = 100;
/// Maximum number of HTTP parameters of each type on a target or connection.
pub const HTTP_PARAMETERS_LIMIT_PARAMETERS: usize = 100;
/// Maximum signing secrets per connection: the current one, and one more for rotation.
pub const SIGNING_SECRETS_LIMIT_SECRETS: usize = 2;
/// Maximum length of a connection's token, JWT or AWS secret.
pub const LOGIN_TOKEN_LIMIT_CHARS: usize = 8_192;
/// Maximum length of the audience of a role token.
pub const AUDIENCE_LIMIT_CHARS: usize = 256;
/// Maximum size of a connection's CA certificates.
pub const CA_CERTIFICATES_LIMIT_BYTES: usize = 32_768;
/// Maximum size of a connection's certificate chain, and of its private key.
pub const CLIENT_PEM_LIMIT_BYTES: usize = 16_384;
/// Minimum length of a signing secret without its prefix: 24 bytes in base64.
pub const SIGNING_SECRET_MIN_CHARS: usize = 32;
/// Maximum length of a signing secret without its prefix: 64 bytes in base64.
pub const SIGNING_SECRET_LIMIT_CHARS: usize = 88;
/// Maximum length of an API destination's endpoint.
pub const ENDPOINT_LIMIT_CHARS: usize = 2_048;
/// Default rate limit of an API destination, in calls per second.
pub const DESTINATION_RATE_DEFAULT_PER_SECOND: u32 = 300;

/// Maximum retries of one delivery.
pub const RETRY_ATTEMPTS_LIMIT_ATTEMPTS: u32 = 185;
/// Lowest maximum event age that a target's retry policy can have.
pub const EVENT_AGE_MIN_SECONDS: u32 = 60;
/// Highest maximum event age that a target's retry policy can have.
pub const EVENT_AGE_LIMIT_SECONDS: u32 = 86_400;

/// Maximum events in one `PutEvents` call.
pub const PUT_EVENTS_LIMIT_ENTRIES: usize = 10;
/// Maximum event size: the events of one `PutEvents` call must together be smaller, by EventBridge's formula.
pub const PUT_EVENTS_LIMIT_BYTES: usize = 1_048_576;
/// Bytes that an event's time adds to its size in that formula.
pub const ENTRY_TIME_BYTES: usize = 14;
/// Maximum length of a detail type.
pub const DETAIL_TYPE_LIMIT_CHARS: usize = 128;
/// Maximum length of one item in an event's `resources`.
pub const RESOURCE_LIMIT_CHARS: usize = 2_048;
/// Maximum length of a trace header.
pub const TRACE_HEADER_LIMIT_CHARS: usize = 500;
/// Maximum length of the `tracestate` that is kept with an event.
pub const TRACESTATE_LIMIT_CHARS: usize = 512;
/// Maximum members of a `tracestate`.
pub const TRACESTATE_LIMIT_MEMBERS: usize = 32;

/// Maximum targets in one `PutTargets` or `RemoveTargets` call.
pub const TARGETS_CALL_LIMIT_ENTRIES: usize = 10;

/// Maximum visibility timeout of a queue's message.
pub const VISIBILITY_LIMIT_SECONDS: u32 = 43_200;
/// Default visibility timeout of a queue's message.
pub const VISIBILITY_DEFAULT_SECONDS: u32 = 30;
/// Minimum retention period of a queue: how long it keeps a message.
pub const RETENTION_MIN_SECONDS: u32 = 60;
/// Maximum retention period of a queue.
pub const RETENTION_LIMIT_SECONDS: u32 = 1_209_600;
/// Default retention period of a queue.
pub const RETENTION_DEFAULT_SECONDS: u32 = 345_600;

/// Maximum length of a role's or user's name.
pub const PRINCIPAL_NAME_LIMIT_CHARS: usize = 64; // reference_iam-quotas
/// Maximum length of a managed or inline policy's name.
pub const POLICY_NAME_LIMIT_CHARS: usize = 128; // reference_iam-quotas
/// Maximum length of the path of a user, role or policy, including slashes.
pub const PATH_LIMIT_CHARS: usize = 512; // reference_iam-quotas
/// Maximum length of a role's, user's or policy's description.
pub const PRINCIPAL_DESCRIPTION_LIMIT_CHARS: usize = 1_000; // API_CreateRole, API_CreatePolicy
/// Lower bound of a role's maximum session duration.
pub const SESSION_MIN_SECONDS: u32 = 3_600; // API_CreateRole
/// Upper bound of a role's maximum session duration.
pub const SESSION_LIMIT_SECONDS: u32 = 43_200; // API_CreateRole
/// Maximum roles per account.
pub const ACCOUNT_ROLES_LIMIT_COUNT: u32 = 1_000; // reference_iam-quotas
/// Maximum validators per account.
pub const ACCOUNT_VALIDATORS_LIMIT_COUNT: u32 = 1_000;
/// Maximum log policies per account.
pub const ACCOUNT_LOG_POLICIES_LIMIT_COUNT: u32 = 100;
/// Maximum log deliveries per account. Their sources and their destinations each have the same limit.
pub const ACCOUNT_LOG_DELIVERIES_LIMIT_COUNT: u32 = 300;
/// Maximum log deliveries per bus. One thread per node writes them all.
pub const BUS_LOG_DELIVERIES_LIMIT_COUNT: usize = 15;
/// Maximum users per account.
pub const ACCOUNT_USERS_LIMIT_COUNT: u32 = 5_000; // reference_iam-quotas
/// Maximum webhook sources per account.
pub const ACCOUNT_WEBHOOK_SOURCES_LIMIT_COUNT: u32 = 500;
/// Maximum alarms per account.
pub const ACCOUNT_ALARMS_LIMIT_COUNT: u32 = 500;
/// The default length of an alarm's period.
pub const ALARM_PERIOD_DEFAULT_S: u32 = 60;
/// Default width of an alarm's band of usual values to each side, in spreads (a measure of variation).
pub const ALARM_BAND_DEFAULT_SPREADS: u32 = 4;
/// How many earlier periods an alarm's band is computed from by default.
pub const ALARM_HISTORY_DEFAULT_PERIODS: u32 = 30;
/// Maximum archives per account.
pub const ACCOUNT_ARCHIVES_LIMIT_COUNT: u32 = 100;
/// Maximum log groups per account. A log group can have any size.
pub const ACCOUNT_LOG_GROUPS_LIMIT_COUNT: u32 = 2_000;
/// Maximum managed policies per account.
pub const ACCOUNT_POLICIES_LIMIT_COUNT: u32 = 1_500; // reference_iam-quotas
/// Maximum versions of a managed policy. Also applies to control policies, which have only one version in
/// AWS.
pub const POLICY_VERSIONS_LIMIT_COUNT: usize = 5; // reference_iam-quotas
/// The name of that limit in errors.
pub const POLICY_VERSIONS_LIMIT_NAME: &str = "versions of a managed policy";
/// Maximum managed policies attached to a role or user.
pub const PRINCIPAL_ATTACHED_LIMIT_COUNT: usize = 10; // reference_iam-quotas
/// Maximum certificate identities per user. Specific to Bascule; allows old and new names during a migration.
pub const USER_IDENTITIES_LIMIT_COUNT: usize = 5;
/// Maximum access keys per user, including disabled ones.
pub const USER_ACCESS_KEYS_LIMIT_COUNT: u32 = 2; // reference_iam-quotas
/// Minimum length of an access key id.
pub const ACCESS_KEY_ID_MIN_CHARS: usize = 16; // API_UpdateAccessKey
/// Maximum length of an access key's id.
pub const ACCESS_KEY_ID_LIMIT_CHARS: usize = 128; // API_UpdateAccessKey
/// Maximum length of a certificate identity, from SPIFFE-ID, section 2.3.
pub const IDENTITY_LIMIT_CHARS: usize = 2_048;
/// Maximum length of a role's trust policy, excluding whitespace.
pub const TRUST_LIMIT_CHARS: usize = 2_048; // reference_iam-quotas
/// Maximum length of a managed identity policy, excluding whitespace.
pub const MANAGED_LIMIT_CHARS: usize = 6_144; // reference_iam-quotas
/// Maximum length of all inline policies of a role, excluding whitespace.
pub const ROLE_INLINE_LIMIT_CHARS: usize = 10_240; // reference_iam-quotas
/// Maximum length of all inline policies of a user, excluding whitespace.
pub const USER_INLINE_LIMIT_CHARS: usize = 2_048; // reference_iam-quotas
/// Maximum length of a service or resource control policy, including whitespace.
pub const CONTROL_LIMIT_CHARS: usize = 5_120; // orgs_reference_limits
/// Maximum length of a bus's or queue's policy, or of a log policy, including whitespace.
pub const RESOURCE_POLICY_LIMIT_CHARS: usize = 10_240; // eb-quota
/// Maximum stored size of the settings of one resource, such as an alarm, archive or schema.
pub const RESOURCE_SPEC_LIMIT_BYTES: usize = 262_144;

/// Maximum schedule groups per account.
pub const ACCOUNT_SCHEDULE_GROUPS_LIMIT_COUNT: u32 = 500;
/// Maximum schedules per account.
pub const ACCOUNT_SCHEDULES_LIMIT_COUNT: u32 = 2_000_000;
/// Maximum size of the settings and inputs of all schedules of an account. Every node keeps them in memory.
pub const ACCOUNT_SCHEDULES_LIMIT_BYTES: u64 = 1 << 30;
/// Maximum size of a schedule's input. With a universal target, which names an API call, the limit is half of this.
pub const SCHEDULE_INPUT_LIMIT_BYTES: usize = 256_000;
/// Maximum stored size of one schedule.
pub const SCHEDULE_LIMIT_BYTES: u64 = 270_000;
/// Maximum versions of one schema.
pub const RESOURCE_VERSIONS_LIMIT_COUNT: u32 = 100;
/// Maximum total size of all versions of an account's schemas. Every node holds them in memory.
pub const ACCOUNT_VERSIONS_LIMIT_BYTES: u64 = 32 << 20;
/// Maximum schema registries per account.
pub const ACCOUNT_REGISTRIES_LIMIT_COUNT: u32 = 20;
/// Maximum schemas per registry.
pub const REGISTRY_SCHEMAS_LIMIT_COUNT: u32 = 250;
/// Maximum length of a schema's name, as in AWS.
pub const SCHEMA_NAME_LIMIT_CHARS: usize = 385;
/// Maximum size with whitespace of a policy, and of all inline policies of one user or role.
pub const DOCUMENT_LIMIT_BYTES: usize = 131_072; // API_PutRolePolicy

/// Maximum accounts per organization. AWS allows 10 by default and up to 10,000. The limit here is lower because every
/// change of settings rewrites one stored row with counts for all accounts.
pub const ORGANIZATION_ACCOUNTS_LIMIT_COUNT: u32 = 1_000; // orgs_reference_limits
/// Maximum organizational units.
pub const ORGANIZATION_UNITS_LIMIT_COUNT: u32 = 2_000; // orgs_reference_limits
/// Maximum control policies of each type per organization.
pub const ORGANIZATION_POLICIES_LIMIT_COUNT: u32 = 1_000; // orgs_reference_limits
/// Maximum nesting depth of organizational units, excluding the root.
pub const UNIT_LIMIT_DEPTH: u32 = 5; // orgs_reference_limits
/// Maximum control policies of each type attached to a root, unit or account.
pub const NODE_ATTACHED_LIMIT_COUNT: usize = 5; // orgs_reference_limits
/// Maximum length of an organizational unit's name.
pub const UNIT_NAME_LIMIT_CHARS: usize = 128; // API_CreateOrganizationalUnit
/// Maximum length of an account's name.
pub const ACCOUNT_NAME_LIMIT_CHARS: usize = 50; // API_CreateAccount

/// Maximum length of an invalid value quoted in an error.
pub const FAULT_VALUE_LIMIT_CHARS: usize = 128;

const _: () = assert!(EVENT_AGE_MIN_SECONDS < EVENT_AGE_LIMIT_SECONDS);
const _: () = assert!(VISIBILITY_DEFAULT_SECONDS <= VISIBILITY_LIMIT_SECONDS);
const _: () = assert!(RETENTION_MIN_SECONDS <= RETENTION_DEFAULT_SECONDS);
const _: () = assert!(RETENTION_DEFAULT_SECONDS <= RETENTION_LIMIT_SECONDS);
const _: () = assert!(SESSION_MIN_SECONDS < SESSION_LIMIT_SECONDS);
const _: () = assert!(ACCESS_KEY_ID_MIN_CHARS < ACCESS_KEY_ID_LIMIT_CHARS);
const _: () = assert!(ROLE_INLINE_LIMIT_CHARS <= DOCUMENT_LIMIT_BYTES);
const _: () = assert!(RESOURCE_POLICY_LIMIT_CHARS <= DOCUMENT_LIMIT_BYTES);
// A root, unit or account must always have one policy of each type, so replacing it needs a second slot.
const _: () = assert!(NODE_ATTACHED_LIMIT_COUNT > 1);

/// The adjustable quotas, set at `init` and changed by operators. The defaults match EventBridge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quotas {
    /// Buses per account, including the default bus.
    pub account_buses: u32,
    /// Rules per bus.
    pub bus_rules: u32,
    /// Targets per rule.
    pub rule_targets: u32,
    /// Connections per account.
    pub account_connections: u32,
    /// API destinations per account.
    pub account_destinations: u32,
    /// Queues per account. SQS has no such quota, but here each queue uses memory on every node.
    pub account_queues: u32,
    /// Maximum length of an event pattern, at most [`PATTERN_LIMIT_CHARS`].
    pub pattern_chars: u32,
}

impl Quotas {
    /// Checks that each quota is between 1 and its upper bound.
    ///
    /// # Errors
    /// Fails with [`Fault::Invalid`] if validation fails.
    pub fn check(&self) -> Result<(), Fault> {
        let pattern_chars = u32::try_from(PATTERN_LIMIT_CHARS).unwrap_or(u32::MAX);
        for (field, value, most) in [
            ("EventBusesPerAccount", self.account_buses, QUOTA_LIMIT_COUNT),
            ("RulesPerEventBus", self.bus_rules, QUOTA_LIMIT_COUNT),
            ("TargetsPerRule", self.rule_targets, RULE_TARGETS_LIMIT_COUNT),
            ("ConnectionsPerAccount", self.account_connections, QUOTA_LIMIT_COUNT),
            ("ApiDestinationsPerAccount", self.account_destinations, QUOTA_LIMIT_COUNT),
            ("QueuesPerAccount", self.account_queues, QUOTA_LIMIT_COUNT),
            ("EventPatternCharacters", self.pattern_chars, pattern_chars),
        ] {
            if value == 0 || value > most {
                return Err(Fault::invalid(field, format!("it must be 1 to {most}"), &value.to_string()));
            }
        }
        Ok(())
    }
}

impl Default for Quotas {
    fn default() -> Self {
        Self {
            account_buses: 100,
            bus_rules: 300,
            rule_targets: 5,
            account_connections: 3_000,
            account_destinations: 3_000,
            account_queues: 10_000,
            pattern_chars: 2_048,
        }
    }
}

/// Longest delay of a queue message.
pub const MESSAGE_DELAY_LIMIT_SECONDS: u32 = 900;

/// Shortest timeout of a call to a target.
pub const CALL_TIMEOUT_MIN_MS: u32 = 100;
/// Longest timeout of a call to a target.
pub const CALL_TIMEOUT_LIMIT_MS: u32 = 60_000;
/// Upper bound of a target's concurrent calls on each node.
pub const CONCURRENT_LIMIT_CALLS: u32 = 128;
/// Longest `MessageGroupId` of a target, as in EventBridge.
pub const MESSAGE_GROUP_LIMIT_CHARS: usize = 100;
