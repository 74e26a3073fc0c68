//! Follows the steps of a plan, to tell what the cluster would answer once the earlier ones are applied.
//!
//! The cluster validates each step against its present state. So it refuses steps that earlier ones make possible, and
//! accepts steps that fail only after earlier ones.
//!
//! In: the steps in order, and the cluster's refusals.
//! Out: the refusals that will go away, and those that are yet to come.
//! Never: excuses a refusal that no earlier step has a bearing on.

use std::collections::{BTreeMap, BTreeSet};

use bascule_api::admin::v1::QuotaValues;
use bascule_api::iam::v1::AccountState;
use bascule_api::reasons::Reason;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::hints::QUOTAS;
use bascule_model::arn::Scope;
use bascule_model::cause::Cause;
use bascule_model::limits::{RECEIVES_LIMIT_COUNT, TAGS_LIMIT_COUNT};

use crate::Setup;
use crate::catalog::pipes::PIPE;
use crate::catalog::{RESOURCE_TYPES, regions};
use crate::generic::Definition;
use crate::plan::{ApplyStep, StepAction, StepResource};
use crate::references::{self, BUS, Named};

mod limits;
mod obstacles;
mod region_only;
mod uniqueness;

/// What the steps so far have done.
pub struct Forecast<'a> {
    wanted: &'a Setup,
    live: &'a Setup,
    home: Option<Scope>,
    /// The ARN of the user or session that applies the plan, if it is known.
    caller: &'a str,
    /// The quotas in effect; 0 if unknown.
    quotas: QuotaValues,
    has_new_quotas: bool,
    /// Whether a step may have changed what the caller is allowed.
    has_new_rights: bool,
    done: BTreeMap<Named, StepAction>,
    /// The created resources by type and lower-case name.
    folded: BTreeSet<Named>,
    /// How many resources were created under each limit, by the limit's name and the parent.
    created_counts: BTreeMap<Named, usize>,
    /// The user of each certificate identity.
    identities: BTreeMap<String, String>,
}

fn name_of(thing: &StepResource) -> Named {
    match thing {
        StepResource::Bus(it) => (BUS, it.name.clone()),
        StepResource::Generic(it) => (it.kind.title, it.name.clone()),
        other => (other.kind(), other.name()),
    }
}

impl<'a> Forecast<'a> {
    /// Starts before the first step. `wanted` must come from [`references::resolve`].
    pub fn new(wanted: &'a Setup, live: &'a Setup, home: Option<Scope>, caller: &'a str, quotas: QuotaValues) -> Self {
        let users = live.users.iter().flatten();
        let identities =
            users.flat_map(|(name, user)| user.identities.iter().map(move |it| (it.clone(), name.clone())));
        Self {
            wanted,
            live,
            home,
            caller,
            quotas,
            has_new_quotas: false,
            has_new_rights: false,
            done: BTreeMap::new(),
            folded: BTreeSet::new(),
            created_counts: BTreeMap::new(),
            identities: identities.collect(),
        }
    }

    /// Assumes from now on that the step was applied.
    pub fn record(&mut self, step: &ApplyStep) {
        let (kind, name) = name_of(&step.thing);
        if step.action == StepAction::Create {
            self.folded.insert((kind, name.to_ascii_lowercase()));
            if let Some(limit) = self.count_limit(&step.thing) {
                *self.created_counts.entry(limit.key).or_default() += 1;
            }
        }
        match &step.thing {
            StepResource::Quotas(it) => (self.quotas, self.has_new_quotas) = (it.wanted, true),
            StepResource::User(it) => {
                for identity in it.before.iter().flat_map(|user| &user.identities) {
                    self.identities.remove(identity);
                }
                self.identities.extend(it.wanted.identities.iter().map(|it| (it.clone(), name.clone())));
            }
            _ => {}
        }
        self.has_new_rights |= self.changes_own_rights(step);
        self.done.insert((kind, name), step.action);
    }

    /// Whether the step changes the caller's user or role, or a managed policy of it.
    pub fn changes_own_rights(&self, step: &ApplyStep) -> bool {
        let own_user = self.caller.split_once(":user/").and_then(|(_, path)| path.rsplit('/').next());
        let own_role = self.caller.split_once(":assumed-role/").and_then(|(_, rest)| rest.split('/').next());
        let is_about_rights = step.changes.iter().any(|field| field != "Description" && field != "Identities");
        match &step.thing {
            _ if !is_about_rights => false,
            StepResource::User(it) => own_user == Some(it.wanted.user_name.as_str()),
            StepResource::Role(it) => own_role == Some(it.wanted.role_name.as_str()),
            StepResource::Policy(it) => {
                let user = own_user.and_then(|name| self.live.users.as_ref()?.get(name));
                let role = own_role.and_then(|name| self.live.roles.as_ref()?.get(name));
                let user = user.map(|it| (&it.attached_policy_arns, &it.permissions_boundary));
                let own = user.or(role.map(|it| (&it.attached_policy_arns, &it.permissions_boundary)));
                let is_it = |arn: &String| self.named(arn) == Some(("policy", it.wanted.policy_name.clone()));
                // Without the caller's definition, it can be any policy.
                own.is_none_or(|(attached, boundary)| attached.iter().chain([boundary]).any(is_it))
            }
            _ => false,
        }
    }

