//! The URLs of pages and actions that others link to.

use maud::{Html, html};

use bascule_model::arn::Arn;

use crate::actions::PATH_PREFIX;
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

/// A link to the page of `arn`, if it has one and is in the region and account of `user_arn`. Otherwise the ARN.
pub(crate) fn resource(user_arn: &str, arn: &str) -> Html {
    let is_near = user_arn.split(':').skip(3).take(2).eq(arn.split(':').skip(3).take(2));
    let parsed = Arn::parse("Arn", arn).ok().filter(|_| is_near);
    let link = parsed.as_ref().and_then(|it| match (it.service(), it.resource().split_once('/')) {
        ("sqs", None) => Some((it.resource(), named("/queue", it.resource()))),
        ("events", Some(("event-bus", name))) => Some((name, bus(name))),
        ("events", Some(("api-destination", rest))) => rest.split('/').next().map(|it| (it, named("/destination", it))),
        ("schemas", Some(("schema", rest))) => {
            let (registry, schema) = rest.split_once('/')?;
            Some((rest, url("/schema", &[("registry", registry), ("schema", schema)])))
        }
        _ => None,
    });
    html! { @if let Some((name, url)) = link { a href=(url) { (name) } } @else { (arn) } }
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

/// A button that leads to the confirmation of an action.
pub(crate) fn action(label: &str, name: &str, fields: &[(&str, &str)]) -> Html {
    html! { a.button href=(url(&format!("{PATH_PREFIX}{name}"), fields)) { (label) } }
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
