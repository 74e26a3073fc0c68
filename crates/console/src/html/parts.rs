//! Tables, badges, notices and other small parts.

use std::fmt::Debug;

use maud::{Html, html};
use prost_types::Timestamp;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;

use crate::html::format;
use crate::params::url;

const GOOD: &str =
    "active, allowed, authorized, completed, delivered, enabled, flowing, healthy, matched, ok, paired, up";
const WARNING: &str = "delayed, disabled, draining, gained, joining, lost, near miss, paused, pending, \
                       retrying, slow, unmatched, unpaired";
const BAD: &str = "alarm, dead lettered, denied, down, dropped, explicit deny, failed, failing, forbidden, \
                   implicit deny, key unavailable, no key, quarantined, refused, undecryptable, unhealthy, \
                   unreachable, deauthorized, inactive";

/// A message of the API, which marks names and commands with backticks. It may quote a server's reply, so a backtick
/// without a partner leaves the whole message as it is.
pub(crate) fn prose(text: &str) -> Html {
    if text.matches('`').count() % 2 == 1 {
        return html! { (text) };
    }
    html! { @for (at, part) in text.split('`').enumerate() { @if at % 2 == 1 { code { (part) } } @else { (part) } } }
}

/// The class that colours a state.
pub(crate) fn tone(state: impl Debug) -> &'static str {
    let words = format::words(state);
    let tones = [("good", GOOD), ("warning", WARNING), ("bad", BAD)];
    tones.into_iter().find(|(_, states)| states.split(", ").any(|it| it == words)).map_or("plain", |(tone, _)| tone)
}

/// A value of one of the API's enums.
pub(crate) fn badge(state: impl Debug + Copy) -> Html {
    html! { span.badge.(tone(state)) { (format::words(state)) } }
}

pub(crate) fn time(time: Option<&Timestamp>) -> Html {
    let text = time.and_then(bascule_api::time::millis).map(|time| time.rfc3339_seconds());
    html! { @if let Some(text) = text { time datetime=(text) { (text.replace('T', " ").trim_end_matches('Z')) } } }
}

pub(crate) fn json(text: &str) -> Html {
    html! { pre { (format::indent(text)) } }
}

pub(crate) fn command(line: &str) -> Html {
    html! { pre.command { (line) } }
}

pub(crate) fn button(label: &str, url: &str) -> Html {
    html! { a.button href=(url) { (label) } }
}

/// What a response says about its own completeness.
pub(crate) fn notes(notes: &[String]) -> Html {
    html! { @for note in notes { p.notice.plain { (prose(note)) } } }
}

/// Gives each cell its heading, which narrow screens show in place of columns. Users' text cannot match, being escaped.
fn labelled(row: Html, headings: &[&str]) -> Html {
    let row = row.into_string();
    let mut cells = row.split("<td");
    let mut html = cells.next().unwrap_or_default().to_owned();
    for (at, cell) in cells.enumerate() {
        let heading = headings.get(at).map_or("", |it| it.trim_start_matches('#'));
        html += &format!("<td data-label=\"{}\"{cell}", text(heading).into_string());
    }
    Html::from_already_escaped(html)
}

/// A table, or the sentence `empty` if it has no rows. A heading that starts with `#` is that of a column of numbers.
pub(crate) fn table(headings: &[&str], rows: impl IntoIterator<Item = Html>, empty: &str) -> Html {
    let rows: Vec<Html> = rows.into_iter().collect();
    html! {
        @if rows.is_empty() { p.empty { (prose(empty)) } } @else {
            table {
                thead { tr { @for it in headings { th.number[it.starts_with('#')] { (it.trim_start_matches('#')) } } } }
                tbody { @for row in rows { tr { (labelled(row, headings)) } } }
            }
        }
    }
}

/// Labelled values. Empty ones are left out.
pub(crate) fn facts(rows: &[(&str, Html)]) -> Html {
    let filled = rows.iter().filter(|(_, value)| !value.clone().into_string().is_empty());
    html! { dl { @for (label, value) in filled { dt { (label) } dd { (value) } } } }
}

pub(crate) fn text(text: &str) -> Html {
    html! { (text) }
}

pub(crate) fn refusal(refusal: &Refusal) -> Html {
    let is_denial = refusal.reason == Reason::AccessDenied;
    html! {
        .notice.refusal.(if is_denial { "plain" } else { "bad" }) {
            p { @if is_denial { strong { "Not allowed. " } } (prose(&refusal.message)) }
            @if let Some(id) = &refusal.request_id {
                p.muted { "Request " a href=(url("/audit", &[("show", "all"), ("request", id)])) { (id) } }
            }
        }
    }
}

/// A part of a page that needs a call of its own. If that fails, the rest of the page still shows.
pub(crate) fn section<T>(title: &str, result: Result<T, Refusal>, render: impl FnOnce(T) -> Html) -> Html {
    html! { section { h2 { (title) } (result.map_or_else(|error| refusal(&error), render)) } }
}

#[cfg(test)]
mod tests {
    use bascule_api::v1::EventOutcome;

    use super::*;

    #[test]
    fn markup_in_messages_stays_text() {
        assert_eq!(prose("<b> `<i>\"` &").into_string(), "&lt;b&gt; <code>&lt;i&gt;&quot;</code> &amp;");
        assert_eq!(prose("Reply: don`t <b>. Run `a`.").into_string(), "Reply: don`t &lt;b&gt;. Run `a`.");
    }

    #[test]
    fn only_states_that_are_known_to_be_good_look_good() {
        let states =
            [EventOutcome::Delivered, EventOutcome::Retrying, EventOutcome::DeadLettered, EventOutcome::Unknown];
        assert_eq!(states.map(tone), ["good", "warning", "bad", "plain"]);
    }
}