    fn named(&self, reference: &str) -> Option<Named> {
        references::named(self.home.as_ref(), reference)
    }

    fn is_created(&self, named: &Named) -> bool {
        self.done.get(named) == Some(&StepAction::Create)
    }

    fn is_new(&self, reference: &str) -> bool {
        self.named(reference).is_some_and(|named| self.is_created(&named))
    }

    /// Whether an earlier step creates this queue or changes its redrive allow policy, and it then allows `source`.
    fn becomes_dead_letter_queue(&self, arn: &str, source: &str) -> bool {
        let Some((prefix, name)) = arn.rsplit_once(':') else { return false };
        let [old, new] = [self.live, self.wanted].map(|it| it.queues.get(name)?.redrive_allow_policy.as_ref());
        let allows = new.is_none_or(|it| it.source_queue_arns.contains(&format!("{prefix}:{source}")));
        allows && self.named(arn).is_some_and(|named| self.is_created(&named) || old != new && self.is_changed(&named))
    }

    /// Whether an earlier step creates, updates or deletes this resource.
    pub fn is_changed(&self, named: &Named) -> bool {
        self.done.contains_key(named)
    }

    fn is_deleted(&self, named: &Named) -> bool {
        self.done.get(named) == Some(&StepAction::Delete)
    }

    /// Returns the step without its reference to a resource that an earlier step creates, so that the cluster can
    /// validate the rest. `None` if it has no such reference.
    pub fn without_new_references(&self, step: &ApplyStep) -> Option<ApplyStep> {
        let mut rest = step.clone();
        let clear = |reference: &mut String, before: Option<&String>| {
            self.is_new(reference).then(|| *reference = before.cloned().unwrap_or_default())
        };
        match &mut rest.thing {
            StepResource::Queue(it) => {
                let redrive = it.redrive_policy.take()?;
                let is_valid = (1..=RECEIVES_LIMIT_COUNT).contains(&redrive.max_receive_count);
                (is_valid && self.becomes_dead_letter_queue(&redrive.dead_letter_target_arn, &it.name)).then_some(())?;
            }
            StepResource::Role(it) => {
                clear(&mut it.wanted.permissions_boundary, it.before.as_ref().map(|it| &it.permissions_boundary))?;
            }
            StepResource::User(it) => {
                clear(&mut it.wanted.permissions_boundary, it.before.as_ref().map(|it| &it.permissions_boundary))?;
            }
            StepResource::Account(it) => clear(&mut it.wanted.parent_id, it.before.as_ref().map(|it| &it.parent_id))?,
            StepResource::Unit(it) => clear(&mut it.wanted.parent_id, None)?,
            _ => return None,
        }
        Some(rest)
    }

    /// Whether earlier steps remove the cause of this refusal. What the refusal hides is left to [`Self::obstacle`].
    pub fn excuses(&self, step: &ApplyStep, error: &Error) -> bool {
        if let Error::IdUnknown { word } = error {
            return self.is_new(word);
        }
        let Some(reason) = error.reason() else { return false };
        let limit = error.refusal().and_then(|it| it.metadata.get("limit")).map_or("", String::as_str);
        match (reason, &step.thing) {
            (_, StepResource::Target(_, _, it)) if self.excuses_link(it.arn(), error) => true,
            (_, StepResource::Generic(it)) if error.cause() == Some(Cause::UniqueKeyTaken) => {
                self.excuses_duplicate(it)
            }
            (Reason::AccessDenied, _) => self.has_new_rights,
            _ if step.action == StepAction::Delete => self.excuses_deletion(&step.thing, reason),
            // Old tags are removed first.
            (Reason::LimitExceeded, thing) if limit == "tags per resource" => tag_count(thing) <= TAGS_LIMIT_COUNT,
            (Reason::LimitExceeded, _) => self.has_new_quotas && QUOTAS.contains(&limit),
            (Reason::ResourceNotFound, thing) => {
                let about = error.refusal().and_then(|it| it.resource.as_ref());
                about.is_none_or(|it| it.kind != "encryption key") && self.needs_new_resource(thing)
            }
            (Reason::ValidationFailed, StepResource::Target(bus, _, it))
                if self.excuses_region(bus, it.arn(), error.cause()) =>
            {
                true
            }
            // An earlier step may add the version of a schema that this one names.
            (Reason::ValidationFailed, StepResource::Generic(it)) => {
                error.cause() == Some(Cause::NoSchemaVersion) && self.used_by(it).any(|named| self.is_changed(&named))
                    || it.references().any(|arn| self.excuses_role(arn, error) || self.excuses_route(arn, error))
                    || self.excuses_source(it, error)
            }
            (Reason::ValidationFailed, StepResource::Rule(_, it)) => self.excuses_role(&it.role_arn, error),
            (Reason::ValidationFailed, StepResource::Target(_, _, it)) => {
                self.excuses_role(it.role_arn(), error) || self.excuses_route(it.arn(), error)
            }
            (Reason::ResourceAlreadyExists, StepResource::User(it)) => {
                let users = self.live.users.iter().flatten().filter(|(name, _)| **name != it.wanted.user_name);
                users.flat_map(|(_, user)| &user.identities).any(|taken| it.wanted.identities.contains(taken))
            }
            // It was validated below the root, in place of its new parent.
            (Reason::ResourceAlreadyExists, StepResource::Unit(it)) => self.is_new(&it.wanted.parent_id),
            (Reason::InvalidState, StepResource::Account(it)) => {
                let was_closed = it.before.as_ref().is_some_and(|it| it.state() == AccountState::Closed);
                was_closed && it.wanted.state() != AccountState::Closed
            }
            _ => false,
        }
    }

