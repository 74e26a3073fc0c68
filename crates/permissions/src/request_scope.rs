//! Resolves the resource names and ARNs in requests to the canonical ARNs used for authorization.

use bascule_authz::ResourceRef;
use bascule_model::arn::{Arn, Scope};
use bascule_model::delivery_log::check_group_name;
use bascule_model::id::ClusterId;
use bascule_model::limits::{NAME_LIMIT_CHARS, SCHEMA_NAME_LIMIT_CHARS};
use bascule_model::name::{AccountId, BusName};
use bascule_model::organization::OrganizationNode;
use bascule_model::policy::{PolicyArn, PolicyOwner};
use bascule_model::principal::{NO_PATH, check_path};
use bascule_statemachine::level::resources::{DISCOVERER, NameForm, ResourceLevels};

use crate::key_aliases;
use crate::limits::NAME_TEXT_LIMIT_CHARS;

// A schema's name, with its registry's, must never be cut or replaced.
const _: () = assert!(NAME_LIMIT_CHARS + 1 + SCHEMA_NAME_LIMIT_CHARS <= 2 * NAME_TEXT_LIMIT_CHARS);

/// The resource used when an action has no specific resource or the name is malformed.
const EVERYTHING: &str = "*";

/// The caller's context, which supplies the partition, region and account for unqualified names.
#[derive(Debug, Clone)]
pub struct RequestScope {
    scope: Scope,
    /// The account to which the cluster belongs.
    management: AccountId,
    /// The cluster id, once the cluster is initialized.
    cluster: Option<ClusterId>,
    /// The session's source identity, if any. Chained sessions inherit it.
    source_identity: String,
    /// The calling user's name; empty if the caller is not a user.
    user: String,
    is_emulator: bool,
}

/// A resource named in a request. It may not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedResource {
    /// The canonical ARN, or `*` if there is no specific resource.
    pub arn: String,
    /// The owning account.
    pub owner: AccountId,
    /// How to find its tags and its policy.
    pub lookup: ResourceLookup,
}

/// How to find a resource in the view, to read its tags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResourceLookup {
    /// The resource is not in this cluster or has no tags.
    Elsewhere,
    /// A bus of the owner.
    Bus(String),
    /// A rule on a bus of the owner.
    Rule {
        /// The bus.
        bus: String,
        /// The rule's name.
        rule: String,
    },
    /// A queue of the owner.
    Queue(String),
    /// A connection of the owner.
    Connection(String),
    /// A generic resource, such as an API destination.
    Resource {
        /// Its kind, as in its ARN.
        kind: String,
        /// Its name.
        name: String,
    },
    /// A role, by name. Requests do not include its path.
    Role {
        /// The name.
        name: String,
    },
    /// A user of the owner, by name.
    User {
        /// The name.
        name: String,
    },
    /// A managed policy, by ARN.
    Policy(String),
}

/// The prefix of partner buses, the only bus names that may contain `/`. This keeps `rule/BUS/*` from matching another
/// bus's rules.
const PARTNER: &str = "aws.partner/";

/// Whether a name may have a `/`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Slashes {
    OfPartners,
    None,
}

impl RequestScope {
    /// Creates the context for a caller in the scope's account. `management` is the account that owns the cluster.
    pub fn new(scope: Scope, management: AccountId) -> Self {
        Self {
            scope,
            management,
            cluster: None,
            source_identity: String::new(),
            user: String::new(),
            is_emulator: false,
        }
    }

    /// Sets the cluster id.
    pub const fn of_cluster(mut self, cluster: Option<ClusterId>) -> Self {
        self.cluster = cluster;
        self
    }

    /// Says whether the node is the emulator.
    pub const fn of_emulator(mut self, is_emulator: bool) -> Self {
        self.is_emulator = is_emulator;
        self
    }

    /// Sets the session's source identity.
    pub fn of_source(mut self, source_identity: &str) -> Self {
        source_identity.clone_into(&mut self.source_identity);
        self
    }

    /// Sets the calling user's name.
    pub fn of_user(mut self, name: &str) -> Self {
        name.clone_into(&mut self.user);
        self
    }

