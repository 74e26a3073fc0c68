//! Decides what answers a request, and keeps out requests without a session and forms from other sites.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, StatusCode};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ingress::listener::anonymous::Authentication;
use bascule_ingress::listener::browsers::Site;
use bascule_ingress::listener::grpc::ListenerOptions;
use bascule_ingress::logins::ConsoleLinks;
use bascule_ingress::signed::{Browser, SignedApi};
use bascule_ingress::stack::ClientInfo;
use bascule_keyring::signature::constant_time_eq;
use bascule_model::ambient::{Clock, PortFuture};

use crate::actions::{self, Answer};
use crate::html::layout::{self, FORM_TOKEN, Page};
use crate::login::Found;
use crate::logouts::Logouts;
use crate::oidc_login::{self, OidcClient};
use crate::pace::Pace;
use crate::params::{Params, invalid};
use crate::responses::{self, Response};
use crate::sessions::{Session, Sessions};
use crate::tickets::Tickets;
use crate::visit::Visit;
use crate::{Options, pages, rights, session_path};

/// The page of an event reads it even if nothing has changed, so it gets half the rate of other pages.
const EVENT_PAGE_READS: u64 = 2;

pub(crate) struct Console {
    pub(crate) api: Arc<SignedApi>,
    pub(crate) links: Arc<ConsoleLinks>,
    pub(crate) sessions: Sessions,
    pub(crate) tickets: Tickets,
    pub(crate) logouts: Logouts,
    pub(crate) oidc: Option<OidcClient>,
    pub(crate) pace: Pace,
    pub(crate) region: String,
    pub(crate) clock: Arc<dyn Clock>,
}

/// A request with its fields.
pub(crate) struct Parsed<'a> {
    pub(crate) browser: Browser<'a>,
    pub(crate) headers: &'a HeaderMap,
    pub(crate) session_path: &'a str,
    /// The rest of the path.
    pub(crate) path: &'a str,
    pub(crate) query: Params,
    /// Set for a POST.
    pub(crate) form: Option<Params>,
}

impl Site for Console {
    fn respond<'a>(
        &'a self,
        client: &'a ClientInfo,
        authentication: &'a Authentication,
        request: Request<Bytes>,
    ) -> PortFuture<'a, Response> {
        Box::pin(async move {
            let answered = async { self.route(&parse(client, &request, self.links.url())?, authentication).await };
            answered.await.unwrap_or_else(|refusal| self.login_page(Some(&refusal)))
        })
    }
}

fn parse<'a>(client: &'a ClientInfo, request: &'a Request<Bytes>, url: &str) -> Result<Parsed<'a>, Refusal> {
    let header = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
    // Older browsers send only `Origin`.
    let is_foreign = match header("sec-fetch-site") {
        Some(site) => site != "same-origin",
        None => header("origin").is_some_and(|origin| origin != url),
    };
    let form = match *request.method() {
        Method::GET | Method::HEAD => None,
        // This also protects the login, which has no form token yet.
        Method::POST if is_foreign => {
            return Err(foreign_form());
        }
        Method::POST => Some(Params::parse(request.body())?),
        _ => return Err(invalid("The console answers only GET and POST.")),
    };
    let query = Params::parse(request.uri().query().unwrap_or_default().as_bytes())?;
    let browser = Browser { client, user_agent: header("user-agent").unwrap_or_default(), is_repeat: false };
    let (session_path, path) = session_path::split(request.uri().path());
    Ok(Parsed { browser, headers: request.headers(), session_path, path, query, form })
}

fn foreign_form() -> Refusal {
    let message = "The form is from another site or an earlier session. Nothing was changed. Load the page again.";
    Refusal::new(Reason::AccessDenied, message)
}

