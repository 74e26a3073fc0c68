//! One request of a browser that has logged in: all that a page or an action can use.

use std::sync::atomic::{AtomicBool, Ordering};

use maud::{Html, html};

use bascule_api::iam::v1::GetCallerIdentityRequest;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ingress::signed::ApiRequest;
use bascule_model::ambient::PortFuture;
use bascule_model::time::{BootMillis, Millis};

use crate::limits::ACTION_LIMIT_MS;
use crate::params::{invalid, url};
use crate::sessions::Session;
use crate::site::{Console, Parsed};

const PAGE_TOKEN: &str = "page";

pub(crate) struct Visit<'a> {
    console: &'a Console,
    pub(crate) request: &'a Parsed<'a>,
    pub(crate) session: &'a Session,
    pub(crate) now: Millis,
    began: BootMillis,
    was_refused: AtomicBool,
}

impl<'a> Visit<'a> {
    pub(crate) fn new(console: &'a Console, request: &'a Parsed<'a>, session: &'a Session) -> Self {
        Self {
            console,
            request,
            session,
            now: console.clock.wall(),
            began: console.clock.boot(),
            was_refused: AtomicBool::new(false),
        }
    }

    /// Calls the API with the rights of the login.
    pub(crate) fn call<Q: ApiRequest>(&self, request: Q) -> PortFuture<'_, Result<Q::Response, Refusal>> {
        Box::pin(async move {
            let result = self.console.api.call_for_browser(self.request.browser, &self.session.login, request).await;
            let is_about_caller =
                |reason| matches!(reason, Reason::Unauthenticated | Reason::CredentialsExpired | Reason::AccessDenied);
            self.was_refused.fetch_or(result.as_ref().is_err_and(|it| is_about_caller(it.reason)), Ordering::Relaxed);
            result
        })
    }

    /// Finds out whether calls were refused because the login is no longer valid.
    pub(crate) async fn login_error(&self) -> Option<Refusal> {
        if !self.was_refused.load(Ordering::Relaxed) {
            return None;
        }
        match self.call(GetCallerIdentityRequest {}).await {
            Ok(it) => (!it.problem.is_empty()).then(|| Refusal::new(Reason::AccessDenied, it.problem)),
            Err(it) => matches!(it.reason, Reason::Unauthenticated | Reason::CredentialsExpired).then_some(it),
        }
    }

    /// Whether an action or a check that takes several calls may make another.
    pub(crate) fn has_time_left(&self) -> bool {
        self.console.clock.boot().since(self.began) < ACTION_LIMIT_MS
    }

    pub(crate) fn region(&self) -> String {
        // The emulator can change it.
        let current =
            self.console.api.view().ok().and_then(|view| Some(view.cluster.as_ref()?.scope.region().to_owned()));
        current.unwrap_or_else(|| self.console.region.clone())
    }

    /// A field of the query; empty if there is none.
    pub(crate) fn param(&self, name: &str) -> String {
        self.request.query.get(name).unwrap_or_default().trim().to_owned()
    }

    pub(crate) fn bus(&self) -> String {
        Some(self.param("bus")).filter(|bus| !bus.is_empty()).unwrap_or_else(|| "default".to_owned())
    }

    /// A field of the form, or `initial` until the form is sent. A link cannot fill it in.
    pub(crate) fn field(&self, name: &str, initial: &str) -> String {
        self.request.form.as_ref().and_then(|form| form.get(name)).unwrap_or(initial).to_owned()
    }

    pub(crate) fn page_token(&self) -> String {
        self.param(PAGE_TOKEN)
    }

    /// This page's URL with one field changed. It leads to the first page of a list, unless that field is the page.
    pub(crate) fn url_with(&self, name: &str, value: &str) -> String {
        let kept = self.request.query.pairs().filter(|(known, _)| *known != name && *known != PAGE_TOKEN);
        url(self.request.path, &kept.chain([(name, value)]).collect::<Vec<_>>())
    }

    /// Links to the first and the next page of a list.
    pub(crate) fn pager(&self, next_token: &str) -> Html {
        html! {
            @if !next_token.is_empty() || !self.page_token().is_empty() {
                p.buttons {
                    @if !self.page_token().is_empty() { a.button href=(self.url_with(PAGE_TOKEN, "")) { "First page" } }
                    @if !next_token.is_empty() { a.button href=(self.url_with(PAGE_TOKEN, next_token)) { "Next page" } }
                }
            }
        }
    }
}

/// Reads a time that a person has typed. Empty text means none.
pub(crate) fn parse_time(label: &str, text: &str) -> Result<Option<prost_types::Timestamp>, Refusal> {
    let parse = |text| Millis::parse(text).map(bascule_api::time::timestamp);
    let time = Some(text.trim()).filter(|text| !text.is_empty()).map(parse).transpose();
    time.map_err(|error| invalid(format!("{label}: {error}, such as `2026-11-23T09:30:00Z`.")))
}