    /// Returns a new session's source identity: the inherited one if set, otherwise the requested one.
    pub fn source_identity<'a>(&'a self, asked: &'a str) -> &'a str {
        if self.source_identity.is_empty() { asked } else { &self.source_identity }
    }

    /// The resource `*`, owned by the management account so that other accounts cannot access it.
    pub fn cluster(&self) -> NamedResource {
        NamedResource { arn: EVERYTHING.to_owned(), owner: self.management, lookup: ResourceLookup::Elsewhere }
    }

    /// The cluster's ARN, also used for cluster resources without their own ARN. The management account owns it.
    pub fn whole_cluster(&self) -> NamedResource {
        self.cluster.map_or_else(|| self.cluster(), |id| self.bascule("cluster", &id.to_string()))
    }

    /// A node of the cluster.
    pub fn cluster_node(&self, id: u64) -> NamedResource {
        self.bascule("node", &id.to_string())
    }

    fn bascule(&self, kind: &str, id: &str) -> NamedResource {
        let (partition, region) = (self.scope.partition(), self.scope.region());
        let arn = format!("arn:{partition}:bascule:{region}:{}:{kind}/{id}", self.management);
        NamedResource { arn, owner: self.management, lookup: ResourceLookup::Elsewhere }
    }

    /// Whether this is a specific resource in the caller's account.
    pub fn is_own(&self, named: &NamedResource) -> bool {
        named.arn != EVERYTHING && named.owner == self.scope.account()
    }

    /// Treats a resource as owned by the caller's account, so that only that account's policies apply.
    pub fn as_own(&self, named: NamedResource) -> NamedResource {
        NamedResource { owner: self.scope.account(), ..named }
    }

    /// The caller's account.
    pub const fn account(&self) -> AccountId {
        self.scope.account()
    }

    /// The resource `*`, for malformed names and for actions without a specific resource.
    pub fn everything(&self) -> NamedResource {
        NamedResource { arn: EVERYTHING.to_owned(), owner: self.scope.account(), lookup: ResourceLookup::Elsewhere }
    }

    /// Parses a bus name or ARN. Empty means the default bus.
    pub fn bus(&self, text: &str) -> NamedResource {
        match self.bus_of(text) {
            Some((scope, bus)) => self.bus_at(&scope, bus),
            None => self.everything(),
        }
    }

    /// A bus by name. ARNs are not accepted.
    pub fn bus_named(&self, text: &str) -> NamedResource {
        arn_safe_name(text, Slashes::OfPartners).map_or_else(|| self.everything(), |bus| self.bus_at(&self.scope, bus))
    }

    /// A partner event source. Its ARN has no account, and each side's own policies decide.
    pub fn event_source(&self, text: &str) -> NamedResource {
        let Some(name) = arn_safe_name(text, Slashes::OfPartners) else { return self.everything() };
        let arn = format!("arn:{}:events:{}::event-source/{name}", self.scope.partition(), self.scope.region());
        NamedResource { arn, ..self.everything() }
    }

    /// A rule by name, on a bus by name or ARN.
    pub fn rule(&self, bus: &str, rule: &str) -> NamedResource {
        match (self.bus_of(bus), arn_safe_name(rule, Slashes::None)) {
            (Some((scope, bus)), Some(rule)) => self.rule_at(&scope, bus, rule),
            _ => self.everything(),
        }
    }

    /// All rules of a bus, `rule/BUS/*`. The `*` is literal, so only a wildcard in a policy matches it.
    pub fn rules(&self, bus: &str) -> NamedResource {
        let Some((scope, bus)) = self.bus_of(bus) else { return self.everything() };
        let arn = arn(&scope, "events", &rule_resource(&bus, EVERYTHING));
        NamedResource { arn, owner: scope.account(), lookup: ResourceLookup::Elsewhere }
    }

    /// A queue by name or ARN.
    pub fn queue(&self, text: &str) -> NamedResource {
        if !text.starts_with("arn:") {
            return self.queue_named(text);
        }
        self.by_arn_of_kind(text, |arn| matches!(arn.queue_name(), Ok(Some(_))))
    }

