//! Validates and updates the resource policies of buses and queues, including PutPermission's shorthand form.
//!
//! In: validated requests for the policy of one bus or queue.
//! Out: commands that set or delete the policy, and the resulting policy.
//! Never: losing a statement to a concurrent edit, or accepting a statement about another resource.

mod edits;

use serde_json::{Map, Value, json};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{
    DeleteQueuePolicyRequest, PermissionCondition, PutPermissionRequest, PutPermissionResponse, PutQueuePolicyRequest,
    RemovePermissionRequest, RemovePermissionResponse,
};
use bascule_ingress::errors;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_model::arn::{Arn, Scope, is_region};
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::id;
use bascule_model::name::{AccountId, BusName, QueueName};
use bascule_model::organization::OrganizationId;
use bascule_policy::analysis::USE_CONNECTION;
use bascule_policy::{DocumentKind as Document, Policy, regional};
use bascule_statemachine::codec::control::{Kind, PutResourcePolicy, ResourceKind, ResourceName};

use crate::limits::STATEMENT_ID_LIMIT_CHARS;
use crate::{ApiService, request_fields};

/// The actions allowed in a bus policy. Other actions are governed only by the account's own policies
/// (`eb-use-resource-based`).
const BUS_ACTIONS: [&str; 15] = [
    "PutEvents",
    "DescribeEventBus",
    "PutRule",
    "DescribeRule",
    "ListRules",
    "EnableRule",
    "DisableRule",
    "DeleteRule",
    "PutTargets",
    "RemoveTargets",
    "ListTargetsByRule",
    "ListRuleNamesByTarget",
    "TagResource",
    "UntagResource",
    "ListTagsForResource",
];

/// The actions allowed in an archive policy. Updates are not among them, so a policy cannot lock out the owner.
const ARCHIVE_ACTIONS: [&str; 3] = ["bascule:ReadArchive", "events:DescribeArchive", "events:StartReplay"];

/// The only action that the shorthand form supports.
const PUT_EVENTS: &str = "events:PutEvents";

/// The only condition operator and key that the shorthand form supports.
const ORGANIZATION: (&str, &str) = ("StringEquals", "aws:PrincipalOrgID");

/// A validated PutPermission request.
pub struct PutPermissionInput {
    bus: request_fields::NameOrArn,
    what: PolicyInput,
    /// Hash of the request, used to recognize retries. The command cannot be used for that, because it depends on the
    /// current policy.
    content: [u8; 16],
    write_options: WriteOptions,
}

enum PolicyInput {
    Whole(String),
    Statement(Shorthand),
}

/// A statement in PutPermission's shorthand form.
struct Shorthand {
    sid: String,
    /// `None` means any principal. The region is empty for an account of this one.
    account: Option<(String, AccountId)>,
    organization: Option<String>,
}

/// A validated RemovePermission request.
pub struct RemovePermissionInput {
    bus: request_fields::NameOrArn,
    /// `None` removes all statements.
    sid: Option<String>,
    content: [u8; 16],
    write_options: WriteOptions,
}

/// A validated request that sets or removes the policy of a queue.
pub struct QueuePolicyInput {
    /// The queue.
    pub queue: request_fields::NameOrArn,
    /// Empty deletes the policy.
    pub document: String,
    /// The request id, and whether this is a dry run.
    pub write_options: WriteOptions,
}

/// The resource that a policy is attached to, which determines the actions and resources that it may name.
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum PolicyResource {
    Bus { arn: String, rules: String },
    Queue { arn: String },
    Archive { arn: String },
    Connection { arn: String },
    Registry { arn: String },
}

impl PolicyResource {
    fn bus(scope: &Scope, name: &str) -> Result<Self, Refusal> {
        let name = BusName::parse(name).map_err(errors::fault)?;
        let on = if name.is_default() { String::new() } else { format!("{name}/") };
        let rules = format!("arn:{}:events:{}:{}:rule/{on}", scope.partition(), scope.region(), scope.account());
        Ok(Self::Bus { arn: Arn::bus(scope, &name).to_string(), rules })
    }

