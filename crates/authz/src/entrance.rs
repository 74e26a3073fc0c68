//! Decides what enters a bus or a queue other than by PutEvents, SendMessage, a target or another region.
//!
//! In: a view, a sender, a bus or queue, and the event's source and detail type.
//! Out: a permit, or the denial.
//! Never: a permit despite a `Deny` or a closed account, from feature level 3 on.
//!
//! These senders need no `Allow`: the right to create the source, or to make the call, stands for it.

mod message_key;
mod starter;

use std::net::IpAddr;

use bascule_model::name::AccountId;
use bascule_model::policy::PolicyKind;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_policy::explain::explain;
use bascule_policy::request::{ContextPair, Value, Values};
use bascule_policy::{Decision, decide};
use bascule_statemachine::codec::starter::Starter;
use bascule_statemachine::level::Feature;
use bascule_view::{Bus, Queue, View, schedule_bus_uid};

use crate::analysis::subjects::resource_arn;
use crate::permit::Permit;
use crate::target_authz::{EventAttributes, PUT_EVENTS, SEND_MESSAGE, applies_to_all_events, of_event};
use crate::{
    AuthzDenial, AuthzRequest, Caller, CallerKind, EVENTS_SERVICE, Observed, Observer, Requirement, ResourceRef,
    UnknownPrincipal, org_position, require, with_request,
};

/// The service principal of alarms.
pub const ALARMS_SERVICE: &str = "cloudwatch.amazonaws.com";
const AUDIT_SERVICE: &str = "cloudtrail.amazonaws.com";
const QUEUES_SERVICE: &str = "sqs.amazonaws.com";
const PUT_PARTNER_EVENTS: &str = "events:PutPartnerEvents";

/// A bus or a queue.
#[derive(Debug, Clone, Copy)]
pub enum Destination<'a> {
    /// It takes `events:PutEvents`.
    Bus(&'a Bus),
    /// It takes `sqs:SendMessage`.
    Queue(&'a Queue),
}

impl Destination<'_> {
    /// Its ARN.
    #[must_use]
    pub fn arn(self, view: &View) -> String {
        match self {
            Self::Bus(bus) => arn_in(view, bus.account, "event-bus", bus.name.as_str()),
            Self::Queue(queue) => arn_in(view, queue.account, "queue", queue.settings.name.as_str()),
        }
    }

    /// The account of the bus or queue.
    pub const fn owner(self) -> AccountId {
        match self {
            Self::Bus(bus) => bus.account,
            Self::Queue(queue) => queue.account,
        }
    }

    /// The action that lets something in.
    pub const fn action(self) -> &'static str {
        match self {
            Self::Bus(_) => PUT_EVENTS,
            Self::Queue(_) => SEND_MESSAGE,
        }
    }

    const fn uid(self) -> Uid {
        match self {
            Self::Bus(bus) => bus.uid,
            Self::Queue(queue) => queue.uid,
        }
    }
}

fn arn_in(view: &View, account: AccountId, kind: &str, name: &str) -> String {
    view.cluster
        .as_ref()
        .map_or_else(String::new, |cluster| resource_arn(&cluster.scope.of_account(account), kind, name))
}

/// The principal of an entrance.
#[derive(Debug, Clone)]
pub struct Sender {
    pub(super) caller: Caller,
    source: String,
    pub(super) kind: SenderKind,
    from: Option<IpAddr>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SenderKind {
    Service,
    Webhook,
    Partner,
    Caller,
}

impl Sender {
    /// A service that acts for `source`, a resource of `account`. It counts as a principal of that account, so that a
    /// `Deny` for outsiders spares it. As in AWS, service control policies do not apply to it.
    #[must_use]
    pub fn service(view: &View, name: &'static str, account: AccountId, source: String) -> Self {
        Self {
            caller: member(view, account, CallerKind::Service { name }),
            source,
            kind: SenderKind::Service,
            from: None,
        }
    }

    /// The audit log, which sends to the audit bus.
    #[must_use]
    pub fn audit_log(view: &View, bus: &Bus) -> Self {
        Self::service(view, AUDIT_SERVICE, bus.account, Destination::Bus(bus).arn(view))
    }

    /// The redrive policy of a queue.
    #[must_use]
    pub fn redrive_policy(view: &View, queue: &Queue) -> Self {
        Self::service(view, QUEUES_SERVICE, queue.account, Destination::Queue(queue).arn(view))
    }

    /// A webhook source. Its secret is a credential of the account, so policies see it as a user with the source's ARN.
    #[must_use]
    pub fn webhook(view: &View, account: AccountId, arn: &str, from: Option<IpAddr>) -> Self {
        // With its bare name, it could pass a condition that exempts a user.
        let who = CallerKind::User { arn: arn.to_owned(), name: arn.to_owned() };
        let caller = Caller { id: arn.to_owned(), ..member(view, account, who) };
        Self { caller, source: arn.to_owned(), kind: SenderKind::Webhook, from }
    }

    /// A partner's caller. Its own policies have decided on `PutPartnerEvents`, so only the customer's are left.
    #[must_use]
    pub fn partner(caller: &Caller, source: String, from: Option<IpAddr>) -> Self {
        let caller = Caller { identity: Vec::new(), boundary: None, session: None, scps: Vec::new(), ..caller.clone() };
        Self { caller, source, kind: SenderKind::Partner, from }
    }

    /// A caller whose operation puts events on a bus under another action.
    #[must_use]
    pub const fn caller(caller: Caller, from: Option<IpAddr>) -> Self {
        Self { caller, source: String::new(), kind: SenderKind::Caller, from }
    }

