//! Finds the refusals that the cluster cannot predict, because they depend on earlier steps.

use std::sync::Arc;

use bascule_api::iam::v1::Role;
use bascule_model::arn::{Arn, Scope};
use bascule_model::name::{BusName, RuleName};
use bascule_model::time::Millis;
use bascule_policy::decide::Consent;
use bascule_policy::request::{Principal, PrincipalKind, Resource, Value, Values};
use bascule_policy::{DocumentKind, Layers, Policy, Request, decide};

use crate::catalog::pipes::PIPE;
use crate::catalog::schedules::SCHEDULE;
use crate::catalog::{DESTINATION, RESOURCE_TYPES, regions};
use crate::forecast::{Forecast, name_of};
use crate::generic::Definition;
use crate::ids;
use crate::plan::{ApplyStep, StepAction, StepResource};
use crate::references::{BUS, Named};
use crate::resource::SetupSection;

const EVENTS_SERVICE: &str = "events.amazonaws.com";
const PIPES_SERVICE: &str = "pipes.amazonaws.com";
const SCHEDULER_SERVICE: &str = "scheduler.amazonaws.com";

/// The resources of a section once the creations and updates are applied.
fn updated<'a, M>(wanted: &'a SetupSection<M>, live: &'a SetupSection<M>) -> impl Iterator<Item = (&'a String, &'a M)> {
    let is_wanted = move |name: &String| wanted.as_ref().is_some_and(|all| all.contains_key(name));
    wanted.iter().flatten().chain(live.iter().flatten().filter(move |(name, _)| !is_wanted(name)))
}

