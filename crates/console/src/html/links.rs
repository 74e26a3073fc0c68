//! The URLs of pages and actions that others link to.

use maud::{Markup, html};

use crate::actions::PATH_PREFIX;
use crate::params::url;
use crate::visit::Visit;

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
pub(crate) fn action(label: &str, name: &str, fields: &[(&str, &str)]) -> Markup {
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
    pub(crate) fn action(&self, label: &str, name: &str, event: &str) -> Markup {
        action(label, name, &[&self.fields()[..], &[("event", event)]].concat())
    }

    /// The flags of `bascule target`.
    pub(crate) fn flags(&self) -> [(&str, &str); 3] {
        [("bus", &self.bus), ("rule", &self.rule), ("id", &self.id)]
    }
}
