//! The schema of resource files, which use the same EventBridge field names as `-o yaml`.
//!
//! An omitted field has the service's default value. The exceptions are resource policies and the optional
//! sections: omitting them leaves the cluster unchanged, because folders from earlier releases do not have them.

use std::collections::BTreeMap;

use bascule_model::order::DEDUPLICATION_DEFAULT_SECONDS;
use serde::{Deserialize, Serialize};

use bascule_api::admin::v1::QuotaValues;
use bascule_api::iam::v1::{Account, ControlPolicy, Organization, OrganizationalUnit, Policy, Role, User};
use bascule_api::v1::{ConnectionState, HttpMethod, ParameterPlace, RuleState};

use crate::bus_log::LogDocument;
use crate::generic::Definition;
use crate::logins::{Aws, Nkey, RoleToken, Tls};
use crate::message::FileMessage;
use crate::secret::SecretReference;
use crate::target::TargetDocument as Target;
use crate::values::{EnumName, PatternText};

/// The service's defaults.
pub const VISIBILITY_TIMEOUT_SECONDS: u32 = 30;
/// How long a queue keeps messages by default.
pub const MESSAGE_RETENTION_SECONDS: u32 = 345_600;
const MAXIMUM_MESSAGE_BYTES: u32 = 1_048_576;

/// One YAML document of a resource file.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "PascalCase")]
pub struct ResourceFile {
    /// A bus.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event_bus: Option<BusDocument>,
    /// Queues.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub queues: Vec<QueueDocument>,
    /// Connections.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub connections: Vec<ConnectionDocument>,
    /// Resources of the generic types, which read and write their own sections.
    #[serde(skip)]
    pub generic: Vec<Definition>,
    /// Per-account quotas; omitted ones stay unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quotas: Option<FileMessage<QuotaValues>>,
    /// The policies attached to the organization's root.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub organization: Option<FileMessage<Organization>>,
    /// The organization's control policies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub control_policies: Option<Vec<FileMessage<ControlPolicy>>>,
    /// Units of the organization.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub organizational_units: Option<Vec<FileMessage<OrganizationalUnit>>>,
    /// Accounts of the organization.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accounts: Option<Vec<FileMessage<Account>>>,
    /// Managed policies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policies: Option<Vec<FileMessage<Policy>>>,
    /// Roles.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub roles: Option<Vec<FileMessage<Role>>>,
    /// Users.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub users: Option<Vec<FileMessage<User>>>,
}

/// A bus with its rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct BusDocument {
    /// Name.
    pub name: String,
    /// True if the folder only adds its rules and policy statements to the bus, and leaves the rest as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference_only: Option<bool>,
    /// Description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Key that wraps the data key.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub kms_key_identifier: String,
    /// Queue for events whose encryption failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letter_config: Option<BusDeadLetterDocument>,
    /// Logging settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_config: Option<LogDocument>,
    /// Whether the audit log records events in full.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub audit_full_events: bool,
    /// Whether its rules may deliver only within the region.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub region_only: bool,
    /// Whether its events are stored without compression.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub store_uncompressed: bool,
    /// Where its events have their ordering key.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub ordering_key_path: String,
    /// Where they have their client token.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub client_token_path: String,
    /// How long a client token is remembered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deduplication_seconds: Option<u32>,
    /// The resource policy. Empty removes the policy; `None` leaves it unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<PatternText>,
    /// Tags.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// Rules.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<RuleDocument>,
}

/// Where dead letters go.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct BusDeadLetterDocument {
    /// The queue.
    pub arn: String,
}

/// A rule with its targets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct RuleDocument {
    /// Name.
    pub name: String,
    /// Description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Whether the rule is enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<EnumName<RuleState>>,
    /// Pattern, as text or as YAML.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event_pattern: Option<PatternText>,
    /// Schedule.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub schedule_expression: String,
    /// Role for its targets.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub role_arn: String,
    /// Tags.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// Targets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<Target>,
}

