//! Lists the resources, principals and managed policies of an account, and analyzes their documents.

use std::collections::BTreeSet;

use bascule_model::arn::Scope;
use bascule_model::name::BusName;
use bascule_model::policy::PolicyKind;
use bascule_policy::DocumentKind;
use bascule_policy::analysis::{self, Attachment, Budget, Code, Document, Finding, StoredNames};
use bascule_statemachine::codec::control::keys;
use bascule_statemachine::control::{destination, log_settings};
use bascule_statemachine::level::resources::{API_KINDS, LOG_POLICY, ResourceLevels};
use bascule_view::builtin_policies;
use bascule_view::iam_index::Grants;

use crate::ResourceRef;
use crate::analysis::{AccountAnalysis, resource_ref};
use crate::target_authz::acting_account;

/// Something that has or is a policy.
pub struct Subject<'a> {
    /// Its ARN.
    pub arn: String,
    /// The kind of `document`.
    pub kind: DocumentKind,
    /// Its resource policy, trust policy or default version; empty if it has none.
    pub document: &'a str,
    /// The policies of a user or role.
    pub grants: Option<&'a Grants>,
}

impl Subject<'_> {
    /// Returns the ARN if `document` is the policy of this resource.
    #[must_use]
    pub fn resource(&self) -> Option<&str> {
        let is_attached = matches!(self.kind, DocumentKind::Resource | DocumentKind::Trust) && !self.is_log_policy();
        is_attached.then_some(self.arn.as_str())
    }

    fn is_log_policy(&self) -> bool {
        matches!(resource_ref(&self.arn), ResourceRef::Resource { kind, .. } if kind == LOG_POLICY.kind)
    }
}

/// Returns the ARN of a `queue`, an `event-bus`, a `connection`, or a generic resource.
#[must_use]
pub fn resource_arn(scope: &Scope, kind: &str, name: &str) -> String {
    let (partition, region, account) = (scope.partition(), scope.region(), scope.account());
    if let Some(known) = ResourceLevels::of_kind(kind) {
        return known.arn_of(scope, name);
    }
    match kind {
        "queue" => format!("arn:{partition}:sqs:{region}:{account}:{name}"),
        keys::KIND => format!("arn:{partition}:kms:{region}:{account}:{kind}/{name}"),
        _ => format!("arn:{partition}:events:{region}:{account}:{kind}/{name}"),
    }
}

impl StoredNames for AccountAnalysis {
    fn principal_arn(&self, arn: &str) -> Option<&str> {
        let (iam, account) = (&self.view.iam, self.scope.account());
        match resource_ref(arn) {
            _ if !arn.contains(&format!(":iam::{account}:")) => None,
            ResourceRef::User(name) => Some(iam.user(account, name)?.arn.as_str()),
            ResourceRef::Role(name) => Some(iam.role(account, name)?.arn.as_str()),
            _ => None,
        }
    }

    fn lacks_key(&self, arn: &str) -> bool {
        let account = self.scope.account();
        let has = |field: usize, own: &str| arn.split(':').nth(field).is_some_and(|it| it == "*" || it == own);
        let name = arn.rsplit('/').next().unwrap_or_default();
        has(3, self.scope.region())
            && has(4, &account.to_string())
            && self.view.resource(keys::KIND, account, name).is_none()
    }

    fn has_destination_or_connection(&self, name: &str) -> bool {
        let account = self.scope.account();
        self.view.resource(destination::KIND, account, name).is_some() || self.view.connection(account, name).is_some()
    }
}