impl Forecast<'_> {
    /// Says why the cluster will refuse the step once the earlier ones are applied, if that is certain.
    pub fn obstacle(&self, step: &ApplyStep) -> Option<String> {
        let (kind, name) = name_of(&step.thing);
        if step.action == StepAction::Delete {
            return self.user_in_organization(&(kind, name));
        }
        let ignores_case =
            matches!(step.thing, StepResource::Role(_) | StepResource::User(_) | StepResource::Policy(_));
        if ignores_case && step.action == StepAction::Create && self.folded.contains(&(kind, name.to_ascii_lowercase()))
        {
            return Some(format!("the name of another {kind} in the folder differs only in upper and lower case"));
        }
        self.exceeded_limit(step).or_else(|| match &step.thing {
            StepResource::Rule(bus, it) => self.unusable_role(&it.role_arn, bus, &it.name),
            StepResource::Target(bus, rule, it) => self
                .unusable_role(it.role_arn(), bus, rule)
                .or_else(|| self.missing_destination(it.arn()))
                .or_else(|| self.leaves_region(bus, it.arn())),
            StepResource::Generic(it) => self
                .missing_dependency(it)
                .or_else(|| self.duplicate(it))
                .or_else(|| self.unusable_schedule_role(it))
                .or_else(|| self.unusable_pipe_role(it)),
            StepResource::Role(it) => self.wrong_path(&it.wanted.permissions_boundary),
            StepResource::User(it) => self.wrong_path(&it.wanted.permissions_boundary).or_else(|| {
                it.wanted.identities.iter().find_map(|identity| {
                    let owner = self.identities.get(identity).filter(|owner| **owner != name)?;
                    Some(format!("the identity `{identity}` belongs to the user `{owner}` at this step"))
                })
            }),
            _ => None,
        })
    }

    fn missing_destination(&self, arn: &str) -> Option<String> {
        let (title, name) = self.named(arn).filter(|(title, _)| *title == DESTINATION.title)?;
        let is_missing = self.wanted.generic.named(title, &name).is_none();
        is_missing.then(|| format!("{title} `{name}` is neither in the folder nor in the cluster"))
    }

    /// The cluster names only the first resource that it lacks, and an earlier step may create that one.
    fn missing_dependency(&self, it: &Definition) -> Option<String> {
        let is_region = *it.kind == regions::LINK || *it.kind == regions::ACCEPTANCE;
        if is_region || !self.used_by(it).any(|named| self.is_created(&named)) {
            return None;
        }
        // The target of a schedule or pipe need not exist yet.
        let needed: Vec<Named> = match it.kind {
            kind if *kind == SCHEDULE => Vec::from_iter(it.parent()),
            kind if *kind == PIPE => Vec::from_iter(self.named(it.text("ConnectionArn"))),
            _ => self.used_by(it).collect(),
        };
        let (title, name) = needed.into_iter().find(|named| self.is_known_to_be_missing(named))?;
        Some(format!("{title} `{name}` is neither in the folder nor in the cluster"))
    }

    /// The cluster's resources of an optional type are read only if the folder has one of them.
    fn is_known_to_be_missing(&self, (title, name): &Named) -> bool {
        let wanted = self.wanted;
        match (*title, RESOURCE_TYPES.iter().find(|kind| kind.title == *title)) {
            (BUS, _) => !wanted.buses.contains_key(name),
            ("connection", _) => !wanted.connections.contains_key(name),
            (_, Some(kind)) => {
                let first = name.split('/').next().unwrap_or_default();
                let is_automatic = kind.automatic.contains(&first) || kind.automatic_parents.contains(&first);
                let was_read = !kind.is_optional || wanted.generic.count(kind) > 0;
                was_read && !is_automatic && wanted.generic.named(title, name).is_none()
            }
            _ => false,
        }
    }

    /// Checks the ARN of a role or policy that an earlier step writes, since it was matched by its name alone.
    fn wrong_path(&self, arn: &str) -> Option<String> {
        let (kind, name) = self.named(arn).filter(|named| self.done.contains_key(named))?;
        let path = match kind {
            "role" => &self.wanted.roles.as_ref()?.get(&name)?.path,
            _ => &self.wanted.policies.as_ref()?.get(&name)?.path,
        };
        let resource = format!(":{kind}{}{name}", if path.is_empty() { "/" } else { path });
        (!arn.ends_with(&resource)).then(|| format!("`{arn}` has the wrong path; the ARN must end in `{resource}`"))
    }

    fn unusable_role(&self, arn: &str, bus: &str, rule: &str) -> Option<String> {
        let (_, name) = self.named(arn).filter(|named| named.0 == "role" && self.done.contains_key(named))?;
        let (home, role) = (self.home.as_ref()?, self.wanted.roles.as_ref()?.get(&name)?);
        let rule = Arn::rule(home, &BusName::parse(bus).ok()?, &RuleName::parse(rule).ok()?).to_string();
        self.wrong_path(arn).or_else(|| {
            let is_refused = !trusts(role, arn, (EVENTS_SERVICE, &rule), home)?;
            is_refused.then(|| {
                format!("the trust policy of role `{name}` does not let {EVENTS_SERVICE} assume it for `{rule}`")
            })
        })
    }

    fn unusable_schedule_role(&self, it: &Definition) -> Option<String> {
        let is_written = |named: &Named| *it.kind == SCHEDULE && named.0 == "role" && self.done.contains_key(named);
        let (arn, (_, name)) = it.references().find_map(|arn| Some((arn, self.named(arn).filter(is_written)?)))?;
        let (home, role) = (self.home.as_ref()?, self.wanted.roles.as_ref()?.get(&name)?);
        self.wrong_path(arn).or_else(|| {
            // A condition on the source is left to the cluster.
            let is_plain = !role.assume_role_policy_document.to_ascii_lowercase().contains("sourcearn");
            let is_refused = is_plain && !trusts(role, arn, (SCHEDULER_SERVICE, ""), home)?;
            is_refused.then(|| format!("the trust policy of role `{name}` does not let {SCHEDULER_SERVICE} assume it"))
        })
    }

    fn unusable_pipe_role(&self, it: &Definition) -> Option<String> {
        let arn = it.text("RoleArn");
        let is_written = |named: &Named| *it.kind == PIPE && named.0 == "role" && self.done.contains_key(named);
        let (_, name) = self.named(arn).filter(is_written)?;
        let (home, role) = (self.home.as_ref()?, self.wanted.roles.as_ref()?.get(&name)?);
        let pipe = format!("arn:{}:pipes:{}:{}:pipe/{}", home.partition(), home.region(), home.account(), it.name);
        self.wrong_path(arn).or_else(|| {
            let is_refused = !trusts(role, arn, (PIPES_SERVICE, &pipe), home)?;
            is_refused.then(|| {
                format!("the trust policy of role `{name}` does not let {PIPES_SERVICE} assume it for `{pipe}`")
            })
        })
    }

    /// Names what still uses a control policy or a unit when it is deleted.
    fn user_in_organization(&self, deleted: &Named) -> Option<String> {
        let (wanted, live) = (self.wanted, self.live);
        if !matches!(deleted.0, "control policy" | "unit") {
            return None;
        }
        let root = ids::ROOT.to_owned();
        let roots = updated(&wanted.organization, &live.organization)
            .map(|(name, it)| ("organization", name, &it.attached_policy_arns, &root));
        let units = updated(&wanted.units, &live.units)
            .map(|(name, it)| ("unit", name, &it.attached_policy_arns, &it.parent_id));
        let accounts = updated(&wanted.accounts, &live.accounts)
            .map(|(name, it)| ("account", name, &it.attached_policy_arns, &it.parent_id));
        roots.chain(units).chain(accounts).find_map(|(kind, name, attached, parent)| {
            let uses = attached.iter().chain([parent]).any(|it| self.named(it).as_ref() == Some(deleted));
            (uses && !self.is_deleted(&(kind, name.clone()))).then(|| format!("the {kind} `{name}` still uses it"))
        })
    }

    /// How often the users and roles that were read have the policy attached or as their boundary. The plan ends all
    /// these uses before it deletes the policy.
    pub fn known_use_count(&self, policy_name: &str) -> usize {
        let roles =
            self.live.roles.iter().flatten().map(|(_, it)| (&it.attached_policy_arns, &it.permissions_boundary));
        let users =
            self.live.users.iter().flatten().map(|(_, it)| (&it.attached_policy_arns, &it.permissions_boundary));
        let arns = roles.chain(users).flat_map(|(attached, boundary)| attached.iter().chain([boundary]));
        arns.filter_map(|arn| self.named(arn)).filter(|(_, name)| name == policy_name).count()
    }
}