    /// A replay, which acts as the caller that started it.
    #[must_use]
    pub fn replay(view: &View, replay: &bascule_view::replay::Replay) -> Self {
        let resource = &replay.resource;
        let arn = arn_in(view, resource.account, &resource.kind, &resource.name);
        Self::service(view, EVENTS_SERVICE, resource.account, arn).started_by(view, replay.record.starter.as_ref())
    }

    /// A move task of a dead-letter queue, which acts as the caller that started it.
    #[must_use]
    pub fn move_task(view: &View, source: &Queue, starter: Option<&Starter>) -> Self {
        Self::redrive_policy(view, source).started_by(view, starter)
    }

    /// The ARN of the resource that sends; empty for a caller.
    #[must_use]
    pub fn source(&self) -> &str {
        &self.source
    }

    /// The principal's ARN, or the name of the service.
    #[must_use]
    pub fn principal(&self) -> &str {
        self.caller.arn()
    }

    /// Decides on one event. Without an `event`, a bus must admit every event. `observe` gets no grant.
    ///
    /// # Errors
    /// Fails if a policy denies it or cannot be evaluated, or if the destination's account is closed.
    pub fn decide(
        &self,
        view: &View,
        to: Destination<'_>,
        event: Option<&EventAttributes>,
        now: Millis,
        observe: Observer,
    ) -> Result<Permit, AuthzDenial> {
        if !view.has(Feature::DenyEverywhere) || to.uid() == schedule_bus_uid(to.owner()) {
            return Ok(Permit(to.uid()));
        }
        for action in self.actions(to) {
            self.ask(view, (action, to), of_event(event), now, |question| {
                let decided = if view.iam.account(question.owner).is_some_and(|owner| owner.closed) {
                    observe(question, Observed::Refused);
                    let why = UnknownPrincipal::Closed(question.owner).to_string();
                    Err(AuthzDenial { public_reason: why.clone(), why })
                } else {
                    require(view, &self.caller, question, Requirement::NoDeny, observe)
                };
                decided.map_err(|denial| self.explained(question, &denial))
            })?;
        }
        Ok(Permit(to.uid()))
    }

    /// After a denial without an event: whether the bus denies every event, and not only some.
    #[must_use]
    pub fn is_always_denied(&self, view: &View, bus: &Bus, now: Millis) -> bool {
        self.ask(view, (PUT_EVENTS, Destination::Bus(bus)), of_event(None), now, |question| {
            with_request(view, &self.caller, question, |request, layers| match decide(request, layers) {
                Decision::Denied(denial) => applies_to_all_events(&denial, || explain(request, layers).statements),
                // The account is closed.
                Decision::Allowed(_) => true,
            })
        })
    }

    /// The actions of which a `Deny` stops it.
    pub(super) fn actions(&self, to: Destination<'_>) -> impl Iterator<Item = &'static str> {
        [to.action()].into_iter().chain((self.kind == SenderKind::Partner).then_some(PUT_PARTNER_EVENTS))
    }

    /// Builds the request, which decisions and the analysis share. `keys` are those of the event.
    pub(super) fn ask<'a, T>(
        &'a self,
        view: &View,
        (action, to): (&str, Destination<'_>),
        mut keys: Vec<ContextPair<'a>>,
        now: Millis,
        then: impl FnOnce(&AuthzRequest<'_>) -> T,
    ) -> T {
        let on = match to {
            Destination::Bus(bus) => {
                keys.push(("events:eventBusInvocation", Values::One(Value::Bool(false))));
                ResourceRef::Bus(bus.name.as_str())
            }
            Destination::Queue(queue) => {
                keys.clear();
                ResourceRef::Queue(queue.settings.name.as_str())
            }
        };
        if let Some(account) = self.caller.account.filter(|_| self.kind != SenderKind::Caller) {
            let text = |text: &'a str| Values::One(Value::Text(text));
            keys.extend([
                ("aws:SourceArn", text(&self.source)),
                ("aws:SourceAccount", Values::One(Value::Account(account))),
            ]);
            if let Some(place) = &self.caller.place {
                keys.extend([
                    ("aws:SourceOrgID", text(&place.organization)),
                    ("aws:SourceOrgPaths", text(&place.path)),
                ]);
            }
        }
        let (arn, owner) = (to.arn(view), to.owner());
        then(&AuthzRequest { action, arn: &arn, owner, on, tags: &[], keys: &keys, from: self.from, now })
    }

    /// An outsider learns nothing about the policies, and a webhook's sender not even the bus.
    fn explained(&self, question: &AuthzRequest<'_>, denial: &AuthzDenial) -> AuthzDenial {
        let about = format!("`{}` may not {} on `{}`", self.principal(), question.action, question.arn);
        let public_reason = match self.kind {
            SenderKind::Webhook | SenderKind::Partner => {
                "the event was not stored, because a policy of the receiver denies it. Ask the receiver to change the policy".to_owned()
            }
            SenderKind::Service | SenderKind::Caller => format!("{about}: {}", denial.public_reason),
        };
        AuthzDenial { public_reason, why: format!("{about}: {}", denial.why) }
    }
}

/// A principal of `account` that has no policies of its own.
pub(super) fn member(view: &View, account: AccountId, who: CallerKind) -> Caller {
    Caller {
        who,
        account: Some(account),
        place: org_position(&view.iam, account),
        scps: view.iam.levels(account, PolicyKind::ServiceControl).unwrap_or_default(),
        ..Caller::events()
    }
}