impl AccountAnalysis {
    /// Returns all subjects of the account, sorted by ARN.
    #[must_use]
    pub fn subjects<'a>(&'a self) -> Vec<Subject<'a>> {
        let (view, account) = (&*self.view, self.scope.account());
        let mut all = Vec::new();
        let mut add = |arn: String, kind: DocumentKind, document: &'a str, grants: Option<&'a Grants>| {
            all.push(Subject { arn, kind, document, grants })
        };
        for bus in view.buses(account) {
            add(resource_arn(&self.scope, "event-bus", bus.name.as_str()), DocumentKind::Resource, &bus.document, None);
        }
        for queue in view.queues(account) {
            add(
                resource_arn(&self.scope, "queue", queue.settings.name.as_str()),
                DocumentKind::Resource,
                &queue.document,
                None,
            );
        }
        for connection in view.connections(account).filter(|connection| connection.policy.is_some()) {
            let arn = resource_arn(&self.scope, "connection", connection.name.as_str());
            add(arn, DocumentKind::Resource, &connection.document, None);
        }
        let with_policy = API_KINDS.iter().filter(|kind| kind.has_setting("policy")).map(|kind| kind.kind);
        for kind in with_policy.chain([keys::KIND, destination::KIND]) {
            for resource in view.resources(kind, account) {
                add(resource_arn(&self.scope, kind, &resource.name), DocumentKind::Resource, &resource.document, None);
            }
        }
        for role in view.iam.roles(account) {
            add(role.arn.clone(), DocumentKind::Trust, &role.trust_document, Some(&role.grants));
        }
        for user in view.iam.users(account) {
            add(user.arn.clone(), DocumentKind::Identity, "", Some(&user.grants));
        }
        for kind in [PolicyKind::Identity, PolicyKind::ServiceControl, PolicyKind::ResourceControl] {
            for policy in view.iam.policies(account, kind) {
                add(policy.arn.to_string(), builtin_policies::kind(kind), policy.document(), None);
            }
        }
        all.sort_by(|one, other| one.arn.cmp(&other.arn));
        all
    }

    /// Returns the ARN and document of each log policy. They admit nobody, so [`Self::subjects`] leaves them out.
    #[must_use]
    pub fn log_policies(&self) -> Vec<(String, String)> {
        let all = self.view.resources(LOG_POLICY.kind, self.scope.account());
        all.map(|it| (LOG_POLICY.arn_of(&self.scope, &it.name), log_settings::policy_document(&it.spec))).collect()
    }

    /// Returns all subjects and these log policies, sorted by ARN.
    #[must_use]
    pub fn subjects_with<'a>(&'a self, log_policies: &'a [(String, String)]) -> Vec<Subject<'a>> {
        let mut all = self.subjects();
        for (arn, document) in log_policies {
            all.push(Subject { arn: arn.clone(), kind: DocumentKind::Resource, document, grants: None });
        }
        all.sort_by(|one, other| one.arn.cmp(&other.arn));
        all
    }

    /// Returns the widest group of outside callers that the subject's policy admits, and the senders in other regions.
    pub fn exposure(&self, subject: &Subject<'_>, budget: &mut Budget) -> Vec<Finding> {
        let Some(resource) = subject.resource() else { return Vec::new() };
        let Ok(document) = Document::parse(subject.kind, subject.document) else { return Vec::new() };
        let attachment = self.attachment(Some(resource));
        let widest = analysis::exposure(&document, &attachment, budget);
        widest.into_iter().chain(analysis::other_regions(&document, &attachment, budget)).collect()
    }

    /// Reports the other accounts that have targets on a bus whose policy does not name them. Their deliveries go on.
    #[must_use]
    pub fn remaining_subscribers(&self, subject: &Subject<'_>) -> Vec<Finding> {
        let ResourceRef::Bus(name) = resource_ref(&subject.arn) else { return Vec::new() };
        let rules = self.view.bus(self.scope.account(), name).into_iter().flat_map(|bus| bus.rules.values());
        let lanes = rules.flat_map(|rule| rule.targets.values());
        let accounts: BTreeSet<_> = lanes.map(|lane| acting_account(&self.view, lane)).collect();
        let unnamed = accounts
            .into_iter()
            .filter(|it| *it != self.scope.account() && !subject.document.contains(&it.to_string()));
        let message = |account| {
            format!(
                "account {account} has targets on this bus, which get events whatever its policy says; to end that, remove them"
            )
        };
        unnamed.map(|account| Finding::new(Code::OtherAccount, message(account), Vec::new())).collect()
    }

    /// Reports a custom bus without a policy. Nobody can put events on the audit bus or a partner's, so they need none.
    #[must_use]
    pub fn missing_policy(&self, subject: &Subject<'_>) -> Option<Finding> {
        let ResourceRef::Bus(name) = resource_ref(&subject.arn) else { return None };
        let bus = self.view.bus(self.scope.account(), name)?;
        let is_custom = name != BusName::DEFAULT && !bus.is_audit_bus && !name.contains('/');
        let message = "this bus has no policy, so identity policies alone decide who in the account may use it; \
                       to limit that, run `bascule bus policy put`";
        (is_custom && subject.document.is_empty()).then(|| Finding::new(Code::NoPolicy, message, Vec::new()))
    }

    /// Returns the parts of the subject's policies, including inline ones, that have no effect.
    pub fn statements(&self, subject: &Subject<'_>, budget: &mut Budget) -> Vec<Finding> {
        self.in_each_policy(subject, |document, attachment| analysis::statement_findings(document, attachment, budget))
    }

    /// Returns those of [`Self::statements`] by which a `Deny` denies less than it says.
    pub fn ineffective_denies(&self, subject: &Subject<'_>, budget: &mut Budget) -> Vec<Finding> {
        self.in_each_policy(subject, |document, attachment| analysis::ineffective_denies(document, attachment, budget))
    }

    /// Returns the messages of those of [`Self::ineffective_denies`] that can change while the policies do not.
    #[must_use]
    pub fn mistaken_names(&self, subject: &Subject<'_>) -> String {
        let inline = subject.grants.iter().flat_map(|grants| grants.inline.values()).map(|text| text.as_str());
        let found = inline.chain([subject.document]).flat_map(|text| analysis::mistaken_names(text, self));
        found.map(|finding| finding.message).collect()
    }

    fn in_each_policy(
        &self,
        subject: &Subject<'_>,
        mut find: impl FnMut(&Document, &Attachment) -> Vec<Finding>,
    ) -> Vec<Finding> {
        let mut check = |kind: DocumentKind, text: &str, resource: Option<&str>| {
            let Ok(document) = Document::parse(kind, text) else { return Vec::new() };
            // The search for requests does not know all services that write logs.
            let mut found = if subject.is_log_policy() {
                analysis::linted_denies(&document)
            } else {
                find(&document, &self.attachment(resource))
            };
            found.extend(analysis::mistaken_names(text, self));
            found
        };
        let mut findings = check(subject.kind, subject.document, subject.resource());
        for (name, text) in subject.grants.iter().flat_map(|grants| &grants.inline) {
            let inline = check(DocumentKind::Identity, text, None).into_iter();
            findings.extend(inline.map(|finding| Finding { place: format!("{name}: {}", finding.place), ..finding }));
        }
        findings
    }
}