/// A queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct QueueDocument {
    /// Name.
    pub name: String,
    /// How long a received message is hidden, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub visibility_timeout: Option<u32>,
    /// How long a message is kept, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_retention_period: Option<u32>,
    /// How long a new message is hidden.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_seconds: Option<u32>,
    /// How long an SQS client waits for messages by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receive_message_wait_time_seconds: Option<u32>,
    /// The largest message that `SendMessage` accepts, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maximum_message_size: Option<u32>,
    /// Whether a FIFO queue derives deduplication ids from bodies.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub content_based_deduplication: bool,
    /// `queue` or `messageGroup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deduplication_scope: Option<String>,
    /// `perQueue` or `perMessageGroupId`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fifo_throughput_limit: Option<String>,
    /// Moves messages to a dead-letter queue after too many receives.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redrive_policy: Option<RedriveDocument>,
    /// Which queues may use this one as their dead-letter queue; all if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redrive_allow_policy: Option<RedriveAllowDocument>,
    /// Maximum number of messages; unlimited if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_messages: Option<u64>,
    /// Maximum total size of messages, in bytes; unlimited if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
    /// Key that wraps the data key.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub kms_key_identifier: String,
    /// The resource policy. Empty removes the policy; `None` leaves it unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<PatternText>,
}

/// Moves messages to a dead-letter queue after too many receives.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct RedriveDocument {
    /// The dead-letter queue.
    pub dead_letter_target_arn: String,
    /// Number of receives after which a message is moved.
    pub max_receive_count: u32,
}

/// Says which queues may use a queue as their dead-letter queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct RedriveAllowDocument {
    /// `allowAll`, `denyAll` or `byQueue`.
    pub redrive_permission: String,
    /// The queues that `byQueue` allows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub source_queue_arns: Vec<String>,
}

/// A connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct ConnectionDocument {
    /// Name.
    pub name: String,
    /// Description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Key that encrypts the secrets.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub kms_key_identifier: String,
    /// `DEAUTHORIZED` if its secrets were destroyed; then it has no parameters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<EnumName<ConnectionState>>,
    /// How its requests are authorized.
    #[serde(default, skip_serializing_if = "AuthDocument::is_empty")]
    pub auth_parameters: Box<AuthDocument>,
    /// Its resource policy; empty for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<PatternText>,
}

/// The credentials of a connection. Exactly one method must be set.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "PascalCase")]
pub struct AuthDocument {
    /// An API key sent in a header.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api_key_auth_parameters: Option<ApiKey>,
    /// User and password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub basic_auth_parameters: Option<Basic>,
    /// OAuth client credentials.
    #[serde(rename = "OAuthParameters", skip_serializing_if = "Option::is_none")]
    pub oauth_parameters: Option<OAuth>,
    /// Secrets that sign requests.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub signing_secrets: Vec<SecretReference>,
    /// An AWS account and region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub aws: Option<Aws>,
    /// A token of the rule's role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role_token: Option<RoleToken>,
    /// A fixed token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<SecretReference>,
    /// A NATS NKey.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nkey: Option<Nkey>,
    /// Whether there is no login.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub no_login: bool,
    /// The TLS settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,
    /// Parameters added to each request.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub invocation_http_parameters: Vec<ParameterDocument>,
}

impl AuthDocument {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether the header name, user name or client id is empty. The cluster never accepts this, but earlier releases
    /// exported deauthorized connections that way.
    fn is_nameless(&self) -> bool {
        self.api_key_auth_parameters.as_ref().is_some_and(|it| it.api_key_name.is_empty())
            || self.basic_auth_parameters.as_ref().is_some_and(|it| it.username.is_empty())
            || self.oauth_parameters.as_ref().is_some_and(|it| it.client_parameters.client_id.is_empty())
    }
}

/// An API key sent in a header.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct ApiKey {
    /// The header.
    pub api_key_name: String,
    /// The key.
    pub api_key_value: SecretReference,
}

/// User and password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct Basic {
    /// User.
    pub username: String,
    /// Password.
    pub password: SecretReference,
}

/// OAuth client credentials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct OAuth {
    /// Address of the token endpoint.
    pub authorization_endpoint: String,
    /// Method of the token request.
    pub http_method: EnumName<HttpMethod>,
    /// The client.
    pub client_parameters: Client,
    /// Parameters added to the token request.
    #[serde(rename = "OAuthHttpParameters", default, skip_serializing_if = "Vec::is_empty")]
    pub oauth_http_parameters: Vec<ParameterDocument>,
}

/// An OAuth client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Client {
    /// The client id.
    #[serde(rename = "ClientID")]
    pub client_id: String,
    /// The client secret.
    #[serde(rename = "ClientSecret")]
    pub client_secret: SecretReference,
}

