//! Finds the ways in which a step weakens protection: of encryption, of the audit log, against access, or against loss.
//!
//! In: a step, and the setups before and after the plan.
//! Out: one sentence for each way.
//! Never: passes over a changed policy that it could not analyze.

use bascule_api::iam::v1::{AccountState, InlinePolicy};
use bascule_model::arn::Scope;
use bascule_policy::DocumentKind;

use crate::catalog::log_settings::POLICY as LOG_POLICY;
use crate::catalog::pipes::PIPE;
use crate::catalog::schemas::SCHEMA;
use crate::catalog::{ARCHIVE, LOG_GROUP, VALIDATOR, lower_size_limit, retention_days};
use crate::document::{BusDocument, MESSAGE_RETENTION_SECONDS, QueueDocument};
use crate::generic::Definition;
use crate::plan::{ApplyStep, StepAction, StepResource};
use crate::resource::{FileResource, MAX_SESSION_SECONDS};
use crate::values::PatternText;
use crate::{Setup, pins};

mod connections;
mod policies;
mod regions;
#[cfg(test)]
mod tests;

/// Collects the findings about one step.
struct Review<'a> {
    wanted: &'a Setup,
    live: &'a Setup,
    home: Option<&'a Scope>,
    found: Vec<String>,
}

/// Returns how a step weakens protection; nothing if it does not.
pub fn of(step: &ApplyStep, wanted: &Setup, live: &Setup, home: Option<&Scope>) -> Vec<String> {
    let mut review = Review { wanted, live, home, found: Vec::new() };
    match (&step.thing, step.action) {
        (StepResource::Queue(_), StepAction::Delete) => review.add("deletes its messages"),
        (StepResource::Bus(_), StepAction::Delete) => review.add("deletes its dead letters"),
        (StepResource::Generic(it), StepAction::Delete) if *it.kind == ARCHIVE || *it.kind == LOG_GROUP => {
            review.add("deletes its events");
        }
        (StepResource::Generic(it), StepAction::Delete) if *it.kind == VALIDATOR && !passes_invalid_events(it) => {
            review.add("stops its validation");
        }
        (StepResource::Generic(it), StepAction::Delete) if *it.kind == SCHEMA => review.add("deletes all its versions"),
        (StepResource::Generic(it), StepAction::Delete) if *it.kind == LOG_POLICY => review.log_denials(it, ""),
        (StepResource::Generic(it), StepAction::Delete) if *it.kind == crate::catalog::schedules::GROUP => {
            review.add("deletes its one-time schedules too, and those that have ended");
        }
        (_, StepAction::Delete) => {}
        (thing, _) => {
            review.resource(thing);
            review.principal(thing);
            review.organization(thing);
        }
    }
    review.found
}

fn passes_invalid_events(it: &Definition) -> bool {
    *it.kind == VALIDATOR && matches!(it.text("Mode"), "OFF" | "WARN")
}