impl Console {
    pub(crate) fn new(listener: &ListenerOptions, options: Options) -> Self {
        let Options { region, cluster, links, oidc, http, entropy } = options;
        let clock = Arc::clone(&listener.services.clock);
        Self {
            api: SignedApi::new(&listener.stack, &listener.services),
            sessions: Sessions::new(links.url(), cluster, Arc::clone(&clock), Arc::clone(&entropy)),
            tickets: Tickets::new(listener),
            logouts: Logouts::new(listener),
            oidc: oidc.map(|settings| OidcClient::new(settings, links.url(), http, entropy, listener)),
            pace: Pace::default(),
            links,
            region,
            clock,
        }
    }

    async fn route(&self, request: &Parsed<'_>, authentication: &Authentication) -> Result<Response, Refusal> {
        if let Some(asset) = responses::asset(request.path) {
            return Ok(asset);
        }
        match (request.path, &self.oidc) {
            ("/login", _) => Box::pin(self.log_in_with_link(request)).await,
            (oidc_login::START_PATH, Some(oidc)) => Box::pin(oidc.start(request)).await,
            (oidc_login::CALLBACK_PATH, Some(oidc)) => {
                let attempt = Box::pin(oidc.finish(&self.api, request));
                Ok(responses::with_cookie(Box::pin(self.log_in(request, attempt)).await?, &oidc.forget()))
            }
            _ => match Box::pin(self.session(request)).await {
                // The cookie and the path were right. Another node could still continue the session.
                Err(_) if request.form.is_some() && request.path == "/logout" => {
                    Ok(self.log_out(request, &Default::default(), None).await)
                }
                Err(refusal) => Err(refusal),
                Ok(Found::Session(session)) => {
                    let accounts = self.api.sharing_accounts();
                    authentication.set_caller(request.browser.client, session.account, accounts)?;
                    Ok(Box::pin(self.visit(request, &session)).await)
                }
                Ok(Found::OtherPath) if request.form.is_some() => Err(foreign_form()),
                Ok(Found::OtherPath) => Ok(self.page_outside_session()),
                Ok(Found::Nothing) if request.form.is_some() => {
                    Err(Refusal::new(Reason::Unauthenticated, "Your session has ended. Nothing was changed."))
                }
                Ok(Found::Nothing) => Ok(responses::redirect("/login")),
            },
        }
    }

    async fn visit(&self, request: &Parsed<'_>, session: &Session) -> Response {
        let visit = Visit::new(self, request, session);
        if let Err(why) = self.tickets.recheck(session, request.session_path, visit.now) {
            return self.log_out(request, &session.identity, Some(&why)).await;
        }
        let is_own = |form: &Params| {
            let given = form.get(FORM_TOKEN).unwrap_or_default();
            constant_time_eq(given.as_bytes(), session.form_token.reveal().as_bytes())
        };
        let answer = match (&request.form, request.path) {
            (Some(form), _) if !is_own(form) => Err(foreign_form()),
            (Some(_), "/logout") => return self.log_out(request, &session.identity, None).await,
            (_, path) if path.starts_with(actions::PATH_PREFIX) => actions::answer(&visit).await,
            // All of this page comes with the event's content, and no other call says whether it has changed.
            (None, "/event") if !visit.should_read_content(None, EVENT_PAGE_READS) => {
                Ok(Answer::Page(Page::unchanged()))
            }
            _ => pages::page(&visit).await.map(Answer::Page),
        };
        let (status, mut page) = match answer {
            Ok(Answer::Redirect(location)) => return responses::redirect(&session.path.url(&location)),
            Ok(Answer::Page(page)) => (StatusCode::OK, page),
            Err(refusal) => (responses::status_of(refusal.reason), Page::error(&refusal)),
        };
        page.body = Box::pin(rights::hide_forbidden(&visit, page.body)).await;
        if let Some(refusal) = visit.login_error().await {
            return self.log_out(request, &session.identity, Some(&refusal)).await;
        }
        page.has_updates &= request.form.is_none() && !request.path.starts_with(actions::PATH_PREFIX);
        if page.has_updates {
            visit.expect_updates();
        }
        responses::html(status, layout::document(&visit, status, &page))
    }
}