/// A request parameter with a plain or secret value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct ParameterDocument {
    /// The part of the request that carries the parameter.
    pub place: EnumName<ParameterPlace>,
    /// The parameter's name.
    pub key: String,
    /// The value, for a plain parameter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The reference to the value, for a secret parameter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<SecretReference>,
}

impl BusDocument {
    /// Returns the canonical form used for comparison and export: sorted, with default values removed.
    #[must_use]
    pub fn normalized(mut self) -> Self {
        self.deduplication_seconds.take_if(|seconds| matches!(*seconds, 0 | DEDUPLICATION_DEFAULT_SECONDS));
        self.dead_letter_config.take_if(|it| it.arn.is_empty());
        self.log_config = self.log_config.take().and_then(LogDocument::normalized);
        self.rules.sort_by(|one, other| one.name.cmp(&other.name));
        for rule in &mut self.rules {
            rule.state.take_if(|state| matches!(state.0, RuleState::Enabled | RuleState::Unspecified));
            rule.event_pattern.take_if(|text| text.0.is_empty());
            rule.targets.sort_by(|one, other| one.id.cmp(&other.id));
            rule.targets.iter_mut().for_each(Target::normalise);
        }
        self
    }

    /// Whether anything but the rules and the policy differs from a new bus.
    pub fn has_settings(&self) -> bool {
        !(self.description.is_empty() && self.kms_key_identifier.is_empty() && self.tags.is_empty())
            || self.dead_letter_config.is_some()
            || self.log_config.is_some()
            || self.audit_full_events
            || self.region_only
            || self.store_uncompressed
            || !self.ordering_key_path.is_empty()
            || !self.client_token_path.is_empty()
            || self.deduplication_seconds.is_some()
    }

    /// Returns a copy without the rules.
    pub fn without_rules(&self) -> Self {
        Self { rules: Vec::new(), ..self.clone() }
    }
}

impl RuleDocument {
    /// Returns a copy without the targets.
    pub fn without_targets(&self) -> Self {
        Self { targets: Vec::new(), ..self.clone() }
    }
}

impl QueueDocument {
    /// Removes values that equal the defaults.
    #[must_use]
    pub fn normalized(mut self) -> Self {
        self.visibility_timeout.take_if(|seconds| *seconds == VISIBILITY_TIMEOUT_SECONDS);
        self.message_retention_period.take_if(|seconds| *seconds == MESSAGE_RETENTION_SECONDS);
        self.delay_seconds.take_if(|seconds| *seconds == 0);
        self.receive_message_wait_time_seconds.take_if(|seconds| *seconds == 0);
        self.maximum_message_size.take_if(|bytes| matches!(*bytes, 0 | MAXIMUM_MESSAGE_BYTES));
        self.redrive_allow_policy.take_if(|it| it.redrive_permission == "allowAll" && it.source_queue_arns.is_empty());
        self.deduplication_scope.take_if(|scope| matches!(scope.as_str(), "" | "queue"));
        self.fifo_throughput_limit.take_if(|limit| matches!(limit.as_str(), "" | "perQueue"));
        self.max_messages.take_if(|limit| *limit == 0);
        self.max_bytes.take_if(|limit| *limit == 0);
        self
    }
}

impl ConnectionDocument {
    /// Removes values that equal the defaults. Parameters keep their order, because requests use it.
    #[must_use]
    pub fn normalized(mut self) -> Self {
        self.state.take_if(|state| state.0 == ConnectionState::Authorized);
        if self.auth_parameters.is_nameless() {
            self.state = Some(EnumName(ConnectionState::Deauthorized));
        }
        if self.is_deauthorized() {
            *self.auth_parameters = AuthDocument::default();
        }
        let auth = &mut *self.auth_parameters;
        auth.aws.iter_mut().for_each(Aws::normalize);
        auth.tls.iter_mut().for_each(Tls::normalize);
        auth.tls.take_if(|tls| *tls == Tls::default());
        self
    }

    /// Whether it claims this ARN in AWS.
    pub fn reaches(&self, arn: &str) -> bool {
        self.auth_parameters.aws.as_ref().is_some_and(|aws| aws.reaches(arn))
    }

    /// Whether the connection's secrets were destroyed.
    pub fn is_deauthorized(&self) -> bool {
        self.state.is_some_and(|state| state.0 == ConnectionState::Deauthorized)
    }