    /// The queue with this name.
    pub fn queue(scope: &Scope, name: &str) -> Result<Self, Refusal> {
        let name = QueueName::parse(name).map_err(errors::fault)?;
        Ok(Self::Queue { arn: Arn::queue(scope, &name).to_string() })
    }

    fn check_action(&self, action: &str) -> Result<(), &'static str> {
        let (service, name) = action.split_once(':').unwrap_or_default();
        match self {
            Self::Bus { .. } => {
                let known = BUS_ACTIONS.iter().any(|known| known.eq_ignore_ascii_case(name));
                let refused =
                    "it must be an action that bus policies support, without wildcards, such as `events:PutEvents`";
                if known && service.eq_ignore_ascii_case("events") { Ok(()) } else { Err(refused) }
            }
            Self::Archive { .. } if ARCHIVE_ACTIONS.iter().any(|known| known.eq_ignore_ascii_case(action)) => Ok(()),
            Self::Archive { .. } => {
                Err("it must be `bascule:ReadArchive`, `events:DescribeArchive` or `events:StartReplay`")
            }
            Self::Connection { .. } if USE_CONNECTION.eq_ignore_ascii_case(action) => Ok(()),
            Self::Connection { .. } => Err("it must be `bascule:UseConnection`"),
            Self::Registry { .. } if service.eq_ignore_ascii_case("schemas") && !name.is_empty() => Ok(()),
            Self::Registry { .. } => Err("it must be a `schemas:` action"),
            Self::Queue { .. } => {
                if service.eq_ignore_ascii_case("sqs") && !name.is_empty() {
                    Ok(())
                } else {
                    Err("it must be an `sqs:` action")
                }
            }
        }
    }

    fn check_resource(&self, resource: &str) -> Result<(), &'static str> {
        match self {
            Self::Bus { arn, .. } if covers(resource, arn) => Ok(()),
            Self::Bus { rules, .. } => match resource.strip_prefix(rules.as_str()) {
                // A further `/` would mean that the rule belongs to another bus.
                Some(rule) if !rule.is_empty() && !rule.contains('/') => Ok(()),
                _ => Err("it must be `*`, or the ARN of this bus or one of its rules"),
            },
            Self::Archive { arn } if covers(resource, arn) => Ok(()),
            Self::Archive { .. } => Err("it must be the ARN of this archive"),
            Self::Connection { arn } if covers(resource, arn) => Ok(()),
            Self::Connection { .. } => Err("it must be the ARN of this connection"),
            Self::Registry { arn } => {
                let schemas = format!("{}/", arn.replace(":registry/", ":schema/"));
                let is_own = covers(resource, arn) || covers(resource, &schemas) || resource.starts_with(&schemas);
                if is_own { Ok(()) } else { Err("it must be the ARN of this registry or of schemas in it") }
            }
            Self::Queue { arn } if covers(resource, arn) => Ok(()),
            Self::Queue { .. } => Err("it must be the ARN of this queue"),
        }
    }

    /// Checks that a syntactically valid policy names only actions and ARNs that fit this resource.
    pub fn check(&self, text: &str) -> Result<(), Refusal> {
        let statements = statements(&parsed(text)?);
        // CloudFormation and Terraform give several queues the same policy. One that names only others is a mistake.
        let mut resources = statements.iter().flat_map(|(path, statement)| texts(path, "Resource", statement));
        let is_shared = matches!(self, Self::Queue { .. }) && resources.any(|(_, it)| self.check_resource(&it).is_ok());
        let is_queue = |text: &str| Arn::parse("Resource", text).is_ok_and(|arn| arn.service() == "sqs");
        for (path, statement) in statements {
            for (element, instead) in [("NotAction", "Action"), ("NotResource", "Resource")] {
                if statement.get(element).is_some() {
                    let reason = format!("this element is not allowed in a resource policy; use `{instead}`");
                    return Err(errors::policy_value("Policy", &path, element, &reason));
                }
            }
            for (at, action) in texts(&path, "Action", &statement) {
                self.check_action(&action).map_err(|why| errors::policy_value("Policy", &at, &action, why))?;
            }
            let resources = texts(&path, "Resource", &statement);
            // A mistyped name must not turn a `Deny` off.
            let may_name_others = is_shared
                && (statement["Effect"] == "Allow" || resources.iter().any(|it| self.check_resource(&it.1).is_ok()));
            for (at, resource) in resources {
                if may_name_others && is_queue(&resource) {
                    continue;
                }
                self.check_resource(&resource).map_err(|why| errors::policy_value("Policy", &at, &resource, why))?;
            }
        }
        Ok(())
    }
}