    /// A queue by name. ARNs are not accepted.
    pub fn queue_named(&self, text: &str) -> NamedResource {
        let queue = self.plain("sqs", "", text);
        if queue.arn == EVERYTHING {
            queue
        } else {
            NamedResource { lookup: ResourceLookup::Queue(text.to_owned()), ..queue }
        }
    }

    /// A user by its name.
    pub fn user(&self, text: &str) -> NamedResource {
        self.principal("user", text, |name| ResourceLookup::User { name })
    }

    /// A user by name. Empty means the calling user, or `*` if the caller is not a user.
    pub fn user_or_caller(&self, text: &str) -> NamedResource {
        self.user(if text.is_empty() { &self.user } else { text })
    }

    /// A role by its name.
    pub fn role(&self, text: &str) -> NamedResource {
        self.principal("role", text, |name| ResourceLookup::Role { name })
    }

    /// A user, role or policy that is about to be created, including its path.
    pub fn new_principal(&self, kind: &str, path: &str, text: &str) -> NamedResource {
        let path = if path.is_empty() { NO_PATH } else { path };
        let name = arn_safe_name(text, Slashes::None).filter(|_| check_path(path).is_ok());
        name.map_or_else(|| self.everything(), |name| self.iam(kind, path, &name, ResourceLookup::Elsewhere))
    }

    /// A managed or control policy by ARN. Built-in policies count as owned by the caller's account.
    pub fn policy(&self, text: &str) -> NamedResource {
        let Ok(policy) = PolicyArn::parse("PolicyArn", text) else { return self.everything() };
        let owner = match policy.owner() {
            PolicyOwner::BuiltIn => self.scope.account(),
            PolicyOwner::Account(account) | PolicyOwner::Organization(account, _) => *account,
        };
        let arn = policy.to_string();
        NamedResource { lookup: ResourceLookup::Policy(arn.clone()), arn, owner }
    }

    /// The root, a unit or an account by id. These always belong to the management account.
    pub fn node(&self, text: &str) -> NamedResource {
        let kind = match OrganizationNode::parse("TargetId", text) {
            Ok(OrganizationNode::Root(_)) => "root",
            Ok(OrganizationNode::Unit(_)) => "ou",
            Ok(OrganizationNode::Account(_)) => "account",
            Err(_) => return self.cluster(),
        };
        let arn = format!("arn:{}:organizations::{}:{kind}/{text}", self.scope.partition(), self.management);
        NamedResource { arn, owner: self.management, lookup: ResourceLookup::Elsewhere }
    }

    /// A generic resource by kind and name.
    pub fn resource(&self, kind: &str, text: &str) -> NamedResource {
        let named = self.plain("events", &format!("{kind}/"), text);
        if named.arn == EVERYTHING {
            return named;
        }
        NamedResource { lookup: ResourceLookup::Resource { kind: kind.to_owned(), name: text.to_owned() }, ..named }
    }

    /// A generic resource of the caller's account by its stored name, or of the management account if its kind is
    /// cluster-wide. Without a valid name, it is that account's `*`.
    pub fn generic(&self, kind: &ResourceLevels, name: &str) -> NamedResource {
        let all = if kind.arn.is_cluster_wide { self.cluster() } else { self.everything() };
        let is_plain = |part| arn_safe_name(part, Slashes::None).is_some();
        let name = match kind.arn.names {
            // A valid name must not be cut, or its resource's tags and settings would not be found.
            NameForm::Plain if kind.kind == DISCOVERER.kind && name.len() <= SCHEMA_NAME_LIMIT_CHARS => {
                is_plain(name).then(|| name.to_owned())
            }
            NameForm::Plain => arn_safe_name(name, Slashes::None),
            NameForm::Pair => {
                let is_pair = name.split_once('/').is_some_and(|(first, second)| is_plain(first) && is_plain(second));
                (is_pair && name.len() <= 2 * NAME_TEXT_LIMIT_CHARS).then(|| name.to_owned())
            }
            NameForm::LogGroup => return self.log_group(name),
            NameForm::Path => {
                let is_graphic = name.bytes().all(|byte| byte.is_ascii_graphic());
                (is_graphic && (1..=NAME_TEXT_LIMIT_CHARS).contains(&name.len())).then(|| name.to_owned())
            }
        };
        let Some(name) = name else { return all };
        let arn = kind.arn_of(&self.scope.of_account(all.owner), &name);
        NamedResource { arn, owner: all.owner, lookup: ResourceLookup::Resource { kind: kind.kind.to_owned(), name } }
    }

