//! Logs a browser in with OpenID Connect: the authorization code flow with PKCE, which ends in a role session.
//!
//! The node keeps nothing for a login in progress. The browser has a random seed in a cookie, from which the state, the
//! nonce and the code verifier derive.
//!
//! The session lasts as long as the role allows, and is named after the claim `email`, or else `sub`. The client secret
//! is sent with HTTP basic authentication, or in the body if the provider accepts only that.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use maud::{Html, html};
use tokio::io::AsyncReadExt;
use tokio::sync::{Mutex, Semaphore};

use bascule_api::iam::v1::AssumeRoleRequest;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_egress::Http;
use bascule_ingress::listener::grpc::ListenerOptions;
use bascule_ingress::logins::random_token;
use bascule_ingress::signed::{Login, SignedApi};
use bascule_keyring::signature::{constant_time_eq, sha256_hex};
use bascule_model::ambient::{Clock, Entropy};
use bascule_model::arn::Arn;
use bascule_model::time::BootMillis;
use bascule_oidc::provider::{Configuration, request_json};
use bascule_oidc::{Verifier, user_info};

use crate::limits::{
    CLIENT_SECRET_LIMIT_BYTES, OIDC_CONFIGURATION_LIMIT_MS, OIDC_LOGIN_LIMIT_SECONDS, OIDC_LOGINS_LIMIT_COUNT,
};
use crate::params::{self, invalid, url};
use crate::responses::{self, Response};
use crate::sessions::Cookie;
use crate::site::Parsed;

pub(crate) const START_PATH: &str = "/login/oidc";
pub(crate) const CALLBACK_PATH: &str = "/login/callback";

/// The settings of the login with OpenID Connect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OidcLogin {
    /// The issuer's URL without `https://`.
    pub provider: String,
    /// The console's id at the provider.
    pub client_id: String,
    /// The file with the client secret. A public client has none.
    pub client_secret_file: Option<PathBuf>,
    /// The scopes to ask for besides `openid`. If empty: `email`, and `groups` if the provider offers that.
    pub scopes: Vec<String>,
    /// The roles that the login page offers.
    pub roles: Vec<Arn>,
}

pub(crate) struct OidcClient {
    settings: OidcLogin,
    callback_url: String,
    cookie: Cookie,
    http: Arc<Http>,
    verifier: Verifier,
    configuration: Mutex<Option<(Arc<Configuration>, BootMillis)>>,
    in_progress: Semaphore,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
}

fn derive(purpose: &str, seed: &str) -> String {
    sha256_hex(format!("{purpose} {seed}").as_bytes())
}

fn refused(message: impl Into<String>) -> Refusal {
    Refusal::new(Reason::Unauthenticated, message)
}

fn provider_error(error: String) -> Refusal {
    tracing::warn!(error, "a login to the console failed at the OIDC provider");
    refused("The request to the identity provider failed. The node's log has the cause.")
}

impl OidcClient {
    pub(crate) fn new(
        settings: OidcLogin,
        console_url: &str,
        http: Http,
        entropy: Arc<dyn Entropy>,
        listener: &ListenerOptions,
    ) -> Self {
        let (http, clock) = (Arc::new(http), Arc::clone(&listener.services.clock));
        Self {
            settings,
            callback_url: format!("{console_url}{CALLBACK_PATH}"),
            cookie: Cookie::new("login", console_url),
            verifier: Verifier::new(Arc::clone(&http), Arc::clone(&clock), Arc::clone(&listener.spawn)),
            http,
            configuration: Mutex::default(),
            in_progress: Semaphore::new(OIDC_LOGINS_LIMIT_COUNT),
            clock,
            entropy,
        }
    }

    pub(crate) fn buttons(&self) -> Html {
        html! {
            @for (at, role) in self.settings.roles.iter().enumerate() {
                @let name = role.resource().rsplit('/').next().unwrap_or_default();
                p { a.button.primary href=(url(START_PATH, &[("role", &at.to_string())])) { "Log in as " (name) } }
            }
        }
    }