impl Review<'_> {
    fn add(&mut self, text: impl Into<String>) {
        self.found.push(text.into());
    }

    fn resource(&mut self, thing: &StepResource) {
        let live = self.live;
        let rule = |bus: &str, name: &str| live.buses.get(bus)?.rules.iter().find(|it| it.name == name);
        match thing {
            StepResource::Bus(it) => self.bus(live.buses.get(&it.name), it),
            StepResource::Queue(it) => self.queue(live.queues.get(&it.name), it),
            StepResource::Generic(it) => self.generic(live.generic.find(it), it),
            StepResource::Connection(it) => self.login(live.connections.get(&it.name), it),
            StepResource::Rule(bus, it) => {
                self.removed("role", rule(bus, &it.name).map_or("", |old| &old.role_arn), &it.role_arn);
            }
            StepResource::Target(bus, name, it) => {
                let old = rule(bus, name).and_then(|rule| rule.targets.iter().find(|old| old.id == it.id));
                let Some(old) = old else { return };
                self.removed("role", old.role_arn(), it.role_arn());
                self.removed("dead-letter queue", old.dead_letters(), it.dead_letters());
            }
            _ => {}
        }
    }

    fn bus(&mut self, old: Option<&BusDocument>, new: &BusDocument) {
        self.resource_policy(old.map(|it| &it.policy), new.policy.as_ref());
        let Some(old) = old else { return };
        self.replaced("encryption key", &old.kms_key_identifier, &new.kms_key_identifier);
        let [logged, logs] = [old, new].map(|bus| bus.log_config.as_ref().filter(|log| log.exports_content()));
        if logs.is_some_and(|new| logged.is_none_or(|old| !old.has_destinations_of(new))) {
            self.add("writes its events in plain text to a delivery log");
        }
        if old.audit_full_events && !new.audit_full_events {
            self.add("stops recording whole events in the audit log");
        }
        if old.region_only && !new.region_only {
            self.add("lets its events leave the region");
        }
        if old.store_uncompressed && !new.store_uncompressed {
            self.add("compresses its events, so their stored size depends on their content");
        }
        let [old, new] = [old, new].map(|bus| bus.dead_letter_config.as_ref().map_or("", |it| &it.arn));
        self.removed("dead-letter queue", old, new);
    }

    fn queue(&mut self, old: Option<&QueueDocument>, new: &QueueDocument) {
        self.resource_policy(old.map(|it| &it.policy), new.policy.as_ref());
        let Some(old) = old else { return };
        self.replaced("encryption key", &old.kms_key_identifier, &new.kms_key_identifier);
        let [before, after] = [old, new].map(|it| it.message_retention_period.unwrap_or(MESSAGE_RETENTION_SECONDS));
        if after < before {
            self.add(format!("shortens its retention from {before} to {after} seconds"));
        }
        let [old, new] = [old, new].map(|it| it.redrive_policy.as_ref().map_or("", |it| &it.dead_letter_target_arn));
        self.removed("dead-letter queue", old, new);
    }

    /// `old` is `None` for a new resource, and `new` if the folder leaves the policy alone.
    fn resource_policy(&mut self, old: Option<&Option<PatternText>>, new: Option<&PatternText>) {
        let old = old.map(|policy| policy.as_ref().map_or("", |it| &it.0));
        if let Some(new) = new {
            self.policy("its policy", DocumentKind::Resource, old, &new.0);
        }
    }

    /// A log policy gives no access, so only the loss of a `Deny` weakens it.
    fn log_denials(&mut self, old: &Definition, new: &str) {
        let kept = crate::statements::of(new);
        let had = crate::statements::of(old.text("PolicyDocument"));
        if had.iter().any(|statement| statement["Effect"] == "Deny" && !kept.contains(statement)) {
            self.add("removes or changes a Deny statement");
        }
    }

    fn generic(&mut self, old: Option<&Definition>, new: &Definition) {
        self.policy("its policy", DocumentKind::Resource, old.map(|it| it.text("Policy")), new.text("Policy"));
        self.connection(old, new);
        self.region(old, new);
        // A new one can exempt events from a less specific validator.
        if passes_invalid_events(new)
            && old.map_or(self.live.generic.count(&VALIDATOR) > 0, |it| !passes_invalid_events(it))
        {
            self.add("lets invalid events pass");
        }
        let Some(old) = old else { return };
        for validator in self.live.generic.of(&VALIDATOR).filter(|_| !new.older_versions.is_empty()) {
            if pins::number(validator) == 0 && pins::own_schema(validator, self.home).as_ref() == Some(&new.name) {
                self.add(format!(
                    "validator `{}` follows a pinned version for a moment, while it is added",
                    validator.name
                ));
            }
        }
        let is_moved = |key: &str| old.text(key) != new.text(key) && new.text(key) != "*";
        if *old.kind == VALIDATOR && !passes_invalid_events(old) && (is_moved("Source") || is_moved("DetailType")) {
            self.add("no longer validates all events that it validated");
        }
        for key in ["KmsKeyIdentifier", "KmsKeyId"] {
            self.replaced("encryption key", old.text(key), new.text(key));
        }
        if old.flag("DeletionProtectionEnabled") && !new.flag("DeletionProtectionEnabled") {
            self.add("turns off its deletion protection");
        }
        if *old.kind == LOG_POLICY {
            self.log_denials(old, new.text("PolicyDocument"));
        }
        for host in hosts(new).into_iter().filter(|host| !hosts(old).contains(host)) {
            self.add(format!("sends its credentials to another host, `{host}`"));
        }
        let is_plain = |it: &Definition| it.flag("Plaintext") || it.text("InvocationEndpoint").starts_with("http://");
        if is_plain(new) && !is_plain(old) {
            self.add("turns off TLS".to_owned());
        }
        if old.flag("EnforceFormats") && !new.flag("EnforceFormats") {
            self.add("no longer checks formats");
        }
        let (before, after) = (old.text("Compatibility"), new.text("Compatibility"));
        if !before.is_empty() && after != before && after != "FULL" {
            self.add(format!("no longer requires {before} compatibility of new versions"));
        }
        let (before, after) = (retention_days(old), retention_days(new));
        if after > 0 && (before == 0 || after < before) {
            self.add(format!("shortens its retention to {after} days"));
        }
        if let Some(after) = lower_size_limit(old, new) {
            self.add(format!("drops its oldest events beyond {after} bytes"));
        }
    }

    /// Marks a resource that starts to use an existing connection, unless its credentials already go to that host.
    fn connection(&mut self, old: Option<&Definition>, new: &Definition) {
        let name = connection_name(new);
        if !self.live.connections.contains_key(name) || old.is_some_and(|old| connection_name(old) == name) {
            return;
        }
        let users = self.live.generic.of(new.kind).filter(|it| connection_name(it) == name);
        let known: Vec<&str> = users.flat_map(hosts).collect();
        for to in hosts(new).into_iter().filter(|to| !known.contains(to)) {
            self.add(format!("sends the credentials of connection `{name}` to another host, `{to}`"));
        }
    }

    fn principal(&mut self, thing: &StepResource) {
        match thing {
            StepResource::Policy(it) => {
                let Some(old) = &it.before else { return };
                self.policy("it", DocumentKind::Identity, Some(&old.policy_document), &it.wanted.policy_document);
            }
            StepResource::Role(it) => {
                let (new, trust) = (&it.wanted, it.before.as_ref().map(|old| old.assume_role_policy_document.as_str()));
                self.policy("its trust policy", DocumentKind::Trust, trust, &new.assume_role_policy_document);
                let Some(old) = &it.before else { return };
                self.replaced("permissions boundary", &old.permissions_boundary, &new.permissions_boundary);
                self.inline(&old.inline_policies, &new.inline_policies);
                self.attached(&old.attached_policy_arns, &new.attached_policy_arns);
                let [before, after] = [old, new].map(|it| it.max_session_duration_seconds.max(MAX_SESSION_SECONDS));
                if after > before {
                    self.add(format!("lengthens its sessions from {before} to {after} seconds"));
                }
            }
            StepResource::User(it) => {
                let (Some(old), new) = (&it.before, &it.wanted) else { return };
                self.replaced("permissions boundary", &old.permissions_boundary, &new.permissions_boundary);
                self.inline(&old.inline_policies, &new.inline_policies);
                self.attached(&old.attached_policy_arns, &new.attached_policy_arns);
                for identity in new.identities.iter().filter(|it| !old.identities.contains(it)) {
                    self.add(format!("lets `{identity}` act as this user"));
                }
            }
            _ => {}
        }
    }

    fn inline(&mut self, old: &[InlinePolicy], new: &[InlinePolicy]) {
        let gone = old.iter().filter(|it| new.iter().all(|other| other.policy_name != it.policy_name));
        for name in new.iter().chain(gone).map(|it| &it.policy_name) {
            let [old, new] = [old, new]
                .map(|all| all.iter().find(|it| it.policy_name == *name).map_or("", |it| &it.policy_document));
            self.policy(&format!("its inline policy `{name}`"), DocumentKind::Identity, Some(old), new);
        }
    }

    fn organization(&mut self, thing: &StepResource) {
        match thing {
            StepResource::ControlPolicy(it) => {
                let Some(old) = &it.before else { return };
                let kind = if old.name().starts_with("resource") { DocumentKind::Rcp } else { DocumentKind::Scp };
                self.policy("it", kind, Some(&old.content), &it.wanted.content);
            }
            StepResource::Organization(it) => {
                let Some(old) = &it.before else { return };
                self.controls(&old.attached_policy_arns, &it.wanted.attached_policy_arns);
            }
            StepResource::Unit(it) => {
                let Some(old) = &it.before else { return };
                self.controls(&old.attached_policy_arns, &it.wanted.attached_policy_arns);
            }
            StepResource::Account(it) => {
                let Some(old) = &it.before else { return };
                self.controls(&old.attached_policy_arns, &it.wanted.attached_policy_arns);
                self.moved(&old.parent_id, &it.wanted.parent_id);
                if old.state() == AccountState::Closed && it.wanted.state() != AccountState::Closed {
                    self.add("reopens it");
                }
            }
            _ => {}
        }
    }

    fn removed(&mut self, what: &str, old: &str, new: &str) {
        if !old.is_empty() && new.is_empty() {
            self.add(format!("removes its {what} `{old}`"));
        }
    }

    /// For settings where another value may protect less. A name and an ARN that ends in it are the same value.
    fn replaced(&mut self, what: &str, old: &str, new: &str) {
        self.removed(what, old, new);
        let is_name_in = |name: &str, arn: &str| arn.rsplit('/').next() == Some(name);
        if !old.is_empty() && !new.is_empty() && old != new && !is_name_in(old, new) && !is_name_in(new, old) {
            self.add(format!("replaces its {what} `{old}` with `{new}`"));
        }
    }

    fn endpoint(&mut self, old: &str, new: &str) {
        let [old, new] = [old, new].map(host);
        if let Some(host) = new.filter(|_| old != new) {
            self.add(format!("sends its credentials to another host, `{host}`"));
        }
    }
}

/// The hosts to which a destination or pipe sends its connection's credentials.
fn hosts(resource: &Definition) -> Vec<&str> {
    if *resource.kind == PIPE {
        return host(resource.text("Source")).into_iter().chain(resource.texts("AdditionalAddresses")).collect();
    }
    host(resource.text("InvocationEndpoint")).into_iter().chain(resource.texts("Addresses")).collect()
}

/// A user name and password can precede the host.
fn host(url: &str) -> Option<&str> {
    url.split(['/', '?']).nth(2)?.rsplit('@').next()
}

/// A resource refers to its connection by name or by ARN.
fn connection_name(resource: &Definition) -> &str {
    let reference = resource.text("ConnectionArn");
    reference.split('/').nth(1).unwrap_or(reference)
}