    /// A generic resource by its name, within a parent by name or ARN.
    pub(super) fn child(&self, kind: &ResourceLevels, parent: &str, name: &str) -> NamedResource {
        if !parent.starts_with("arn:") {
            return self.generic(kind, &format!("{parent}/{name}"));
        }
        let by_arn = || {
            let given = Arn::parse("Arn", parent).ok()?;
            let (_, parent) = ResourceLevels::of_arn(&given).filter(|(of, _)| Some(of.kind) == kind.arn.parent)?;
            let there = Self { scope: given.scope()?, ..self.clone() };
            let NamedResource { arn, owner, lookup } = there.generic(kind, &format!("{parent}/{name}"));
            (arn != EVERYTHING).then(|| NamedResource { arn, owner, lookup: self.here(&there.scope, lookup) })
        };
        by_arn().unwrap_or_else(|| self.everything())
    }

    /// An encryption key by ARN, or by its name in `account`.
    pub fn encryption_key(&self, account: AccountId, text: &str) -> NamedResource {
        let named = |name| arn(&self.scope.of_account(account), "kms", &format!("key/{name}"));
        let text = arn_safe_name(text, Slashes::None).map_or_else(|| text.to_owned(), named);
        self.by_arn_of_kind(&text, |arn| arn.service() == "kms" && arn.resource().starts_with("key/"))
    }

    /// Like [`RequestScope::encryption_key`], or an alias, which authorization replaces with its key.
    pub fn key_or_alias(&self, account: AccountId, text: &str) -> NamedResource {
        if key_aliases::name_in(text).is_none() {
            return self.encryption_key(account, text);
        }
        let text =
            if text.starts_with("arn:") { text.to_owned() } else { arn(&self.scope.of_account(account), "kms", text) };
        self.by_arn_of_kind(&text, |arn| arn.service() == "kms")
    }

    /// A log group of the caller's account by its name.
    pub fn log_group(&self, name: &str) -> NamedResource {
        let group = check_group_name(name).and_then(|()| Arn::log_group(&self.scope, name));
        group.map_or_else(|_| self.everything(), |group| self.by_arn(&group.to_string()))
    }

    /// What a listing of log groups is authorized on. As in AWS, it is a stream without a name in a group without a name.
    pub fn log_groups(&self) -> NamedResource {
        NamedResource { arn: arn(&self.scope, "logs", "log-group::log-stream:"), ..self.everything() }
    }

    /// A connection by its name.
    pub fn connection(&self, text: &str) -> NamedResource {
        let named = self.plain("events", "connection/", text);
        if named.arn == EVERYTHING {
            named
        } else {
            NamedResource { lookup: ResourceLookup::Connection(text.to_owned()), ..named }
        }
    }

    /// A resource of this kind by ARN.
    pub fn resource_by_arn(&self, kind: &str, text: &str) -> NamedResource {
        self.by_arn_of_kind(text, |arn| {
            let of_events =
                || arn.service() == "events" && arn.resource().split_once('/').is_some_and(|(of, _)| of == kind);
            ResourceLevels::of_arn(arn).map_or_else(of_events, |(of, _)| of.kind == kind)
        })
    }

    /// Any resource by ARN, in canonical form.
    pub fn by_arn(&self, text: &str) -> NamedResource {
        self.by_arn_of_kind(text, |_| true)
    }

    /// A role by its whole ARN.
    pub fn role_by_arn(&self, text: &str) -> NamedResource {
        Self::with_principal_lookup(
            self.by_arn_of_kind(text, |arn| arn.service() == "iam" && arn.resource().starts_with("role/")),
        )
    }