    fn role(&self, position: &str) -> Result<&Arn, Refusal> {
        let role = position.parse().ok().and_then(|at: usize| self.settings.roles.get(at));
        role.ok_or_else(|| invalid("The console does not offer this role."))
    }

    fn admit(&self) -> Result<impl Sized, Refusal> {
        let busy = |_| Refusal::new(Reason::Throttled, "Too many logins are in progress. Try again.");
        self.in_progress.try_acquire().map_err(busy)
    }

    async fn configuration(&self) -> Result<Arc<Configuration>, String> {
        let mut cached = self.configuration.lock().await;
        let fresh = cached.clone().filter(|(_, at)| self.clock.boot().since(*at) < OIDC_CONFIGURATION_LIMIT_MS);
        let (configuration, _) = cached.insert(match fresh {
            Some(fresh) => fresh,
            None => (Arc::new(Configuration::download(&self.http, &self.settings.provider).await?), self.clock.boot()),
        });
        Ok(Arc::clone(configuration))
    }

    /// Returns the scopes besides `openid`.
    fn scopes(&self, configuration: &Configuration) -> Vec<&str> {
        match self.settings.scopes.as_slice() {
            [] if configuration.lists("scopes_supported", "groups") => vec!["email", "groups"],
            [] => vec!["email"],
            given => given.iter().map(String::as_str).filter(|scope| *scope != "openid").collect(),
        }
    }

    /// Sends the browser to the provider.
    pub(crate) async fn start(&self, request: &Parsed<'_>) -> Result<Response, Refusal> {
        let position = request.query.get("role").unwrap_or_default();
        let (_permit, _) = (self.admit()?, self.role(position)?);
        let seed = format!("{position}.{}", random_token(&*self.entropy)?.reveal());
        let configuration = self.configuration().await.map_err(provider_error)?;
        let endpoint = configuration.endpoint("authorization_endpoint").map_err(provider_error)?;
        let digest = hex::decode(sha256_hex(derive("verifier", &seed).as_bytes())).unwrap_or_default();
        let query = params::encode(&[
            ("response_type", "code"),
            ("scope", &[vec!["openid"], self.scopes(&configuration)].concat().join(" ")),
            ("client_id", &self.settings.client_id),
            ("redirect_uri", &self.callback_url),
            ("state", &derive("state", &seed)),
            ("nonce", &derive("nonce", &seed)),
            ("code_challenge", &URL_SAFE_NO_PAD.encode(digest)),
            ("code_challenge_method", "S256"),
        ]);
        let location = format!("{endpoint}{}{query}", if endpoint.contains('?') { '&' } else { '?' });
        Ok(responses::with_cookie(responses::redirect(&location), &self.cookie.set(&seed, OIDC_LOGIN_LIMIT_SECONDS)))
    }

