//! The URLs of pages and actions that others link to.

use maud::{Html, html};

use crate::actions::PATH_PREFIX;
use crate::html::resources::{Kind, Resource};
use crate::params::url;
use crate::visit::Visit;

/// The error code of an event in quarantine.
pub(crate) const QUARANTINED: &str = "QUARANTINED";
/// With a group's name, this stands for a bus in the API of dead letters.
pub(crate) const GROUP_PREFIX: &str = "schedule-group/";

/// The page of a resource that has only a name.
pub(crate) fn named(page: &str, name: &str) -> String {
    url(page, &[("name", name)])
}

pub(crate) fn schedule(group: &str, name: &str) -> String {
    url("/schedule", &[("group", group), ("name", name)])
}

pub(crate) fn failed_runs(group: &str) -> String {
    url("/failed-runs", &[("group", group)])
}

/// The page with the dead letters of a bus or a group of schedules that have this code, or any.
pub(crate) fn dead_letters(owner: &str, code: &str) -> String {
    match owner.strip_prefix(GROUP_PREFIX) {
        Some(group) => failed_runs(group),
        None => url(if code == QUARANTINED { "/quarantine" } else { "/dead-letters" }, &[("bus", owner)]),
    }
}

/// The name in `arn`, with a link if it has a page and is in the region and account of `user_arn`.
pub(crate) fn resource(user_arn: &str, arn: &str) -> Html {
    match Resource::parse(user_arn, arn) {
        Some(it) if it.kind == Kind::Other => it.with_kind(),
        Some(it) => it.without_kind(),
        None => html! { (arn) },
    }
}

pub(crate) fn bus(bus: &str) -> String {
    url("/bus", &[("bus", bus)])
}

pub(crate) fn rule(bus: &str, rule: &str) -> String {
    url("/rule", &[("bus", bus), ("rule", rule)])
}

pub(crate) fn event(bus: &str, id: &str) -> String {
    url("/event", &[("bus", bus), ("event", id)])
}

/// Whether an action removes something for good, or gives up work that cannot be taken up again.
pub(crate) fn is_destructive(action: &str) -> bool {
    action.starts_with("delete-")
        || matches!(action, "purge-queue" | "discard" | "give-up-head" | "cancel-replay" | "rotate-webhook")
}

/// A button that leads to the confirmation of an action.
pub(crate) fn action(label: &str, name: &str, fields: &[(&str, &str)]) -> Html {
    html! { a.button.danger[is_destructive(name)] href=(url(&format!("{PATH_PREFIX}{name}"), fields)) { (label) } }
}

/// The button for a test event, unless the bus takes only a partner's events.
pub(crate) fn put_event(bus: &str) -> Html {
    html! { @if !bus.contains("aws.partner/") { (action("Put a test event", "put-event", &[("bus", bus)])) } }
}

/// The names that identify a target.
#[derive(Clone)]
pub(crate) struct TargetPath {
    pub(crate) bus: String,
    pub(crate) rule: String,
    pub(crate) id: String,
}

impl TargetPath {
    pub(crate) fn new(bus: &str, rule: &str, id: &str) -> Self {
        Self { bus: bus.to_owned(), rule: rule.to_owned(), id: id.to_owned() }
    }

    pub(crate) fn of(visit: &Visit<'_>) -> Self {
        Self { bus: visit.bus(), rule: visit.param("rule"), id: visit.param("target") }
    }

    fn fields(&self) -> [(&str, &str); 3] {
        [("bus", &self.bus), ("rule", &self.rule), ("target", &self.id)]
    }

    pub(crate) fn url(&self) -> String {
        url("/target", &self.fields())
    }

    /// A button for an action on this target. `event`, if not empty, is what it is about or what led to it.
    pub(crate) fn action(&self, label: &str, name: &str, event: &str) -> Html {
        action(label, name, &[&self.fields()[..], &[("event", event)]].concat())
    }

    /// The flags of `bascule target`.
    pub(crate) fn flags(&self) -> [(&str, &str); 3] {
        [("bus", &self.bus), ("rule", &self.rule), ("id", &self.id)]
    }
}
