//! The sessions of browsers, and the cookies that name them.
//!
//! A session keeps the credentials that logged in, not the rights that they had. So every call is authenticated and
//! authorized like one over gRPC, and revocation needs no code of its own. Login links stay in one node's memory,
//! because a link that works once in the whole cluster would need Raft.

use std::sync::Arc;

use http::HeaderMap;
use http::header::COOKIE;
use maud::Html;
use parking_lot::Mutex;

use bascule_api::iam::v1::GetCallerIdentityResponse;
use bascule_api::status::Refusal;
use bascule_ingress::limits::CONSOLE_SESSION_LIMIT_SECONDS;
use bascule_ingress::logins::{TokenTable, random_token};
use bascule_ingress::signed::Login;
use bascule_keyring::signature::{constant_time_eq, sha256_hex};
use bascule_model::ambient::{Clock, Entropy};
use bascule_model::connection::Secret;
use bascule_model::id::ClusterId;
use bascule_model::name::AccountId;
use bascule_model::shares::Accounts;

use crate::actions::confirmation::OpenForms;
use crate::event_samples::EventSamples;
use crate::limits::COOKIE_LIMIT_BYTES;
use crate::rights::Rights;
use crate::session_path::SessionPath;
use crate::tickets::{Certificate, Ticket};
use crate::updates::Loads;

/// The name and attributes of a cookie.
pub(crate) struct Cookie {
    name: String,
    is_secure: bool,
}

impl Cookie {
    /// Browsers share cookies between the ports of a host, so the name depends on the console's URL.
    pub(crate) fn new(purpose: &str, url: &str) -> Self {
        Self::shared(purpose, url, url)
    }

    /// A cookie that has the same name on all consoles of `owner`.
    fn shared(purpose: &str, url: &str, owner: &str) -> Self {
        let is_secure = url.starts_with("https://");
        let prefix = if is_secure { "__Host-" } else { "" };
        Self { name: format!("{prefix}bascule-{purpose}-{:.8}", sha256_hex(owner.as_bytes())), is_secure }
    }

    pub(crate) fn read<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        // The cookies of other programs on the host need not be ASCII.
        let cookies = headers.get_all(COOKIE).iter().flat_map(|header| header.as_bytes().split(|byte| *byte == b';'));
        let mut cookies = cookies.filter_map(|cookie| str::from_utf8(cookie).ok()?.trim().split_once('='));
        cookies.find_map(|(name, value)| (name == self.name).then_some(value))
    }

    /// The value of `Set-Cookie`. Zero seconds remove the cookie.
    pub(crate) fn set(&self, value: &str, seconds: u32) -> String {
        let secure = if self.is_secure { "; Secure" } else { "" };
        format!("{}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}", self.name)
    }
}

/// The value of the session cookie: `TOKEN`, or `TOKEN.TICKET` if other nodes can continue the session.
#[derive(Clone, Copy)]
pub(crate) struct SessionCookie<'a> {
    pub(crate) token: &'a str,
    pub(crate) ticket: &'a str,
}

/// Names a session in the audit log, where it has the form of an access key id. It does not open the session.
pub(crate) fn session_id(token: &str) -> String {
    format!("{:.20}", sha256_hex(format!("session id {token}").as_bytes())).to_ascii_uppercase()
}

/// A browser that has logged in.
pub(crate) struct Session {
    token: Secret,
    /// The ticket from which it was continued.
    sealed: Option<String>,
    pub(crate) login: Login,
    /// Set if the login is from a ticket, so that calls cannot check the certificate themselves.
    pub(crate) certificate: Option<Certificate>,
    pub(crate) account: AccountId,
    pub(crate) identity: GetCallerIdentityResponse,
    /// Every form carries it. Other sites cannot read it, so they cannot send forms.
    pub(crate) form_token: Secret,
    pub(crate) path: SessionPath,
    pub(crate) open_forms: Mutex<OpenForms>,
    pub(crate) loads: Mutex<Loads>,
    pub(crate) event_samples: Mutex<EventSamples>,
    pub(crate) rights: Mutex<Rights>,
    /// The result of the last action, which the next page shows.
    pub(crate) result: Mutex<Option<Html>>,
}

impl Session {
    pub(crate) fn continued_from(&self) -> Option<SessionCookie<'_>> {
        Some(SessionCookie { token: self.token.reveal(), ticket: self.sealed.as_deref()? })
    }
}