fn parsed(text: &str) -> Result<Value, Refusal> {
    serde_json::from_str(text)
        .map_err(|error| errors::internal(&format!("a validated policy is not valid JSON: {error}")))
}

/// Returns the statements with their JSON paths, in the format of policy errors.
fn statements(document: &Value) -> Vec<(String, Value)> {
    match document.get("Statement") {
        Some(Value::Array(list)) => {
            list.iter().enumerate().map(|(at, one)| (format!("Statement[{at}]"), one.clone())).collect()
        }
        Some(one) => vec![("Statement".to_owned(), one.clone())],
        None => Vec::new(),
    }
}

/// Returns an element's string values with their JSON paths.
fn texts(path: &str, element: &str, statement: &Value) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    match statement.get(element) {
        Some(Value::Array(list)) => {
            list.iter().enumerate().map(|(at, one)| (format!("{path}.{element}[{at}]"), text(one))).collect()
        }
        Some(one) => vec![(format!("{path}.{element}"), text(one))],
        None => Vec::new(),
    }
}

/// A stored policy, parsed so that statements can be added and removed.
pub struct EditablePolicy {
    /// The document's top-level elements.
    document: Map<String, Value>,
    /// Its statements, in order.
    pub statements: Vec<Value>,
}

impl EditablePolicy {
    /// Parses a stored policy. An empty string means no policy.
    pub fn read(text: &str) -> Result<Self, Refusal> {
        let document = match text {
            "" => json!({"Version": "2012-10-17"}),
            _ => parsed(text)?,
        };
        let statements = statements(&document).into_iter().map(|(_, statement)| statement).collect();
        let Value::Object(document) = document else {
            return Err(errors::internal("a stored policy is not a JSON object"));
        };
        Ok(Self { document, statements })
    }

    /// Removes the statement with this id and returns whether it existed.
    pub fn remove(&mut self, sid: &str) -> bool {
        let count = self.statements.len();
        self.statements.retain(|one| one.get("Sid").and_then(Value::as_str) != Some(sid));
        self.statements.len() < count
    }

    /// Adds a statement, replacing any with the same id, and validates the resulting policy.
    fn put(&mut self, shorthand: &Shorthand, scope: &Scope, name: &BusName) -> Result<(), Refusal> {
        self.remove(&shorthand.sid);
        self.statements.push(shorthand.statement(scope, &Arn::bus(scope, name).to_string()));
        let policy = self.write();
        read(&policy)?;
        PolicyResource::bus(scope, name.as_str())?.check(&policy)
    }

    /// Serializes the policy. Returns an empty string if it has no statements.
    pub fn write(&self) -> String {
        if self.statements.is_empty() {
            return String::new();
        }
        let mut document = self.document.clone();
        document.insert("Statement".to_owned(), Value::Array(self.statements.clone()));
        Value::Object(document).to_string()
    }
}

