//! What the lists of resources have in common.

use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_ingress::signed::ApiRequest;

use crate::html::{forms, parts};
use crate::limits::COUNTING_LIMIT_CALLS;
use crate::visit::Visit;

/// The rows of one page, and the token of the next.
pub(super) type Rows = Result<(Vec<Html>, String), Refusal>;

/// A search by name, and a page of the list. `none` is what to say if the account has no such resource.
pub(super) fn searchable(visit: &Visit<'_>, headings: &[&str], rows: Rows, none: &str) -> Html {
    let (rows, next_page_token) = match rows {
        Ok(page) => page,
        Err(refusal) => return parts::refusal(&refusal),
    };
    let prefix = visit.param("prefix");
    let is_whole = prefix.is_empty() && visit.page_token().is_empty() && next_page_token.is_empty();
    let search = html! {
        @for (name, value) in visit.request.query.pairs().filter(|(name, _)| matches!(*name, "show" | "group")) {
            input type="hidden" name=(name) value=(value);
        }
        (forms::line("Name starts with", "prefix", &prefix, ""))
    };
    html! {
        @if !(is_whole && rows.is_empty()) { (forms::filter(visit, "Search", &search)) }
        (parts::table(headings, rows, if is_whole { none } else { "This page has none with such a name." }))
        (visit.pager(&next_page_token))
    }
}

/// The first cell of a row.
pub(super) fn name_cell(name: &str, url: Option<String>, description: &str) -> Html {
    html! {
        td {
            @if let Some(url) = url { a href=(url) { (name) } } @else { (name) }
            @if !description.is_empty() { p.muted { (description) } }
        }
    }
}

/// The name in a bus's ARN, which can have slashes.
pub(super) fn bus_name(arn: &str) -> &str {
    arn.split_once('/').map_or(arn, |(_, name)| name)
}

/// Reads a list from its start, as far as the limit allows. Returns its items, and whether these are all.
pub(super) async fn read_all<Q: ApiRequest, T>(
    visit: &Visit<'_>,
    request: fn(String) -> Q,
    items: fn(Q::Response) -> (Vec<T>, String),
) -> Result<(Vec<T>, bool), Refusal> {
    let (mut all, mut token) = (Vec::new(), String::new());
    for _ in 0..COUNTING_LIMIT_CALLS {
        let (page, next) = items(visit.call(request(token)).await?);
        all.extend(page);
        if next.is_empty() {
            return Ok((all, true));
        }
        token = next;
    }
    Ok((all, false))
}
