//! The record of one call. It borrows its text, so building and decoding one copies nothing. Empty text means absent.

use std::net::IpAddr;

use bascule_model::id::EventId;
use bascule_model::time::Millis;

/// One of a node's two logs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Log {
    /// Management calls, and all refusals.
    #[default]
    Management,
    /// Allowed puts, sends, receives and acknowledgements.
    Data,
}

impl Log {
    /// Both logs.
    pub const ALL: [Self; 2] = [Self::Management, Self::Data];

    /// The name in paths, metrics and messages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Management => "management",
            Self::Data => "data",
        }
    }
}

/// The record of one call.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Record<'a> {
    /// Identifies the record. Its copies on several nodes have the same id.
    pub event_id: EventId,
    /// Identifies the call, which may have several records. The client receives this id.
    pub request_id: EventId,
    /// When the call arrived.
    pub time: Millis,
    /// The node that served the call.
    pub node: u64,
    /// The cluster's region.
    pub region: &'a str,
    /// `grpc`, `https`, `peer`, `join`, `region` or `admin`; `local` for a command on a stopped node.
    pub listener: &'a str,
    /// The service, such as `events.amazonaws.com`.
    pub source: &'a str,
    /// The operation, such as `PutRule`.
    pub name: &'a str,
    /// Whether the operation moves events or messages.
    pub data_event: bool,
    /// Whether the operation changes nothing.
    pub read_only: bool,
    /// Whether the record was written before the outcome was known.
    pub pending: bool,
    /// The caller.
    pub identity: Identity<'a>,
    /// The caller's address.
    pub address: Option<IpAddr>,
    /// The client software, as it names itself.
    pub user_agent: &'a str,
    /// The connection's TLS parameters.
    pub tls: Tls<'a>,
    /// The account that the call operates in.
    pub account: Option<u64>,
    /// The request, as a JSON object on one line.
    pub parameters: &'a str,
    /// Parts of the response, as a JSON object on one line.
    pub response: &'a str,
    /// Why the call or one of its entries failed, such as `ACCESS_DENIED`.
    pub error_code: &'a str,
    /// The explanation of the error.
    pub error_message: &'a str,
    /// The permissions that were checked.
    pub decisions: Vec<Decision<'a>>,
    /// The permissions that the call depended on without needing an `Allow`, as a JSON array on one line.
    pub further_checks: &'a str,
    /// The control index of the state that authorized the call, or 0.
    pub control_index: u64,
    /// If not 0, the record is a summary of this many calls.
    pub count: u64,
    /// The Raft entry that contained the record.
    pub applied: Option<Applied>,
}

/// The caller.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Identity<'a> {
    /// `IAMUser`, `AssumedRole`, `WebIdentityUser`, `AWSService`, `LinkedRegion` or `WebhookSource`. Empty is written
    /// as `Unknown`.
    pub kind: &'a str,
    /// The principal's unique id.
    pub principal_id: &'a str,
    /// The ARN of the user or session.
    pub arn: &'a str,
    /// The principal's account.
    pub account: Option<u64>,
    /// The name of the user or session.
    pub user_name: &'a str,
    /// The access key id that the request names. For an unknown caller it is unverified.
    pub access_key_id: &'a str,
    /// The certificate identity, or the user or web identity that started a chain of sessions.
    pub origin: &'a str,
    /// The ARN of the session's role.
    pub role_arn: &'a str,
    /// When the session was issued.
    pub session_issued: Millis,
    /// The session's source identity.
    pub source_identity: &'a str,
}

/// The TLS parameters of a connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tls<'a> {
    /// For example `TLSv1.3`.
    pub version: &'a str,
    /// For example `TLS_AES_256_GCM_SHA384`.
    pub cipher_suite: &'a str,
    /// The host name that the client asked for.
    pub host: &'a str,
    /// The serial number of the client certificate, in hex.
    pub certificate_serial: &'a str,
}

/// The decision on one permission.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Decision<'a> {
    /// For example `events:PutRule`.
    pub action: &'a str,
    /// The resource's ARN, or `*`.
    pub resource: &'a str,
    /// Whether the permission was granted.
    pub allowed: bool,
    /// The type of the deciding policy.
    pub policy_type: &'a str,
    /// The name or ARN of the deciding policy. Empty if no statement decided.
    pub policy: &'a str,
    /// The version of that policy.
    pub policy_version: &'a str,
    /// The position of the deciding statement, counted from 1, or 0.
    pub statement: u64,
    /// That statement's `Sid`.
    pub sid: &'a str,
}

/// The position of a Raft entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Applied {
    /// The group's number.
    pub group: u64,
    /// The entry's index.
    pub index: u64,
}

impl Record<'_> {
    /// The log that the record belongs in.
    #[must_use]
    pub const fn log(&self) -> Log {
        if self.data_event && self.error_code.is_empty() { Log::Data } else { Log::Management }
    }

    /// The distinct ARNs that the call concerns.
    pub fn resources(&self) -> impl Iterator<Item = &str> {
        let is_first = |at: usize, arn: &str| self.decisions[..at].iter().all(|earlier| earlier.resource != arn);
        let all = self.decisions.iter().map(|decision| decision.resource).enumerate();
        all.filter(move |(at, arn)| arn.starts_with("arn:") && is_first(*at, arn)).map(|(_, arn)| arn)
    }
}

/// Returns the account in an ARN, or empty text.
pub(crate) fn resource_account(arn: &str) -> &str {
    arn.split(':').nth(4).filter(|account| account.len() == 12).unwrap_or_default()
}

/// Returns CloudTrail's name for the type of resource that an ARN names.
#[must_use]
pub fn resource_type(arn: &str) -> &'static str {
    let mut parts = arn.splitn(6, ':');
    let (service, resource) = (parts.nth(2).unwrap_or_default(), parts.nth(2).unwrap_or_default());
    match (service, resource.split('/').next().unwrap_or_default()) {
        ("events", "event-bus") => "AWS::Events::EventBus",
        ("events", "event-source") => "AWS::Events::EventSource",
        ("events", "rule") => "AWS::Events::Rule",
        ("events", "archive") => "AWS::Events::Archive",
        ("events", "replay") => "AWS::Events::Replay",
        ("events", "connection") => "AWS::Events::Connection",
        ("events", "api-destination") => "AWS::Events::ApiDestination",
        ("pipes", "pipe") => "AWS::Pipes::Pipe",
        ("scheduler", "schedule") => "AWS::Scheduler::Schedule",
        ("scheduler", "schedule-group") => "AWS::Scheduler::ScheduleGroup",
        ("schemas", "registry") => "AWS::EventSchemas::Registry",
        ("schemas", "schema") => "AWS::EventSchemas::Schema",
        ("schemas", "discoverer") => "AWS::EventSchemas::Discoverer",
        ("logs", kind) if kind.starts_with("log-group:") => "AWS::Logs::LogGroup",
        ("sqs", _) => "AWS::SQS::Queue",
        ("kms", "alias") => "AWS::KMS::Alias",
        ("kms", _) => "AWS::KMS::Key",
        ("iam", "user") => "AWS::IAM::User",
        ("iam", "role") => "AWS::IAM::Role",
        ("iam", "policy") => "AWS::IAM::Policy",
        ("iam", "oidc-provider") => "AWS::IAM::OIDCProvider",
        ("organizations", "account") => "AWS::Organizations::Account",
        ("organizations", "ou") => "AWS::Organizations::OrganizationalUnit",
        ("organizations", "policy") => "AWS::Organizations::Policy",
        _ => "Bascule::Resource",
    }
}