impl Shorthand {
    fn check(request: &PutPermissionRequest) -> Result<Self, Refusal> {
        for (field, value) in
            [("Action", &request.action), ("Principal", &request.principal), ("StatementId", &request.statement_id)]
        {
            if value.is_empty() {
                return Err(errors::field(field, format!("Parameter(s) {field} must be specified."), ""));
            }
        }
        if request.action != PUT_EVENTS {
            let reason = "Provided value in parameter 'action' is not supported.";
            return Err(errors::field("Action", reason, &request.action));
        }
        let account = match request.principal.as_str() {
            "*" => None,
            text => {
                let found = regional::split_account(text).or_else(|| Some(("", AccountId::parse(text).ok()?)));
                let reason = "it must be twelve digits or `*`, or `REGION:ACCOUNT` for an account of another region";
                let (region, account) = found.ok_or_else(|| errors::field("Principal", reason, text))?;
                Some((region.to_owned(), account))
            }
        };
        let sid = &request.statement_id;
        let letter = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        if sid.len() > STATEMENT_ID_LIMIT_CHARS || !sid.bytes().all(letter) {
            let reason = format!("it must be 1 to {STATEMENT_ID_LIMIT_CHARS} characters from `A-Za-z0-9_-`");
            return Err(errors::field("StatementId", reason, sid));
        }
        let organization = request.condition.as_ref().map(organization).transpose()?;
        if organization.is_some() && account.is_some() {
            let reason = "Value of the parameter 'principal' must be '*' when the parameter 'condition' is set.";
            return Err(errors::field("Principal", reason, &request.principal));
        }
        Ok(Self { sid: sid.clone(), account, organization })
    }

    /// Builds the statement in the same form as EventBridge.
    fn statement(&self, scope: &Scope, bus: &str) -> Value {
        let partition = scope.partition();
        let principal = match &self.account {
            Some((region, account)) => json!({"AWS": format!("arn:{partition}:iam:{region}:{account}:root")}),
            None => json!("*"),
        };
        let mut statement = json!({
            "Sid": self.sid, "Effect": "Allow", "Principal": principal, "Action": PUT_EVENTS, "Resource": bus,
        });
        if let Some(organization) = &self.organization {
            let (operator, key) = ORGANIZATION;
            statement["Condition"] = json!({operator: {key: organization.as_str()}});
        }
        statement
    }
}

