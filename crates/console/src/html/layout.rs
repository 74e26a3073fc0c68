//! The frame around every page.

use maud::{DOCTYPE, Html, html};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;

use crate::html::parts;
use crate::responses::{SCRIPT_PATH, SESSION_SCRIPT_PATH, STYLE_PATH};
use crate::visit::Visit;

/// The field of every form that proves where the form is from.
pub(crate) const FORM_TOKEN: &str = "form_token";

/// Each entry has its label, its path, and the paths of the pages below it.
const MENU: [(&str, &str, &[&str]); 17] = [
    ("Overview", "/", &[]),
    ("Buses and rules", "/buses", &["/bus", "/rule", "/target"]),
    ("Events", "/events", &["/event"]),
    ("Dead letters", "/dead-letters", &[]),
    ("Queues", "/queues", &["/queue"]),
    ("Schedules", "/schedules", &["/schedule", "/failed-runs"]),
    ("Pipes", "/pipes", &["/pipe"]),
    ("Destinations", "/destinations", &["/destination"]),
    ("Webhook sources", "/webhooks", &["/webhook"]),
    ("Archives", "/archives", &[]),
    ("Schemas", "/schemas", &["/schema"]),
    ("Validators", "/validators", &["/validator", "/quarantine"]),
    ("Access", "/access", &["/findings"]),
    ("Encryption keys", "/keys", &[]),
    ("Quotas", "/quotas", &[]),
    ("Audit log", "/audit", &[]),
    ("Cluster", "/cluster", &[]),
];

/// Keeps htmx from evaluating text, adding styles and storing pages, and lets it show error pages.
const HTMX_CONFIG: &str = r#"{"allowEval": false, "allowScriptTags": false, "includeIndicatorStyles": false,
    "historyEnabled": false, "responseHandling": [{"code": ".*", "swap": true}]}"#;

pub(crate) struct Page {
    title: String,
    /// The labels and URLs of the pages above it.
    parents: Vec<(String, String)>,
    body: Html,
}

impl Page {
    pub(crate) fn new(title: impl Into<String>, body: Html) -> Self {
        Self { title: title.into(), parents: Vec::new(), body }
    }

    pub(crate) fn below(mut self, label: impl Into<String>, url: String) -> Self {
        self.parents.push((label.into(), url));
        self
    }

    pub(crate) fn error(refusal: &Refusal) -> Self {
        let title = match refusal.reason {
            Reason::AccessDenied => "Not allowed",
            Reason::ResourceNotFound | Reason::OperationUnknown => "Not found",
            _ => "The page cannot be shown",
        };
        Self::new(title, html! { #preview { (parts::refusal(refusal)) } })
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
                script defer src=(SESSION_SCRIPT_PATH) {}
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

pub(crate) fn document(visit: &Visit<'_>, page: &Page) -> Html {
    let (identity, path) = (&visit.session.identity, visit.request.path);
    // Only pages that are loaded whole show it.
    let result = visit.request.form.is_none().then(|| visit.session.result.lock().take()).flatten();
    let body = html! {
        a.skip href="#content" { "Skip to content" }
        header data-session="valid" {
            p.brand { "Bascule " span.muted { (visit.region()) } }
            nav aria-label="Main" {
                @for (label, url, below) in MENU {
                    a href=(url) aria-current=[(url == path || below.contains(&path)).then_some("page")] { (label) }
                }
            }
            form.user method="post" action="/logout" {
                p {
                    (identity.arn.rsplit(':').next().unwrap_or_default()) br; span.muted {
                        "Account " (identity.account)
                    }
                }
                (form_token(visit))
                button { "Log out" }
            }
        }
        main #content tabindex="-1" {
            @if let Some(result) = result { .notice.good role="status" { (result) } }
            @if !page.parents.is_empty() {
                nav.parents aria-label="Pages above" {
                    @for (label, url) in &page.parents { a href=(url) { (label) } " / " }
                }
            }
            h1 { (parts::prose(&page.title)) }
            (page.body)
            p.muted.loaded { "Loaded at " (visit.now.rfc3339_seconds()) ". All times are UTC." }
        }
    };
    frame(&page.title, &visit.region(), &visit.session.path.apply(body))
}