    /// Takes the browser back from the provider.
    pub(crate) async fn finish(&self, api: &SignedApi, request: &Parsed<'_>) -> Result<Login, Refusal> {
        let state = request.query.get("state").unwrap_or_default();
        let seed = self.cookie.read(request.headers);
        let seed = seed.filter(|seed| constant_time_eq(state.as_bytes(), derive("state", seed).as_bytes()));
        let seed =
            seed.ok_or_else(|| refused("This login began in another browser, or took too long. Start again."))?;
        if let Some(error) = request.query.get("error") {
            let advice = if error == "invalid_scope" { " An operator must correct `console.oidc_scopes`." } else { "" };
            return Err(refused(format!("The identity provider refused the login: `{error:.64}`.{advice}")));
        }
        let (_permit, role) = (self.admit()?, self.role(seed.split('.').next().unwrap_or_default())?);
        let (configuration, code) = (self.configuration().await.map_err(provider_error)?, request.query.get("code"));
        let (token, access_token) =
            self.redeem(&configuration, code.unwrap_or_default(), seed).await.map_err(provider_error)?;
        let identity = self.verifier.verify(&token, role.account().unwrap_or_default(), || api.view()).await;
        let mut identity = identity.map_err(|error| refused(error.to_string()))?;
        let is_ours = identity.provider == self.settings.provider && identity.audience == self.settings.client_id;
        if !is_ours || claim(&identity.claims, "nonce") != Some(&derive("nonce", seed)) {
            return Err(refused("The identity provider returned a token that is not for this login."));
        }
        // Some providers leave the claims of scopes out of the token. A `Deny` may depend on them, so the login
        // fails if they cannot be read.
        let is_missing = |scope: &str| identity.claims.iter().all(|(name, _)| name != scope);
        let is_tested = api.view()?.iam.role_of(&role.to_string()).is_some_and(|role| identity.lacks_claim_for(role));
        if is_tested || self.scopes(&configuration).into_iter().any(is_missing) {
            user_info::add_claims(&self.http, &configuration, &access_token, &mut identity)
                .await
                .map_err(provider_error)?;
        }
        let role_session_name = session_name(claim(&identity.claims, "email").unwrap_or(&identity.subject));
        let assume = AssumeRoleRequest { role_arn: role.to_string(), role_session_name, ..Default::default() };
        api.login_with_web_identity(request.browser.client, &identity, assume)
    }

    /// The value of `Set-Cookie` that removes the seed.
    pub(crate) fn forget(&self) -> String {
        self.cookie.set("", 0)
    }

    /// Exchanges a code for an ID token and an access token.
    async fn redeem(&self, configuration: &Configuration, code: &str, seed: &str) -> Result<(String, String), String> {
        let OidcLogin { client_id, client_secret_file, .. } = &self.settings;
        let mut request = http::Request::post(configuration.endpoint("token_endpoint")?);
        let secret = match client_secret_file {
            Some(file) => Some(read_secret(file).await?),
            None => None,
        };
        let offers = |method| configuration.lists("token_endpoint_auth_methods_supported", method);
        let needs_body = offers("client_secret_post") && !offers("client_secret_basic");
        let (in_header, in_body) = if needs_body { (None, secret) } else { (secret, None) };
        if let Some(secret) = &in_header {
            let login = format!("{}:{}", params::escape(client_id), params::escape(secret));
            request = request.header(AUTHORIZATION, format!("Basic {}", STANDARD.encode(login)));
        }
        let form = params::encode(&[
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &self.callback_url),
            ("code_verifier", &derive("verifier", seed)),
            ("client_id", if in_header.is_none() { client_id } else { "" }),
            ("client_secret", in_body.as_deref().unwrap_or_default()),
        ]);
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let response = request_json(&self.http, request, form.into()).await?;
        let token = response["id_token"].as_str().ok_or("the response has no `id_token`")?;
        Ok((token.to_owned(), response["access_token"].as_str().unwrap_or_default().to_owned()))
    }
}

fn claim<'a>(claims: &'a [(String, Vec<String>)], name: &str) -> Option<&'a String> {
    claims.iter().find(|(it, _)| it == name)?.1.first()
}

async fn read_secret(file: &Path) -> Result<String, String> {
    let mut text = String::new();
    let read =
        async { tokio::fs::File::open(file).await?.take(CLIENT_SECRET_LIMIT_BYTES).read_to_string(&mut text).await };
    read.await.map_err(|error| format!("cannot read `{}`: {error}", file.display()))?;
    Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
}

/// Makes a valid session name. It is only a label: audit records also have the token's subject.
fn session_name(person: &str) -> String {
    let allowed = |it: char| if it.is_ascii_alphanumeric() || "_+=,.@-".contains(it) { it } else { '_' };
    format!("{:_<2}", person.chars().take(64).map(allowed).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subject_gives_a_valid_session_name() {
        let long = "é".repeat(99);
        for (person, name) in
            [("a@b.example", "a@b.example"), ("idp|7", "idp_7"), ("7", "7_"), (&long, &"_".repeat(64))]
        {
            assert_eq!(session_name(person), name);
        }
    }
}