/// Whether the role's trust policy lets a service assume it for a resource. `None` if that depends on what only the cluster knows.
fn trusts(role: &Role, role_arn: &str, (service, source_arn): (&str, &str), home: &Scope) -> Option<bool> {
    let text = &role.assume_role_policy_document;
    let lower = text.to_ascii_lowercase();
    if ["orgid", "orgpaths", "time", "requestedregion", "securetransport"].iter().any(|key| lower.contains(key)) {
        return None;
    }
    let trust = [Arc::new(Policy::parse(DocumentKind::Trust, "", text).ok()?)];
    let tags: Vec<(&str, &str)> = role.tags.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    let service = PrincipalKind::Service { name: service };
    let context = [
        ("aws:SourceArn", Values::One(Value::Text(source_arn))),
        ("aws:SourceAccount", Values::One(Value::Account(home.account()))),
    ];
    let request = Request {
        naming: bascule_policy::request::Naming::Aws,
        principal: Principal { kind: service, account: None, org: None, tags: &[], id: "" },
        action: "sts:AssumeRole",
        resource: Resource { arn: role_arn, account: home.account(), org: None, tags: &tags },
        now: Millis::default(),
        tags: &[],
        context: &context,
    };
    let layers = Layers { resource: &trust, consent: Consent::Explicit, ..Layers::default() };
    Some(decide(&request, &layers).is_allowed())
}
