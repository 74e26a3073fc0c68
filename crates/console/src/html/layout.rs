//! The frame around every page.

use http::StatusCode;
use maud::{DOCTYPE, Html, html};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;

use crate::html::parts;
use crate::responses::{OWN_SCRIPT_PATH, SCRIPT_PATH, STYLE_PATH, status_of};
use crate::visit::Visit;

/// The field of every form that proves where the form is from.
pub(crate) const FORM_TOKEN: &str = "form_token";

/// The label of an entry, its path, and the paths of the pages below it.
type Entry = (&'static str, &'static str, &'static [&'static str]);

const MENU: [(&str, &[Entry]); 6] = [
    ("", &[("Overview", "/", &[]), ("Map", "/map", &[])]),
    (
        "Routing",
        &[
            ("Buses and rules", "/buses", &["/bus", "/rule", "/target"]),
            ("Events", "/events", &["/event"]),
            ("Queues", "/queues", &["/queue"]),
            ("Dead letters", "/dead-letters", &[]),
            ("Archives", "/archives", &[]),
        ],
    ),
    (
        "Integrations",
        &[
            ("Schedules", "/schedules", &["/schedule", "/failed-runs"]),
            ("Pipes", "/pipes", &["/pipe"]),
            ("Webhook sources", "/webhooks", &["/webhook"]),
            ("Destinations", "/destinations", &["/destination"]),
        ],
    ),
    (
        "Contracts",
        &[("Schemas", "/schemas", &["/schema"]), ("Validators", "/validators", &["/validator", "/quarantine"])],
    ),
    (
        "Security",
        &[("Access", "/access", &["/findings"]), ("Encryption keys", "/keys", &[]), ("Audit log", "/audit", &[])],
    ),
    ("Operations", &[("Quotas", "/quotas", &[]), ("Cluster", "/cluster", &[])]),
];

/// Keeps htmx from evaluating text, adding styles and storing pages, and lets it show error pages.
const HTMX_CONFIG: &str = r#"{"allowEval": false, "allowScriptTags": false, "includeIndicatorStyles": false,
    "historyEnabled": false, "responseHandling": [{"code": ".*", "swap": true}]}"#;

pub(crate) struct Page {
    title: String,
    /// The labels and URLs of the pages above it.
    parents: Vec<(String, String)>,
    pub(crate) body: Html,
    pub(crate) has_updates: bool,
}

impl Page {
    pub(crate) fn new(title: impl Into<String>, body: Html) -> Self {
        Self { title: title.into(), parents: Vec::new(), body, has_updates: true }
    }

    /// For a page that is too costly to load again and again, or whose every reading must have its own audit record.
    pub(crate) const fn without_updates(mut self) -> Self {
        self.has_updates = false;
        self
    }

    pub(crate) fn below(mut self, label: impl Into<String>, url: String) -> Self {
        self.parents.push((label.into(), url));
        self
    }

    /// The answer to an update that leaves the whole page as it is.
    pub(crate) fn unchanged() -> Self {
        Self::new("Unchanged", html! { #unchanged {} })
    }

    pub(crate) fn error(refusal: &Refusal) -> Self {
        let title = match refusal.reason {
            Reason::AccessDenied => "Not allowed",
            Reason::ResourceNotFound | Reason::OperationUnknown => "Not found",
            _ => "The page cannot be shown",
        };
        // The other errors stay until the user does something, and each attempt would add an audit record.
        let has_updates = status_of(refusal.reason).is_server_error();
        Self { has_updates, ..Self::new(title, html! { #preview { (parts::refusal(refusal)) } }) }
    }
}

fn frame(title: &str, region: &str, body: &Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="htmx-config" content=(HTMX_CONFIG);
                title { (title.replace('`', "")) " · Bascule " (region) }
                link rel="icon" href="data:,";
                link rel="stylesheet" href=(STYLE_PATH);
                script defer src=(OWN_SCRIPT_PATH) {}
                script defer src=(SCRIPT_PATH) {}
            }
            body { (body) }
        }
    }
}

pub(crate) fn login_document(region: &str, body: &Html) -> Html {
    frame("Log in", region, &html! { main.login { h1 { "Log in to Bascule" } p.muted { "Region " (region) } (body) } })
}

pub(crate) fn form_token(visit: &Visit<'_>) -> Html {
    html! { input type="hidden" name=(FORM_TOKEN) value=(visit.session.form_token.reveal()); }
}

/// On a narrow screen, the menu is a popover, which needs no script.
fn header(visit: &Visit<'_>) -> Html {
    let (identity, path) = (&visit.session.identity, visit.request.path);
    html! {
        header data-session="valid" {
            p.brand { "Bascule " span.muted { (visit.region()) } }
            button.opener type="button" popovertarget="menu" { "Menu" }
            #menu popover {
                nav aria-label="Main" {
                    @for (heading, entries) in MENU {
                        div role="group" aria-label=[Some(heading).filter(|it| !it.is_empty())] {
                            @if !heading.is_empty() { p aria-hidden="true" { (heading) } }
                            @for (label, url, below) in entries {
                                a href=(url) aria-current=[(*url == path || below.contains(&path)).then_some("page")] {
                                    (label)
                                }
                            }
                        }
                    }
                }
                form.user method="post" action="/logout" {
                    p {
                        (identity.arn.rsplit(':').next().unwrap_or_default()) br;
                        span.muted { "Account " (identity.account) }
                    }
                    (form_token(visit))
                    button { "Log out" }
                }
            }
        }
    }
}

pub(crate) fn document(visit: &Visit<'_>, status: StatusCode, page: &Page) -> Html {
    // Only pages that are loaded whole show it.
    let is_whole = visit.request.form.is_none() && !visit.is_update();
    let result = is_whole.then(|| visit.session.result.lock().take()).flatten();
    let shown = visit.shown.lock().clone();
    let body = html! {
        a.skip href="#content" { "Skip to content" }
        (header(visit))
        main #content tabindex="-1" {
            @if let Some(result) = result { .notice.good role="status" { (result) } }
            @if page.has_updates {
                // The script shows the control and writes its texts.
                #updates hidden data-seconds=(visit.plan_next_update()) { span {} button type="button" {} }
                p #updates-problem .notice.warning role="alert" {}
            }
            #page data-status=(status.as_u16()) data-shown=(shown) {
                @if !page.parents.is_empty() {
                    nav.parents aria-label="Pages above" {
                        @for (label, url) in &page.parents { a href=(url) { (label) } " / " }
                    }
                }
                h1 { (parts::prose(&page.title)) }
                (page.body)
                p.loaded.muted {
                    "Loaded at " (parts::time(Some(&bascule_api::time::timestamp(visit.now)))) ". All times are UTC."
                }
            }
        }
    };
    frame(&page.title, &visit.region(), &visit.session.path.apply(body))
}
