//! The login page, logging in with a one-time link, and logging out.

use http::StatusCode;
use maud::{Markup, html};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ingress::signed::Login;

use crate::html::{layout, parts};
use crate::responses::{self, Response};
use crate::site::{Console, Parsed};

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

    fn plain_page(&self, status: StatusCode, body: &Markup) -> Response {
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
        self.sessions.end(request.headers);
        let (first_page, cookie) = self.sessions.start(login, identity, self.api.view()?.sharing_accounts())?;
        Ok(responses::with_cookie(responses::redirect(&first_page), &cookie))
    }

    /// `why` is set if the login's credentials are no longer valid.
    pub(crate) fn log_out(&self, request: &Parsed<'_>, why: Option<&Refusal>) -> Response {
        let ended = why.map(|why| Refusal::new(why.reason, format!("Your session has ended: {}", why.message)));
        let response = ended.map_or_else(|| responses::redirect("/login"), |ended| self.login_page(Some(&ended)));
        responses::with_cookie(response, &self.sessions.end(request.headers))
    }
}