/// The sessions that this node has started or continued.
pub(crate) struct Sessions {
    /// By their ids, which are all that a logout on another node names.
    table: TokenTable<Arc<Session>>,
    cookie: Cookie,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
}

impl Sessions {
    pub(crate) fn new(url: &str, cluster: ClusterId, clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>) -> Self {
        let cookie = Cookie::shared("session", url, &cluster.to_string());
        Self { table: TokenTable::new(Arc::clone(&clock)), cookie, clock, entropy }
    }

    /// Returns the token and the path for a new session.
    pub(crate) fn new_secrets(&self) -> Result<(Secret, SessionPath), Refusal> {
        Ok((random_token(&*self.entropy)?, SessionPath::new(&random_token(&*self.entropy)?)))
    }

    /// Keeps a session until eight hours after its login.
    pub(crate) fn keep(
        &self,
        (token, path): (Secret, SessionPath),
        ticket: Ticket,
        identity: GetCallerIdentityResponse,
        accounts: Accounts,
    ) -> Result<Arc<Session>, Refusal> {
        let (id, lifetime_ms) = (Secret::new(session_id(token.reveal())), ticket.remaining_ms(self.clock.wall()));
        // The key is part of it, because other servers on the host can learn the cookie.
        let form_token = Secret::new(sha256_hex(format!("form {} {}", token.reveal(), path.url("")).as_bytes()));
        let session = Arc::new(Session {
            token,
            sealed: ticket.sealed,
            login: ticket.login,
            certificate: ticket.certificate,
            account: AccountId::parse(&identity.account).unwrap_or_default(),
            identity,
            form_token,
            path,
            open_forms: Mutex::new(OpenForms::new(&random_token(&*self.entropy)?)),
            loads: Mutex::default(),
            event_samples: Mutex::default(),
            rights: Mutex::default(),
            result: Mutex::default(),
        });
        let owner = (session.account, accounts);
        self.table.insert(&id, session.login.origin(), owner, Arc::clone(&session), lifetime_ms)?;
        Ok(session)
    }

    pub(crate) fn cookie<'a>(&self, headers: &'a HeaderMap) -> Option<SessionCookie<'a>> {
        let value = self.cookie.read(headers).filter(|value| !value.is_empty())?;
        let (token, ticket) = value.split_once('.').unwrap_or((value, ""));
        Some(SessionCookie { token, ticket })
    }

    pub(crate) fn find(&self, token: &str) -> Option<Arc<Session>> {
        let session = self.table.get(&session_id(token))?;
        constant_time_eq(token.as_bytes(), session.token.reveal().as_bytes()).then_some(session)
    }

    pub(crate) fn remove(&self, id: &str) {
        self.table.remove(id);
    }

    /// The value of `Set-Cookie` for a new session.
    pub(crate) fn set_cookie(&self, session: &Session, ticket: Option<&str>) -> String {
        let token = session.token.reveal();
        let value = ticket.map(|ticket| format!("{token}.{ticket}")).filter(|it| it.len() <= COOKIE_LIMIT_BYTES);
        self.cookie.set(value.as_deref().unwrap_or(token), CONSOLE_SESSION_LIMIT_SECONDS)
    }

    /// The value of `Set-Cookie` that removes the cookie.
    pub(crate) fn remove_cookie(&self) -> String {
        self.cookie.set("", 0)
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn each_console_reads_only_its_own_cookie() {
        let [own, other] = ["http://127.0.0.1:1", "http://127.0.0.1:2"].map(|url| Cookie::new("session", url));
        let header = [b"a=\xff; ", other.name.as_bytes(), b"=no; ", own.name.as_bytes(), b"=yes"].concat();
        let headers = HeaderMap::from_iter([(COOKIE, HeaderValue::from_bytes(&header).unwrap())]);
        assert_eq!([own.read(&headers), own.read(&HeaderMap::new())], [Some("yes"), None]);
    }

    #[test]
    fn cookies_of_an_https_console_never_travel_without_tls() {
        let set = Cookie::new("session", "https://console.example").set("x", 1);
        assert!(set.starts_with("__Host-") && set.ends_with("; HttpOnly; SameSite=Lax; Secure"), "{set}");
    }
}
