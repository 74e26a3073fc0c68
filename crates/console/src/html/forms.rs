//! The fields of forms.

use maud::{Html, html};

use crate::visit::Visit;

/// A field for one line. `example` shows while it is empty.
pub(crate) fn line(label: &str, name: &str, value: &str, example: &str) -> Html {
    html! {
        label { (label) input name=(name) value=(value) placeholder=(example) spellcheck="false" autocomplete="off"; }
    }
}

pub(crate) fn lines(label: &str, name: &str, value: &str) -> Html {
    let rows = (value.lines().count() + 1).clamp(3, 20);
    // Browsers drop the first line break of a text area.
    html! { label { (label) textarea name=(name) rows=(rows) spellcheck="false" { "\n" (value) } } }
}

/// A choice between values, each with its label.
pub(crate) fn choice(label: &str, name: &str, chosen: &str, values: &[(&str, &str)]) -> Html {
    html! {
        label {
            (label)
            select name=(name) {
                @for (value, label) in values { option value=(value) selected[*value == chosen] { (label) } }
            }
        }
    }
}

/// A field that suggests values, and accepts others too.
pub(crate) fn suggesting(label: &str, name: &str, value: &str, suggestions: &[String]) -> Html {
    html! {
        label { (label) input name=(name) value=(value) list={ (name) "-list" } spellcheck="false" autocomplete="off"; }
        datalist id={ (name) "-list" } { @for it in suggestions { option value=(it); } }
    }
}

/// A form whose fields become this page's query.
pub(crate) fn filter(visit: &Visit<'_>, button: &str, fields: &Html) -> Html {
    html! { form.filter action=(visit.request.path) { (fields) button { (button) } } }
}

/// Links that set one field of the query. The first value is the default.
pub(crate) fn tabs(visit: &Visit<'_>, label: &str, name: &str, values: &[(&str, &str)]) -> Html {
    let given = visit.param(name);
    let chosen = values.iter().position(|(value, _)| *value == given).unwrap_or(0);
    html! {
        nav.tabs aria-label=(label) {
            @for (at, (value, label)) in values.iter().enumerate() {
                a href=(visit.url_with(name, value)) aria-current=[(at == chosen).then_some("true")] { (label) }
            }
        }
    }
}
