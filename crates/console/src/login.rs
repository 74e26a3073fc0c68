//! The login page, logging in with a one-time link, continuing a session of another node, and logging out.

use std::sync::Arc;

use http::StatusCode;
use maud::{Html, html};
use serde_json::json;

use bascule_api::iam::v1::{GetCallerIdentityRequest, GetCallerIdentityResponse};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ingress::audit;
use bascule_ingress::signed::Login;
use bascule_model::connection::Secret;
use bascule_model::name::AccountId;

use crate::html::{layout, parts};
use crate::responses::{self, Response};
use crate::session_path::SessionPath;
use crate::sessions::{Session, session_id};
use crate::site::{Console, Parsed};
use crate::tickets::Ticket;

impl Console {
    pub(crate) fn login_page(&self, problem: Option<&Refusal>) -> Response {
        let body = html! {
            @if let Some(problem) = problem { p.notice.bad role="alert" { (parts::prose(&problem.message)) } }
            @if let Some(oidc) = &self.oidc { (oidc.buttons()) }
            p { "To log in with your client certificate, run this command and open the link that it prints:" }
            (parts::command("bascule console"))
        };
        self.plain_page(problem.map_or(StatusCode::OK, |problem| responses::status_of(problem.reason)), &body)
    }

    /// For a request with a session's cookie but without its path. A script adds that, if the browser has it.
    pub(crate) fn page_outside_session(&self) -> Response {
        let body = html! {
            p data-session="missing" { "This address is not of your session. Use a tab that you have open, or log in again." }
            p { a.button.primary href="/login" { "Log in" } }
        };
        self.plain_page(StatusCode::OK, &body)
    }

    fn plain_page(&self, status: StatusCode, body: &Html) -> Response {
        responses::html(status, layout::login_document(&self.region, body))
    }

    /// Only a POST uses the link up, because chat programs and mail scanners fetch the links that they see.
    pub(crate) async fn log_in_with_link(&self, request: &Parsed<'_>) -> Result<Response, Refusal> {
        if let Some(form) = &request.form {
            let message = "The link was already used, has expired, or is for another node. Get a new one.";
            let login = self.links.redeem(form.get("token").unwrap_or_default());
            return self.log_in(request, async { login.ok_or(Refusal::new(Reason::Unauthenticated, message)) }).await;
        }
        let Some(token) = request.query.get("token") else { return Ok(self.login_page(None)) };
        let body = html! {
            p { "This link works once. You will act as the user who created it, with the same rights." }
            form method="post" action="/login" {
                input type="hidden" name="token" value=(token);
                button.primary autofocus { "Log in" }
            }
        };
        Ok(self.plain_page(StatusCode::OK, &body))
    }

    pub(crate) async fn log_in(
        &self,
        request: &Parsed<'_>,
        attempt: impl Future<Output = Result<Login, Refusal>>,
    ) -> Result<Response, Refusal> {
        let (login, identity) = Box::pin(self.api.log_in(request.browser, attempt)).await?;
        // The new cookie replaces this one, so its session could not be logged out later.
        self.end_session(request, &identity).await?;
        let (token, path) = self.sessions.new_secrets()?;
        let ticket = Ticket::new(login, self.clock.wall());
        let portable = self.api.portable_login(request.browser, &ticket.login);
        let sealed = portable.and_then(|portable| self.tickets.seal(&ticket, portable, token.reveal(), &path.url("")));
        let session = self.sessions.keep((token, path), ticket, identity, self.api.view()?.sharing_accounts())?;
        let cookie = self.sessions.set_cookie(&session, sealed.as_deref());
        Ok(responses::with_cookie(responses::redirect(&session.path.url("/")), &cookie))
    }