    /// The role of a target. The emulator lets tests name one in a made-up account; no target can use a real role of
    /// another account.
    pub fn passed_role(&self, text: &str) -> NamedResource {
        let role = self.role_by_arn(text);
        if self.is_emulator { NamedResource { owner: self.scope.account(), ..role } } else { role }
    }

    /// The resource of a simulated request: any ARN, or `*`.
    pub fn simulated(&self, text: &str) -> NamedResource {
        Self::with_principal_lookup(self.by_arn(text))
    }

    /// Adds the view lookup if the ARN names a role or user.
    fn with_principal_lookup(named: NamedResource) -> NamedResource {
        let mut parts = named.arn.splitn(6, ':');
        let (service, resource) = (parts.nth(2).unwrap_or_default(), parts.nth(2).unwrap_or_default());
        let name = resource.rsplit_once('/').map_or("", |(_, name)| name).to_owned();
        let lookup = match resource.split_once('/').filter(|_| service == "iam") {
            Some(("role", _)) => ResourceLookup::Role { name },
            Some(("user", _)) => ResourceLookup::User { name },
            _ => return named,
        };
        NamedResource { lookup, ..named }
    }

    /// A resource by ARN, or `*` if the ARN is not of the expected kind.
    fn by_arn_of_kind(&self, text: &str, is_one: impl FnOnce(&Arn) -> bool) -> NamedResource {
        let Some(given) = Arn::parse("Arn", text).ok().filter(|given| is_one(given)) else { return self.everything() };
        let owner = given.account().unwrap_or(self.scope.account());
        let canonical = given.canonical();
        NamedResource { arn: canonical.to_string(), owner, lookup: self.lookup_for(&canonical) }
    }

    /// Returns the canonical form of a target's ARN.
    pub fn target(text: &str) -> String {
        let Ok(given) = Arn::parse("Arn", text) else { return text.chars().take(NAME_TEXT_LIMIT_CHARS).collect() };
        given.canonical().to_string()
    }

    fn lookup_for(&self, arn: &Arn) -> ResourceLookup {
        let here = arn.partition() == self.scope.partition() && arn.region() == self.scope.region();
        if here && arn.service() == "sqs" {
            return ResourceLookup::Queue(arn.resource().to_owned());
        }
        if let Some(name) = arn.resource().strip_prefix("key/").filter(|_| here && arn.service() == "kms") {
            return ResourceLookup::Resource { kind: "key".to_owned(), name: name.to_owned() };
        }
        let is_global = arn.partition() == self.scope.partition() && arn.region().is_empty();
        let is_here = |kind: &ResourceLevels| if kind.arn.is_regional { here } else { is_global };
        if let Some((kind, name)) = ResourceLevels::of_arn(arn).filter(|(kind, _)| is_here(kind)) {
            return ResourceLookup::Resource { kind: kind.kind.to_owned(), name: name.to_owned() };
        }
        match arn.resource().split_once('/').filter(|_| here && arn.service() == "events") {
            Some(("event-bus", bus)) => ResourceLookup::Bus(bus.to_owned()),
            Some(("connection", name)) => ResourceLookup::Connection(name.to_owned()),
            Some(("rule", rest)) => {
                let (bus, rule) = rest.rsplit_once('/').unwrap_or((BusName::DEFAULT, rest));
                ResourceLookup::Rule { bus: bus.to_owned(), rule: rule.to_owned() }
            }
            // Unknown kinds are simply not found in the view.
            Some((kind, rest)) => {
                let name = rest.split_once('/').map_or(rest, |(name, _)| name).to_owned();
                ResourceLookup::Resource { kind: kind.to_owned(), name }
            }
            None => ResourceLookup::Elsewhere,
        }
    }