fn organization(condition: &PermissionCondition) -> Result<String, Refusal> {
    let (operator, key) = ORGANIZATION;
    if condition.r#type != operator {
        return Err(errors::field("Condition.Type", format!("it must be `{operator}`"), &condition.r#type));
    }
    if condition.key != key {
        return Err(errors::field("Condition.Key", format!("it must be `{key}`"), &condition.key));
    }
    let value = condition.value.as_str();
    let id = value.split_once(':').filter(|(region, _)| is_region(region)).map_or(value, |(_, id)| id);
    OrganizationId::parse(id)
        .map(|_| value.to_owned())
        .map_err(|_| errors::field("Condition.Value", "it must match `o-[a-z0-9]{10}`", &condition.value))
}

/// Fails unless the text is a valid resource policy.
pub fn read(text: &str) -> Result<(), Refusal> {
    Policy::parse(Document::Resource, "Policy", text).map(drop).map_err(|why| errors::policy("Policy", &why))
}

/// Validates the policy of the archive with this ARN.
pub fn check_archive_policy(arn: String, text: &str) -> Result<(), Refusal> {
    read(text)?;
    PolicyResource::Archive { arn }.check(text)
}

/// Validates the policy of the registry with this ARN.
pub fn check_registry_policy(permit: &Authorized, arn: String, text: &str) -> Result<(), Refusal> {
    let policy = Policy::parse(Document::Resource, "Policy", text).map_err(|why| errors::policy("Policy", &why))?;
    PolicyResource::Registry { arn }.check(text)?;
    if permit.would_allow("schemas:PutResourcePolicy", policy)? {
        return Ok(());
    }
    let reason = "with this policy you could never change it again; keep this action for yourself";
    Err(errors::policy_value("Policy", "Statement", "schemas:PutResourcePolicy", reason))
}

/// Validates the policy of the connection with this ARN.
pub fn check_connection_policy(arn: String, text: &str) -> Result<(), Refusal> {
    read(text)?;
    PolicyResource::Connection { arn }.check(text)
}

/// Validates PutPermission.
pub fn check_put(_: &Authorized, request: PutPermissionRequest) -> Result<PutPermissionInput, Refusal> {
    parse_put(request)
}

fn parse_put(request: PutPermissionRequest) -> Result<PutPermissionInput, Refusal> {
    let bus = request_fields::bus("EventBusName", &request.event_bus_name)?;
    let what = if request.policy.is_empty() {
        PolicyInput::Statement(Shorthand::check(&request)?)
    } else {
        let short = [&request.action, &request.principal, &request.statement_id];
        if request.condition.is_some() || short.iter().any(|text| !text.is_empty()) {
            let reason = "it cannot be combined with Action, Principal, StatementId or Condition";
            return Err(errors::field("Policy", reason, ""));
        }
        read(&request.policy)?;
        PolicyInput::Whole(request.policy.clone())
    };
    let condition = request.condition.as_ref().map_or("", |condition| condition.value.as_str());
    let parts = [&bus.name, &request.policy, &request.statement_id, &request.principal, condition];
    let content = id::hash("content", &parts.map(str::as_bytes));
    Ok(PutPermissionInput {
        bus,
        what,
        content,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

/// Validates RemovePermission.
pub fn check_remove(_: &Authorized, request: RemovePermissionRequest) -> Result<RemovePermissionInput, Refusal> {
    let bus = request_fields::bus("EventBusName", &request.event_bus_name)?;
    let sid = match (request.remove_all_permissions, request.statement_id.as_str()) {
        (true, "") => None,
        (true, sid) => {
            return Err(errors::field("StatementId", "it cannot be combined with RemoveAllPermissions", sid));
        }
        (false, "") => {
            return Err(errors::field("StatementId", "Parameter(s) StatementId must be specified.", ""));
        }
        (false, sid) => {
            Fault::check_max_chars("StatementId", sid, bascule_policy::limits::SID_LIMIT_CHARS)
                .map_err(errors::fault)?;
            Some(sid.to_owned())
        }
    };
    let content = id::hash("content", &[bus.name.as_bytes(), sid.as_deref().unwrap_or_default().as_bytes()]);
    Ok(RemovePermissionInput {
        bus,
        sid,
        content,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

/// Validates PutQueuePolicy.
pub fn check_put_queue(_: &Authorized, request: PutQueuePolicyRequest) -> Result<QueuePolicyInput, Refusal> {
    let queue = request_fields::queue("QueueName", &request.queue_name)?;
    if request.policy.is_empty() {
        return Err(errors::field("Policy", "a value is required", ""));
    }
    read(&request.policy)?;
    let write_options = request_fields::write_options(request.request_id, request.validate_only)?;
    Ok(QueuePolicyInput { queue, document: request.policy, write_options })
}

/// Validates DeleteQueuePolicy.
pub fn check_delete_queue(_: &Authorized, request: DeleteQueuePolicyRequest) -> Result<QueuePolicyInput, Refusal> {
    let queue = request_fields::queue("QueueName", &request.queue_name)?;
    let write_options = request_fields::write_options(request.request_id, request.validate_only)?;
    Ok(QueuePolicyInput { queue, document: String::new(), write_options })
}

fn no_statement(sid: &str) -> Refusal {
    let message = "Statement with the provided id does not exist.";
    Refusal::new(Reason::ResourceNotFound, message).with_metadata("name", sid).with_resource("statement", sid)
}

/// Builds the command that sets a resource's policy, or deletes it if `document` is empty.
pub fn change(kind: ResourceKind, name: &str, document: &str) -> Kind {
    let resource = ResourceName { kind: kind.into(), name: name.to_owned() };
    match document {
        "" => Kind::DeleteResourcePolicy(resource),
        _ => Kind::PutResourcePolicy(PutResourcePolicy { resource: Some(resource), document: document.to_owned() }),
    }
}

impl ApiService {
    /// Replaces the policy of a bus, or adds a statement to it.
    pub async fn handle_put_permission(
        &self,
        validated: Validated<PutPermissionInput>,
    ) -> Result<PutPermissionResponse, Refusal> {
        let (permit, PutPermissionInput { bus, what, content, write_options }) = validated.into_parts();
        let (policy, control_index, warnings) = match what {
            PolicyInput::Whole(policy) => {
                let view = self.services.view_store.current();
                let scope = Services::cluster(&view)?.scope.of_account(permit.account());
                let name = bus.local_name(&scope, permit.account(), Noun::Bus)?;
                PolicyResource::bus(&scope, name)?.check(&policy)?;
                let kind = change(ResourceKind::Bus, name, &policy);
                let changed = self.services.change(&permit, write_options, content, kind).await?;
                (policy, changed.index.0, changed.warnings)
            }
            PolicyInput::Statement(shorthand) => {
                let edit =
                    |stored: &mut EditablePolicy, scope: &Scope, name: &BusName| stored.put(&shorthand, scope, name);
                let (policy, index) = self.edit_policy(&permit, &bus, content, &write_options, edit).await?;
                let review = self.services.policy_review(&permit, self.services.view_store.current())?;
                let warnings = review.resource_warnings("event-bus", &bus.name, &policy).await;
                (policy, index, warnings)
            }
        };
        Ok(PutPermissionResponse { policy, control_index, warnings })
    }

    /// Removes the policy of a bus, or one of its statements.
    pub async fn handle_remove_permission(
        &self,
        validated: Validated<RemovePermissionInput>,
    ) -> Result<RemovePermissionResponse, Refusal> {
        let (permit, RemovePermissionInput { bus, sid, content, write_options }) = validated.into_parts();
        let Some(sid) = sid else {
            let view = self.services.view_store.current();
            let scope = Services::cluster(&view)?.scope.of_account(permit.account());
            let kind = change(ResourceKind::Bus, bus.local_name(&scope, permit.account(), Noun::Bus)?, "");
            let changed = self.services.change(&permit, write_options, content, kind).await?;
            return Ok(RemovePermissionResponse { policy: String::new(), control_index: changed.index.0 });
        };
        let take = |stored: &mut EditablePolicy, _: &Scope, _: &BusName| match stored.remove(&sid) {
            true => Ok(()),
            false => Err(no_statement(&sid)),
        };
        let edited = match self.edit_policy(&permit, &bus, content, &write_options, take).await {
            Err(refusal) if refusal == no_statement(&sid) => {
                let kind = change(ResourceKind::Bus, &bus.name, &self.stored_policy(&permit, &bus)?);
                if !self.was_applied(&permit, &write_options, kind).await {
                    return Err(refusal);
                }
                let leave = |_: &mut EditablePolicy, _: &Scope, _: &BusName| Ok(());
                self.edit_policy(&permit, &bus, content, &write_options, leave).await
            }
            edited => edited,
        };
        let (policy, control_index) = edited?;
        Ok(RemovePermissionResponse { policy, control_index })
    }

    /// Returns the bus's current policy.
    fn stored_policy(&self, permit: &Authorized, bus: &request_fields::NameOrArn) -> Result<String, Refusal> {
        let view = self.services.view_store.current();
        let found = view.bus(permit.account(), &bus.name);
        let found = found.ok_or_else(|| errors::fault(Fault::not_found(Noun::Bus, bus.name.as_str())))?;
        Ok(found.document.clone())
    }

    /// Whether an earlier attempt with this request id already removed the statement. To find out, this sends a dry run
    /// with a dummy content hash. The state machine rejects the dry run if it knows the request id.
    async fn was_applied(&self, permit: &Authorized, write_options: &WriteOptions, kind: Kind) -> bool {
        if write_options.request_id.is_empty() {
            return false;
        }
        let tried = WriteOptions { validate_only: true, ..write_options.clone() };
        let tried = self.services.change(permit, tried, [u8::MAX; 16], kind).await;
        tried.is_err_and(|refusal| refusal.reason == Reason::RequestIdReused)
    }
}

/// Whether `pattern` is `*`, or a complete ARN that matches `arn` with `*` as a wildcard within its fields.
fn covers(pattern: &str, arn: &str) -> bool {
    let matches = |(pattern, text): (&str, &str)| {
        let mut pieces = pattern.split('*');
        let rest = text.strip_prefix(pieces.next().unwrap_or_default());
        let Some(last) = pieces.next_back() else { return pattern == text };
        let rest = rest.and_then(|rest| rest.strip_suffix(last));
        rest.and_then(|rest| pieces.try_fold(rest, |rest, piece| Some(rest.split_once(piece)?.1))).is_some()
    };
    pattern == "*"
        || pattern.split(':').count() == arn.split(':').count() && pattern.split(':').zip(arn.split(':')).all(matches)
}

#[cfg(test)]
mod tests;