    /// Whatever uses such a resource is changed or deleted first, or is an obstacle.
    fn excuses_deletion(&self, thing: &StepResource, reason: Reason) -> bool {
        match thing {
            StepResource::Rule(..) => reason == Reason::RuleHasTargets,
            StepResource::Connection(_) => reason == Reason::ResourceInUse,
            StepResource::Bus(_) => matches!(reason, Reason::BusHasRules | Reason::ResourceInUse),
            StepResource::Policy(_) | StepResource::ControlPolicy(_) | StepResource::Unit(_) => {
                reason == Reason::InvalidState
            }
            StepResource::Generic(_) if reason == Reason::ResourceInUse => {
                let all = RESOURCE_TYPES.iter().flat_map(|kind| self.live.generic.of(kind));
                let mut users = all.filter(|it| self.used_by(it).any(|named| named == name_of(thing))).peekable();
                users.peek().is_some() && users.all(|it| self.is_changed(&(it.kind.title, it.name.clone())))
            }
            _ => false,
        }
    }

    /// The parent of a resource, and the resources that it refers to.
    fn used_by(&self, it: &Definition) -> impl Iterator<Item = Named> {
        it.references().filter_map(|arn| self.named(arn)).chain(it.parent())
    }

    fn needs_new_resource(&self, thing: &StepResource) -> bool {
        match thing {
            StepResource::Rule(bus, _) => self.is_created(&(BUS, bus.clone())),
            StepResource::Target(bus, rule, it) => {
                self.is_created(&("rule", format!("{bus}/{rule}"))) || self.is_new(it.arn())
            }
            StepResource::Generic(it) => self.used_by(it).any(|named| self.is_created(&named)),
            _ => false,
        }
    }

    /// The cluster checks the role after everything else about a rule or target.
    fn excuses_role(&self, arn: &str, error: &Error) -> bool {
        error.cause() == Some(Cause::RoleNotAssumable)
            && self.named(arn).is_some_and(|named| named.0 == "role" && self.done.contains_key(&named))
    }

    /// Whether an earlier step creates the queue that a pipe reads. The emulator refuses a missing FIFO queue.
    fn excuses_source(&self, it: &Definition, error: &Error) -> bool {
        let is_about_source = error.refusal().is_some_and(|it| it.fields.iter().any(|field| field.subject == "Source"));
        *it.kind == PIPE && is_about_source && self.is_new(it.text("Source"))
    }

    /// Whether an earlier step writes the link that a forwarder lacks, or that does not cover it yet.
    fn excuses_link(&self, arn: &str, error: &Error) -> bool {
        let region = arn.split(':').nth(3).unwrap_or_default();
        matches!(error.cause(), Some(Cause::NoLink | Cause::NotInLink))
            && self.done.contains_key(&(regions::LINK.title, region.to_owned()))
    }

    /// Whether an earlier step writes the connection that a target in AWS lacks.
    fn excuses_route(&self, arn: &str, error: &Error) -> bool {
        let mut reaching = self.wanted.connections.values().filter(|it| it.reaches(arn));
        // Until then, a queue of this account and region is taken for a built-in one, which has fewer settings.
        let is_taken_for_built_in = self.named(arn).is_some() && error.cause() == Some(Cause::UnknownSetting);
        (is_taken_for_built_in || matches!(error.cause(), Some(Cause::NoConnection | Cause::NoLink)))
            && reaching.any(|it| self.done.contains_key(&("connection", it.name.clone())))
    }
}

fn tag_count(thing: &StepResource) -> usize {
    match thing {
        StepResource::Bus(it) => it.tags.len(),
        StepResource::Rule(_, it) => it.tags.len(),
        StepResource::Role(it) => it.wanted.tags.len(),
        StepResource::User(it) => it.wanted.tags.len(),
        StepResource::Generic(it) => it.tag_count(),
        _ => 0,
    }
}