    /// Finds the request's session. One that another node has started, or this one before a restart, is continued.
    pub(crate) async fn session(&self, request: &Parsed<'_>) -> Result<Found, Refusal> {
        let Some(cookie) = self.sessions.cookie(request.headers) else { return Ok(Found::Nothing) };
        let id = session_id(cookie.token);
        if let Some(session) = self.sessions.find(cookie.token) {
            if self.api.is_logged_out(session.account, &id) {
                self.logouts.end(&id, &self.sessions);
                return Ok(Found::Nothing);
            }
            return Ok(if session.path.is(request.session_path) { Found::Session(session) } else { Found::OtherPath });
        }
        if cookie.ticket.is_empty() || self.logouts.has_ended(&id) {
            return Ok(Found::Nothing);
        }
        let Some(ticket) = self.tickets.open(cookie, request.session_path) else { return Ok(Found::OtherPath) };
        if ticket.remaining_ms(self.clock.wall()) == 0 {
            return Ok(Found::Nothing);
        }
        let attempt = async {
            audit::note(|facts| facts.parameters = json!({"continued": true}).to_string());
            ticket.certificate.iter().try_for_each(|it| self.tickets.check(it, self.clock.wall()))?;
            // This comes first, so that only valid credentials, at their rate limit, cause a search of the audit logs.
            let caller = self.api.call_for_browser(request.browser, &ticket.login, GetCallerIdentityRequest {}).await?;
            let is_stored = AccountId::parse(&caller.account).is_ok_and(|account| self.api.is_logged_out(account, &id));
            if caller.problem.is_empty() && (is_stored || self.logouts.search(&id, ticket.started()).await?) {
                return Err(Refusal::new(Reason::Unauthenticated, "it was logged out"));
            }
            Ok(ticket.login.clone())
        };
        let (_, identity) = Box::pin(self.api.log_in(request.browser, attempt)).await.map_err(|it| ended(&it))?;
        let secrets = (Secret::new(cookie.token.to_owned()), SessionPath::proved(request.session_path));
        let session = match self.sessions.find(cookie.token) {
            // Another request of the browser was faster, and may have opened a form.
            Some(session) => session,
            None => self.sessions.keep(secrets, ticket, identity, self.api.view()?.sharing_accounts())?,
        };
        // A logout that arrived since the search had no session to remove.
        if self.logouts.has_ended(&id) {
            self.sessions.remove(&id);
            return Ok(Found::Nothing);
        }
        Ok(Found::Session(session))
    }

    /// Ends the session of the request's cookie on all nodes.
    async fn end_session(&self, request: &Parsed<'_>, identity: &GetCallerIdentityResponse) -> Result<(), Refusal> {
        let Some(cookie) = self.sessions.cookie(request.headers) else { return Ok(()) };
        let id = session_id(cookie.token);
        self.logouts.end(&id, &self.sessions);
        let recorded = self.logouts.record(request.browser, &id, identity).await;
        let Ok(account) = AccountId::parse(&identity.account) else { return recorded };
        Box::pin(self.api.store_logout(account, &id)).await.and(recorded)
    }

    /// `why` is set if the login's credentials are no longer valid.
    pub(crate) async fn log_out(
        &self,
        request: &Parsed<'_>,
        identity: &GetCallerIdentityResponse,
        why: Option<&Refusal>,
    ) -> Response {
        let unrecorded = self.end_session(request, identity).await.err().map(|refusal| {
            let message = format!("This browser is logged out, but other nodes were not told: {}", refusal.message);
            Refusal { message, ..refusal }
        });
        let problem = why.map(ended).or(unrecorded);
        let response = problem.map_or_else(|| responses::redirect("/login"), |it| self.login_page(Some(&it)));
        responses::with_cookie(response, &self.sessions.remove_cookie())
    }
}

/// What a request's cookie and path lead to.
pub(crate) enum Found {
    Session(Arc<Session>),
    /// The cookie may be of a session, but the path is not.
    OtherPath,
    Nothing,
}

fn ended(why: &Refusal) -> Refusal {
    let is_final = matches!(why.reason, Reason::Unauthenticated | Reason::CredentialsExpired | Reason::AccessDenied);
    let what = if is_final { "Your session has ended" } else { "This node cannot continue your session now" };
    Refusal::new(why.reason, format!("{what}: {}", why.message))
}