    /// Checks the constraints that deserialization cannot enforce.
    ///
    /// # Errors
    /// Fails with a message that describes the violation.
    pub fn check(&self) -> Result<(), String> {
        match self.state {
            Some(EnumName(ConnectionState::Deauthorized)) => return Ok(()),
            Some(_) => return Err(format!("connection `{}`: `State` must be AUTHORIZED or DEAUTHORIZED", self.name)),
            None => {}
        }
        let auth = &self.auth_parameters;
        let ways = [
            auth.api_key_auth_parameters.is_some(),
            auth.basic_auth_parameters.is_some(),
            auth.oauth_parameters.is_some(),
            !auth.signing_secrets.is_empty(),
            auth.aws.is_some(),
            auth.role_token.is_some(),
            auth.token.is_some(),
            auth.nkey.is_some(),
            auth.no_login,
        ];
        if ways.iter().filter(|is_there| **is_there).count() != 1 {
            let ways = "`ApiKeyAuthParameters`, `BasicAuthParameters`, `OAuthParameters`, `SigningSecrets`, `Aws`, \
                        `RoleToken`, `Token`, `Nkey` and `NoLogin`";
            return Err(format!(
                "connection `{}`: specify exactly one of {ways}, or set `State: DEAUTHORIZED`",
                self.name
            ));
        }
        if auth.aws.as_ref().is_some_and(|aws| !aws.has_one_source()) {
            let sources = "`AccessKey`, `WebIdentity` and `NodeCredentials`";
            return Err(format!("connection `{}`: in `Aws`, specify exactly one of {sources}", self.name));
        }
        let token = auth.oauth_parameters.iter().flat_map(|it| &it.oauth_http_parameters);
        match token.chain(&auth.invocation_http_parameters).find(|it| it.value.is_some() == it.secret.is_some()) {
            None => Ok(()),
            Some(it) => {
                let wrong =
                    if it.value.is_some() { "both `Value` and `Secret`" } else { "neither `Value` nor `Secret`" };
                Err(format!("connection `{}`: the parameter `{}` has {wrong}", self.name, it.key))
            }
        }
    }

    /// Returns the connection's secret references, each with a label such as `PASSWORD`.
    pub fn secrets_mut(&mut self) -> Vec<(String, &mut SecretReference)> {
        let mut all: Vec<(String, &mut SecretReference)> = Vec::new();
        let AuthDocument {
            api_key_auth_parameters,
            basic_auth_parameters,
            oauth_parameters,
            signing_secrets,
            aws,
            role_token: _,
            token,
            nkey,
            no_login: _,
            tls,
            invocation_http_parameters,
        } = &mut *self.auth_parameters;
        if let Some(it) = aws.as_mut().and_then(|aws| aws.access_key.as_mut()) {
            all.push(("SECRET_ACCESS_KEY".to_owned(), &mut it.secret_access_key));
            all.extend(it.session_token.as_mut().map(|secret| ("SESSION_TOKEN".to_owned(), secret)));
        }
        if let Some(it) = nkey {
            all.push(("NKEY_SEED".to_owned(), &mut it.seed));
            all.extend(it.user_jwt.as_mut().map(|secret| ("USER_JWT".to_owned(), secret)));
        }
        all.extend(token.as_mut().map(|secret| ("TOKEN".to_owned(), secret)));
        all.extend(tls.as_mut().and_then(|tls| tls.client_key.as_mut()).map(|secret| ("TLS_KEY".to_owned(), secret)));
        if let Some(it) = api_key_auth_parameters {
            all.push(("API_KEY".to_owned(), &mut it.api_key_value));
        }
        if let Some(it) = basic_auth_parameters {
            all.push(("PASSWORD".to_owned(), &mut it.password));
        }
        if let Some(it) = oauth_parameters {
            all.push(("CLIENT_SECRET".to_owned(), &mut it.client_parameters.client_secret));
            for parameter in &mut it.oauth_http_parameters {
                all.extend(parameter.secret.as_mut().map(|secret| (format!("OAUTH_{}", parameter.key), secret)));
            }
        }
        for (at, secret) in signing_secrets.iter_mut().enumerate() {
            all.push((format!("SIGNING_{}", at + 1), secret));
        }
        for parameter in invocation_http_parameters {
            all.extend(parameter.secret.as_mut().map(|secret| (format!("PARAMETER_{}", parameter.key), secret)));
        }
        all
    }

    /// Returns a copy with blank secret references, for comparison.
    #[must_use]
    pub fn without_secrets(&self) -> Self {
        let mut bare = self.clone();
        for (_, secret) in bare.secrets_mut() {
            *secret = SecretReference::blank();
        }
        bare
    }
}
