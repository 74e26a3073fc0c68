//! The sessions of browsers, and the cookies that name them.

use std::sync::Arc;

use http::HeaderMap;
use http::header::COOKIE;
use maud::Markup;
use parking_lot::Mutex;

use bascule_api::iam::v1::GetCallerIdentityResponse;
use bascule_api::status::Refusal;
use bascule_ingress::limits::CONSOLE_SESSION_LIMIT_SECONDS;
use bascule_ingress::logins::{TokenTable, random_token};
use bascule_ingress::signed::Login;
use bascule_keyring::signature::sha256_hex;
use bascule_model::ambient::{Clock, Entropy};
use bascule_model::connection::Secret;
use bascule_model::name::AccountId;
use bascule_model::shares::Accounts;

use crate::actions::confirmation::OpenForms;
use crate::session_path::SessionPath;

/// The name and attributes of a cookie.
pub(crate) struct Cookie {
    name: String,
    is_secure: bool,
}

impl Cookie {
    /// Browsers share cookies between the ports of a host, so the name depends on the console's URL.
    pub(crate) fn new(purpose: &str, url: &str) -> Self {
        let is_secure = url.starts_with("https://");
        let prefix = if is_secure { "__Host-" } else { "" };
        Self { name: format!("{prefix}bascule-{purpose}-{:.8}", sha256_hex(url.as_bytes())), is_secure }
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

/// A browser that has logged in.
pub(crate) struct Session {
    pub(crate) login: Login,
    pub(crate) account: AccountId,
    pub(crate) identity: GetCallerIdentityResponse,
    /// Every form carries it. Other sites cannot read it, so they cannot send forms.
    pub(crate) form_token: Secret,
    pub(crate) path: SessionPath,
    pub(crate) open_forms: Mutex<OpenForms>,
    /// The result of the last action, which the next page shows.
    pub(crate) result: Mutex<Option<Markup>>,
}

pub(crate) struct Sessions {
    table: TokenTable<Arc<Session>>,
    cookie: Cookie,
    entropy: Arc<dyn Entropy>,
}

impl Sessions {
    pub(crate) fn new(url: &str, clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>) -> Self {
        Self { table: TokenTable::new(clock, Arc::clone(&entropy)), cookie: Cookie::new("session", url), entropy }
    }

    /// Returns the URL of its first page, and the value of `Set-Cookie`.
    pub(crate) fn start(
        &self,
        login: Login,
        identity: GetCallerIdentityResponse,
        accounts: Accounts,
    ) -> Result<(String, String), Refusal> {
        let path = SessionPath::new(&random_token(&*self.entropy)?);
        let (first_page, owner) = (path.url("/"), (AccountId::parse(&identity.account).unwrap_or_default(), accounts));
        let (origin, form_token) = (login.origin().to_owned(), random_token(&*self.entropy)?);
        let session = Arc::new(Session {
            login,
            account: owner.0,
            identity,
            form_token,
            path,
            open_forms: Mutex::default(),
            result: Mutex::default(),
        });
        let token = self.table.insert(&origin, owner, session, u64::from(CONSOLE_SESSION_LIMIT_SECONDS) * 1_000)?;
        Ok((first_page, self.cookie.set(token.reveal(), CONSOLE_SESSION_LIMIT_SECONDS)))
    }

    pub(crate) fn find(&self, headers: &HeaderMap) -> Option<Arc<Session>> {
        self.table.get(self.cookie.read(headers)?)
    }

    /// Returns the value of `Set-Cookie`.
    pub(crate) fn end(&self, headers: &HeaderMap) -> String {
        if let Some(token) = self.cookie.read(headers) {
            self.table.remove(token);
        }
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
