//! One request of a browser that has logged in: all that a page or an action can use.

use std::sync::atomic::{AtomicBool, Ordering};

use maud::{Html, html};
use parking_lot::Mutex;

use bascule_api::fields;
use bascule_api::iam::v1::GetCallerIdentityRequest;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ingress::signed::{ApiRequest, Browser};
use bascule_keyring::signature::sha256_hex;
use bascule_model::ambient::PortFuture;
use bascule_model::time::{BootMillis, Millis};

use crate::limits::{ACTION_LIMIT_MS, FAILED_UPDATE_INTERVAL_SECONDS, UPDATE_INTERVAL_SECONDS};
use crate::params::{invalid, url};
use crate::sessions::Session;
use crate::site::{Console, Parsed};
use crate::updates::{Call, Load, UPDATE_HEADER};

const PAGE_TOKEN: &str = "page";
const DIGEST_DIGITS: usize = 16;

pub(crate) struct Visit<'a> {
    console: &'a Console,
    pub(crate) request: &'a Parsed<'a>,
    pub(crate) session: &'a Session,
    pub(crate) now: Millis,
    pub(crate) began: BootMillis,
    /// What earlier visits have met, if this one updates their page.
    earlier: Option<Load>,
    /// The same, with what this visit meets.
    load: Mutex<Load>,
    /// The digest of the events whose content the browser shows.
    pub(crate) shown: Mutex<String>,
    was_refused: AtomicBool,
    /// A call has failed in a way that the next update will try again.
    has_failed: AtomicBool,
}

impl<'a> Visit<'a> {
    pub(crate) fn new(console: &'a Console, request: &'a Parsed<'a>, session: &'a Session) -> Self {
        let (began, is_asked) = (console.clock.boot(), is_asking_for_update(request));
        let earlier = is_asked.then(|| session.loads.lock().resume(&own_url(request), began)).flatten();
        let load = Mutex::new(earlier.clone().unwrap_or_else(|| Load::new(began)));
        let shown = request.headers.get(UPDATE_HEADER).and_then(|value| value.to_str().ok());
        Self {
            console,
            request,
            session,
            now: console.clock.wall(),
            began,
            earlier,
            load,
            shown: Mutex::new(format!("{:.DIGEST_DIGITS$}", shown.unwrap_or_default())),
            was_refused: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
        }
    }

    /// Whether the browser already shows this page. It then keeps each element that has an id and the attribute
    /// `data-keep`, so the page can leave those empty and skip their calls.
    pub(crate) fn is_update(&self) -> bool {
        is_asking_for_update(self.request)
    }

    /// Returns the seconds until the page's next update. Call it once, after the page's calls.
    pub(crate) fn plan_next_update(&self) -> u32 {
        let now = self.console.clock.boot();
        let paced = if self.is_update() {
            self.console.pace.plan_next(now.since(self.began), now)
        } else {
            UPDATE_INTERVAL_SECONDS
        };
        if self.has_failed.load(Ordering::Relaxed) { paced.max(FAILED_UPDATE_INTERVAL_SECONDS) } else { paced }
    }

    /// Whether this is an update, and no earlier visit of the page was denied a call of this type.
    pub(crate) fn was_never_denied<Q: ApiRequest>(&self) -> bool {
        self.earlier.as_ref().is_some_and(|load| !load.has_denials(Q::OPERATION.name()))
    }

    /// Whether to make `count` calls that show the content of events. Each gets its own audit record, so an update
    /// makes them at a limited rate, and only if `state` has changed. That is what the page knows without them.
    pub(crate) fn should_read_content(&self, state: Option<&str>, count: u64) -> bool {
        let digest = state.map(|state| format!("{:.DIGEST_DIGITS$}", sha256_hex(state.as_bytes())));
        let mut shown = self.shown.lock();
        let should = !self.is_update()
            || (digest.as_ref() != Some(&*shown) && self.load.lock().take_content_reads(count, self.began));
        if should {
            *shown = digest.unwrap_or_default();
        }
        should
    }

    /// Whether this update need not look for content, because it could not read what an earlier one found.
    pub(crate) fn waits_for_content(&self) -> bool {
        self.is_update() && self.load.lock().waits_for_content(self.began)
    }

    /// Lets later updates of this page build on this visit.
    pub(crate) fn expect_updates(&self) {
        let load = self.load.lock().clone();
        self.session.loads.lock().keep(&own_url(self.request), load);
    }

    /// Calls the API with the rights of the login. An update may read stale data, and repeats no call that was denied.
    pub(crate) fn call<Q: ApiRequest>(&self, request: Q) -> PortFuture<'_, Result<Q::Response, Refusal>> {
        Box::pin(async move {
            let call = Call {
                operation: Q::OPERATION.name(),
                message_name: Q::full_name(),
                encoded: fields::encode(&request),
            };
            let browser = self.before(&call)?;
            let stale = self.earlier.as_ref().and_then(|_| fields::decode(&call.allowing_stale()?).ok());
            let result =
                self.console.api.call_for_browser::<Q>(browser, &self.session.login, stale.unwrap_or(request)).await;
            self.after(&call, result.as_ref().err());
            result
        })
    }

    fn before(&self, call: &Call) -> Result<Browser<'a>, Refusal> {
        if let Some(refusal) = self.earlier.as_ref().and_then(|load| load.denial(call)) {
            // If the page makes no other call, only `login_error` can notice that the login has ended.
            self.was_refused.store(true, Ordering::Relaxed);
            return Err(refusal);
        }
        let is_repeat = self.earlier.as_ref().is_some_and(|load| load.is_recorded(call.operation));
        Ok(Browser { is_repeat, ..self.request.browser })
    }

    fn after(&self, call: &Call, refusal: Option<&Refusal>) {
        let Some(refusal) = refusal else { return self.load.lock().note_success(call.operation) };
        if matches!(refusal.reason, Reason::Unauthenticated | Reason::CredentialsExpired | Reason::AccessDenied) {
            self.was_refused.store(true, Ordering::Relaxed);
        }
        if refusal.reason == Reason::AccessDenied {
            self.load.lock().note_denial(call, refusal);
        } else {
            self.has_failed.store(true, Ordering::Relaxed);
        }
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

    /// An ARN in the user's region and account, by which others are told to be near or far.
    pub(crate) fn home_arn(&self) -> String {
        format!("arn:::{}:{}:", self.region(), self.session.identity.account)
    }

    /// Whether the user is in the account that operates the cluster. No other account can change the cluster.
    pub(crate) fn is_operator_account(&self) -> bool {
        let operator = self.console.api.view().ok().and_then(|view| Some(view.cluster.as_ref()?.scope.account()));
        operator.is_none_or(|account| account == self.session.account)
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

fn is_asking_for_update(request: &Parsed<'_>) -> bool {
    request.form.is_none() && request.headers.contains_key(UPDATE_HEADER)
}

fn own_url(request: &Parsed<'_>) -> String {
    url(request.path, &request.query.pairs().collect::<Vec<_>>())
}

/// Reads a time that a person has typed. Empty text means none.
pub(crate) fn parse_time(label: &str, text: &str) -> Result<Option<prost_types::Timestamp>, Refusal> {
    let parse = |text| Millis::parse(text).map(bascule_api::time::timestamp);
    let time = Some(text.trim()).filter(|text| !text.is_empty()).map(parse).transpose();
    time.map_err(|error| invalid(format!("{label}: {error}, such as `2026-11-23T09:30:00Z`.")))
}
