//! Finds the references that will be dangling once a plan has been applied.
//!
//! The cluster cannot check this in advance, because the same plan may create the queue or remove the target.

use std::collections::BTreeSet;

use bascule_model::arn::{Arn, Scope};

use crate::folder::Setup;
use crate::folder::document::BusDocument;
use crate::folder::plan::{ApplyStep, StepAction, StepResource};
use crate::verbs::RESOURCE_TYPES;

/// The type and name of a resource that an ARN refers to.
type ReferencedResource = (&'static str, String);

/// The consequence of deleting a resource that is still in use.
const UNDELIVERABLE: &str = "deliveries that depend on it will fail";

/// The resources and references that will exist after a plan is applied.
#[derive(Debug)]
pub struct PredictedState {
    home: Option<Scope>,
    there: BTreeSet<ReferencedResource>,
    /// Whether the set of roles is known.
    knows_roles: bool,
    /// Each reference, as a description of the referrer and the resource it refers to.
    uses: Vec<(String, ReferencedResource)>,
}

impl PredictedState {
    /// Predicts the result of applying `wanted` to `live`. `home` is the account's scope; without it, no reference is
    /// checked.
    pub fn of(wanted: &Setup, live: &Setup, prune: bool, home: Option<Scope>) -> Self {
        let mut after = Self { home, there: BTreeSet::new(), knows_roles: wanted.roles.is_some(), uses: Vec::new() };
        after.add(wanted, &Setup::default());
        match prune {
            // The default bus stays.
            true => after.there.extend([("event bus", "default".to_owned())]),
            false => after.add(live, wanted),
        }
        after
    }

    /// Adds the resources of `setup` that `hidden` does not override.
    fn add(&mut self, setup: &Setup, hidden: &Setup) {
        for queue in setup.queues.values().filter(|queue| !hidden.queues.contains_key(&queue.name)) {
            self.there.insert(("queue", queue.name.clone()));
            if let Some(redrive) = &queue.redrive_policy {
                self.note(&redrive.dead_letter_target_arn, || format!("the redrive policy of queue `{}`", queue.name));
            }
        }
        self.there.extend(setup.connections.keys().map(|name| ("connection", name.clone())));
        let generic = RESOURCE_TYPES.iter().flat_map(|kind| setup.generic.of(kind));
        for it in generic.filter(|it| hidden.generic.find(it).is_none()) {
            self.there.insert((it.kind.title, it.name.clone()));
            for arn in it.references() {
                self.note(arn, || format!("{} `{}`", it.kind.title, it.name));
            }
        }
        self.there.extend(setup.roles.iter().flatten().map(|(name, _)| ("role", name.clone())));
        for bus in setup.buses.values() {
            self.there.insert(("event bus", bus.name.clone()));
            let other = hidden.buses.get(&bus.name);
            if let Some(dead_letters) = bus.dead_letter_config.as_ref().filter(|_| other.is_none()) {
                self.note(&dead_letters.arn, || format!("the dead-letter configuration of bus `{}`", bus.name));
            }
            self.add_targets(bus, other);
        }
    }

    fn add_targets(&mut self, bus: &BusDocument, hidden: Option<&BusDocument>) {
        for rule in &bus.rules {
            let other = hidden.and_then(|bus| bus.rules.iter().find(|it| it.name == rule.name));
            let is_hidden = |id: &str| other.is_some_and(|rule| rule.targets.iter().any(|it| it.id == id));
            for target in rule.targets.iter().filter(|target| !is_hidden(&target.id)) {
                let name = format!("target `{}/{}/{}`", bus.name, rule.name, target.id);
                self.note(target.arn(), || name.clone());
                self.note(target.role_arn(), || name.clone());
                self.note(target.dead_letters(), || format!("the dead-letter configuration of {name}"));
            }
        }
    }

    fn note(&mut self, arn: &str, what: impl FnOnce() -> String) {
        if let Some(named) = self.named(arn) {
            self.uses.push((what(), named));
        }
    }

    /// Returns the resource that an ARN refers to, if it is in this account and region.
    fn named(&self, arn: &str) -> Option<ReferencedResource> {
        let home = self.home.as_ref()?;
        if let Some(role) = arn.strip_prefix(&format!("arn:{}:iam::{}:role/", home.partition(), home.account())) {
            return self.knows_roles.then(|| ("role", role.rsplit('/').next().unwrap_or_default().to_owned()));
        }
        let arn = Arn::parse("Arn", arn).ok()?;
        Some(home).filter(|home| arn.scope().as_ref() == Some(*home))?;
        if let Some(name) = arn.resource().strip_prefix("connection/").filter(|_| arn.service() == "events") {
            // A full connection ARN has a UUID after the name.
            return Some(("connection", name.split('/').next().unwrap_or_default().to_owned()));
        }
        let queue = arn.queue_name().ok()?.map(|name| ("queue", name.to_string()));
        let bus = arn.bus_name().ok()?.map(|name| ("event bus", name.to_string()));
        queue.or(bus).or_else(|| {
            let mut parts = arn.resource().split('/');
            let (arn_type, name) = (parts.next()?, parts.next()?);
            RESOURCE_TYPES.iter().find(|kind| kind.arn_type == arn_type).map(|kind| (kind.title, name.to_owned()))
        })
    }

    /// Returns warnings about the dangling references that a step causes.
    pub fn warnings(&self, step: &ApplyStep) -> Vec<String> {
        match (&step.thing, step.action) {
            (StepResource::Target(_, _, target), StepAction::Create | StepAction::Update) => self
                .missing(target.arn(), "events for it become dead letters")
                .into_iter()
                .chain(self.missing(target.dead_letters(), "the target's dead letters are stored on the bus"))
                .chain(self.missing(target.role_arn(), "events for the target wait"))
                .collect(),
            (StepResource::Bus(bus), StepAction::Create | StepAction::Update) => {
                let arn = bus.dead_letter_config.as_ref().map_or("", |it| it.arn.as_str());
                self.missing(arn, "dead letters are stored on the bus").into_iter().collect()
            }
            (StepResource::Generic(it), StepAction::Create | StepAction::Update) => {
                it.references().filter_map(|arn| self.missing(arn, "the cluster rejects the API destination")).collect()
            }
            (StepResource::Connection(it), StepAction::Delete) => {
                self.used("connection", &it.name, "the cluster will refuse to delete it")
            }
            (StepResource::Role(it), StepAction::Delete) => self.used("role", &it.wanted.role_name, UNDELIVERABLE),
            (StepResource::Queue(it), StepAction::Delete) => self.used("queue", &it.name, UNDELIVERABLE),
            (StepResource::Bus(it), StepAction::Delete) => self.used("event bus", &it.name, UNDELIVERABLE),
            (StepResource::Generic(it), StepAction::Delete) => self.used(it.kind.title, &it.name, UNDELIVERABLE),
            _ => Vec::new(),
        }
    }

    fn missing(&self, arn: &str, then: &str) -> Option<String> {
        let (kind, name) = self.named(arn).filter(|named| !self.there.contains(named))?;
        Some(format!("{kind} `{name}` is neither in the folder nor in the cluster: {then} until it is created"))
    }

    fn used(&self, kind: &str, name: &str, then: &str) -> Vec<String> {
        let uses = self.uses.iter().filter(|(_, (of, used))| *of == kind && used == name);
        uses.map(|(what, _)| format!("{what} still uses it: {then}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::name::AccountId;

    use super::*;
    use crate::folder::parse;
    use crate::folder::plan::{PlanOptions, plan};

    const AT: &str = "us-east-1:000000000001";

    fn setup(text: &str) -> Setup {
        let mut setup = Setup::default();
        let path = std::path::Path::new("a.yaml");
        for document in parse::documents(path, text).unwrap() {
            setup.add(document, path, &mut Default::default()).unwrap();
        }
        setup
    }

    /// The warnings of all steps, each with the name of its step.
    fn told(wanted: &Setup, live: &Setup, prune: bool) -> Vec<String> {
        let home = Scope::new("aws", "us-east-1", AccountId::from_number(1).unwrap()).ok();
        let after = PredictedState::of(wanted, live, prune, home);
        let steps = plan(wanted, live, PlanOptions { prune, renew_secrets: false }).unwrap().steps;
        let mut all = Vec::new();
        for step in &steps {
            all.extend(after.warnings(step).into_iter().map(|told| format!("{}: {told}", step.thing.name())));
        }
        all
    }

    fn rule(target: &str, more: &str) -> String {
        format!(
            "EventBus:\n  Name: b\n  Rules:\n  - Name: r\n    EventPattern: {{source: [a]}}\n    Targets:\n    - {{Id: t, Arn: '{target}'{more}}}\n"
        )
    }

    #[test]
    fn reference_missing_from_folder_and_cluster_causes_a_warning() {
        let queue = format!("arn:aws:sqs:{AT}:q");
        let gone = "b/r/t: queue `q` is neither in the folder nor in the cluster: events for it become dead letters until it is created";
        let bare = rule(&queue, "");
        let none = Setup::default();
        let with_queue = setup(&format!("Queues: [{{Name: q}}]\n{bare}"));
        assert_eq!(told(&setup(&bare), &none, false), [gone]);
        assert!(told(&with_queue, &none, false).is_empty(), "the same folder creates it");
        assert!(told(&setup(&bare), &setup("Queues: [{Name: q}]\n"), false).is_empty(), "it is there");
        for other in ["arn:aws:sqs:us-east-1:000000000002:q", "arn:aws:logs:us-east-1:000000000001:log-group:/q", "q"] {
            assert!(told(&setup(&rule(other, "")), &none, false).is_empty(), "{other} is not this account's to know");
        }
        let letters =
            rule(&format!("arn:aws:events:{AT}:event-bus/b"), &format!(", DeadLetterConfig: {{Arn: '{queue}'}}"));
        let found = told(&setup(&letters), &none, false);
        assert!(found.len() == 1 && found[0].contains("the target's dead letters are stored on the bus"), "{found:?}");
    }

    #[test]
    fn deletion_warns_only_about_remaining_references() {
        let bare = rule(&format!("arn:aws:sqs:{AT}:q"), "");
        let live = setup(&format!("Queues: [{{Name: q}}]\n{bare}"));
        assert!(told(&Setup::default(), &live, true).is_empty(), "the target goes first");
        let found = told(&setup(&bare), &live, true);
        assert_eq!(found, ["q: target `b/r/t` still uses it: deliveries that depend on it will fail"]);
        assert!(told(&Setup::default(), &live, false).is_empty(), "nothing is deleted");
    }
}