    /// Returns a bus's scope and name, or `None` if `text` is malformed.
    fn bus_of(&self, text: &str) -> Option<(Scope, String)> {
        if text.is_empty() {
            return Some((self.scope.clone(), BusName::DEFAULT.to_owned()));
        }
        if !text.starts_with("arn:") {
            return Some((self.scope.clone(), arn_safe_name(text, Slashes::OfPartners)?));
        }
        let given = Arn::parse("EventBusName", text).ok()?;
        match given.bus_name() {
            Ok(Some(name)) => Some((given.scope()?, arn_safe_name(name.as_str(), Slashes::OfPartners)?)),
            _ => None,
        }
    }

    fn bus_at(&self, scope: &Scope, bus: String) -> NamedResource {
        let arn = arn(scope, "events", &format!("event-bus/{bus}"));
        NamedResource { arn, owner: scope.account(), lookup: self.here(scope, ResourceLookup::Bus(bus)) }
    }

    fn rule_at(&self, scope: &Scope, bus: String, rule: String) -> NamedResource {
        let arn = arn(scope, "events", &rule_resource(&bus, &rule));
        NamedResource { arn, owner: scope.account(), lookup: self.here(scope, ResourceLookup::Rule { bus, rule }) }
    }

    fn here(&self, scope: &Scope, lookup: ResourceLookup) -> ResourceLookup {
        let here = scope.partition() == self.scope.partition() && scope.region() == self.scope.region();
        if here { lookup } else { ResourceLookup::Elsewhere }
    }

    fn principal(&self, kind: &str, text: &str, lookup: impl FnOnce(String) -> ResourceLookup) -> NamedResource {
        let name = arn_safe_name(text, Slashes::None);
        name.map_or_else(|| self.everything(), |name| self.iam(kind, NO_PATH, &name, lookup(name.clone())))
    }

    fn iam(&self, kind: &str, path: &str, name: &str, lookup: ResourceLookup) -> NamedResource {
        let (partition, owner) = (self.scope.partition(), self.scope.account());
        NamedResource { arn: format!("arn:{partition}:iam::{owner}:{kind}{path}{name}"), owner, lookup }
    }

    fn plain(&self, service: &str, kind: &str, text: &str) -> NamedResource {
        let Some(name) = arn_safe_name(text, Slashes::None) else { return self.everything() };
        let arn = arn(&self.scope, service, &format!("{kind}{name}"));
        NamedResource { arn, owner: self.scope.account(), lookup: ResourceLookup::Elsewhere }
    }
}

fn arn(scope: &Scope, service: &str, resource: &str) -> String {
    format!("arn:{}:{service}:{}:{}:{resource}", scope.partition(), scope.region(), scope.account())
}

fn rule_resource(bus: &str, rule: &str) -> String {
    if bus == BusName::DEFAULT { format!("rule/{rule}") } else { format!("rule/{bus}/{rule}") }
}

/// Returns `text` if it is safe to embed in an ARN, with no separators or invisible characters. It need not be a valid
/// name. Overlong text is truncated and ends in `…`, so that it cannot equal a real name.
fn arn_safe_name(text: &str, slashes: Slashes) -> Option<String> {
    let divided = slashes == Slashes::OfPartners && text.starts_with(PARTNER);
    let fine = |byte: u8| byte.is_ascii_graphic() && byte != b':' && (byte != b'/' || divided);
    if text.is_empty() || !text.bytes().all(fine) {
        return None;
    }
    Some(match text.get(..NAME_TEXT_LIMIT_CHARS) {
        Some(start) if start.len() < text.len() => format!("{start}…"),
        _ => text.to_owned(),
    })
}

impl ResourceLookup {
    /// The same, as the authorizer takes it.
    pub fn on(&self) -> ResourceRef<'_> {
        match self {
            Self::Elsewhere => ResourceRef::Nothing,
            Self::Bus(bus) => ResourceRef::Bus(bus),
            Self::Rule { bus, rule } => ResourceRef::Rule { bus, rule },
            Self::Queue(queue) => ResourceRef::Queue(queue),
            Self::Connection(name) => ResourceRef::Connection(name),
            Self::Resource { kind, name } => ResourceRef::Resource { kind, name },
            Self::Role { name } => ResourceRef::Role(name),
            Self::User { name } => ResourceRef::User(name),
            Self::Policy(arn) => ResourceRef::Policy(arn),
        }
    }
}
