//! Gets the token for Vault, from a file or by a login, and renews it.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use http::Method;
use parking_lot::Mutex;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use bascule_keyring::key_store::StoreError;

use super::Vault;
use crate::backend::{logged, malformed_response, refused};
use crate::config::{LoginMethod, VaultAuth, VaultConfig, VaultLogin};
use crate::credentials;
use crate::env::blocking;
use crate::https::{Document, Reply};
use crate::limits::{LOGIN_PAUSE_MS, REJECTED_SECRET_PAUSE_MS, TOKEN_RENEWAL_LIMIT_MS};

type Token = Zeroizing<String>;

type LastRefusal = Arc<tokio::sync::Mutex<Option<Refusal>>>;

/// The seal, the signer and the keys each open the provider, but Vault adds up their failed logins when it locks a role.
static APPROLE_REFUSALS: Mutex<BTreeMap<[String; 4], LastRefusal>> = Mutex::new(BTreeMap::new());

/// What one provider remembers of its token.
pub(super) struct Session {
    lease: Mutex<Option<Lease>>,
    /// Held during a login, so that concurrent calls share one.
    last_refusal: LastRefusal,
}

impl Session {
    pub(super) fn new(config: &VaultConfig) -> Self {
        let last_refusal = match &config.auth {
            VaultAuth::Login(VaultLogin { method: LoginMethod::AppRole, mount, role, .. }) => {
                let (server, namespace) = (config.endpoint.authority.clone(), config.namespace.clone());
                let login = [server, namespace.unwrap_or_default(), mount.clone(), role.clone()];
                Arc::clone(APPROLE_REFUSALS.lock().entry(login).or_default())
            }
            _ => LastRefusal::default(),
        };
        Self { lease: Mutex::default(), last_refusal }
    }
}

/// A token and its times, on the boot clock.
#[derive(Clone)]
struct Lease {
    token: Token,
    renew_at_ms: u64,
    usable_until_ms: u64,
}

/// A login that is not tried again for a while, unless its secret changes.
struct Refusal {
    secret: Token,
    until_ms: u64,
    error: StoreError,
}

impl Lease {
    /// `asked_ms` is when the request was sent. A token with a duration of 0 never expires.
    fn new(token: Token, asked_ms: u64, duration_s: u64) -> Self {
        let duration_ms = if duration_s == 0 { u64::MAX } else { duration_s.saturating_mul(1_000) };
        Self {
            token,
            renew_at_ms: asked_ms + (duration_ms / 3).min(TOKEN_RENEWAL_LIMIT_MS),
            // The rest is for requests that are on their way.
            usable_until_ms: asked_ms.saturating_add(duration_ms / 10 * 9),
        }
    }

    fn granted(reply: &Reply, token: Token, asked_ms: u64) -> Result<Self, StoreError> {
        let duration_s = reply.document.0["auth"]["lease_duration"].as_u64().ok_or_else(malformed_response)?;
        Ok(Self::new(token, asked_ms, duration_s))
    }
}

impl Vault {
    /// Returns the token for a request. Logs in if there is none, or if it has run out.
    pub(super) async fn token(&self) -> Result<Token, StoreError> {
        let login = match &self.config.auth {
            VaultAuth::TokenFile(path) => return self.read(path, credentials::read).await,
            VaultAuth::Login(login) => login,
        };
        let mut last_refusal = self.session.last_refusal.lock().await;
        if let Some(lease) = self.lease().filter(|lease| self.now_ms() < lease.usable_until_ms) {
            return Ok(lease.token);
        }
        let lease = self.log_in(login, &mut last_refusal).await?;
        *self.session.lease.lock() = Some(lease.clone());
        Ok(lease.token)
    }

    async fn log_in(&self, login: &VaultLogin, last_refusal: &mut Option<Refusal>) -> Result<Lease, StoreError> {
        let (secret, role_field, secret_field) = match login.method {
            LoginMethod::AppRole => (self.read(&login.file, credentials::read).await?, "role_id", "secret_id"),
            LoginMethod::Kubernetes => (self.read(&login.file, read_service_account).await?, "role", "jwt"),
        };
        let asked_ms = self.now_ms();
        if let Some(refusal) = last_refusal.as_ref().filter(|it| it.secret == secret && asked_ms < it.until_ms) {
            return Err(refusal.error.clone());
        }
        let mut input = json!({ role_field: login.role });
        input[secret_field] = Value::from(secret.as_str());
        let path = format!("auth/{}/login", login.mount);
        let reply = self.exchange(Method::POST, &path, None, Document(input).into_body()).await?;
        if reply.status < 300 {
            let token = Zeroizing::new(reply.document.text("/auth/client_token")?.to_owned());
            return Lease::granted(&reply, token, asked_ms);
        }
        // Vault's own message may quote the credentials.
        let (pause_ms, advice) = match (login.method, reply.status) {
            (LoginMethod::AppRole, 400) => (REJECTED_SECRET_PAUSE_MS, "check `role_id`, and replace `secret_id_file`"),
            (LoginMethod::AppRole, _) => (
                LOGIN_PAUSE_MS,
                "check `auth_mount`, and whether Vault has locked the role (docs/security/key-providers.md#vault)",
            ),
            (LoginMethod::Kubernetes, _) => (LOGIN_PAUSE_MS, "check `auth_mount`, `role` and the service account"),
        };
        let error = refused(format!("it rejects the login (HTTP status {}); an operator must {advice}", reply.status));
        *last_refusal = Some(Refusal { secret, until_ms: asked_ms + pause_ms, error: error.clone() });
        Err(error)
    }

    /// Vault refuses a revoked token and a forbidden path alike. Only the first calls for another login.
    pub(super) async fn discard_if_invalid(&self, token: &Token) {
        if matches!(self.config.auth, VaultAuth::Login(_))
            && self.about_token(Method::GET, "lookup-self", token).await.is_ok_and(|it| matches!(it.status, 401 | 403))
        {
            self.session.lease.lock().take_if(|lease| lease.token == *token);
        }
    }

    /// Renews the token if that is due. A login's token that cannot be renewed runs out, and the next call replaces it.
    pub(super) async fn renew_token(&self) {
        let Some(lease) = self.renewable().await.filter(|lease| lease.renew_at_ms <= self.now_ms()) else { return };
        let asked_ms = self.now_ms();
        let after = |pause_ms: u64| Lease { renew_at_ms: asked_ms + pause_ms, ..lease.clone() };
        let renewed = match self.about_token(Method::POST, "renew-self", &lease.token).await {
            // The token is of a kind that cannot be renewed, such as one that never expires.
            Ok(reply) if reply.status == 400 => Ok(after(TOKEN_RENEWAL_LIMIT_MS)),
            Ok(reply) if reply.status >= 300 => Err(refused(format!("HTTP status {}", reply.status))),
            reply => reply.and_then(|reply| Lease::granted(&reply, lease.token.clone(), asked_ms)),
        };
        let next = renewed.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot renew a Vault token; the node tries again");
            after(LOGIN_PAUSE_MS)
        });
        if let Some(current) = self.session.lease.lock().as_mut().filter(|current| current.token == next.token) {
            *current = next;
        }
    }

    /// Returns the lease of the token in use. A new token in the file is due at once, because its age is unknown.
    async fn renewable(&self) -> Option<Lease> {
        let VaultAuth::TokenFile(path) = &self.config.auth else {
            return self.lease().filter(|lease| self.now_ms() < lease.usable_until_ms);
        };
        // The calls that need the file report why it cannot be read.
        let token = self.read(path, |path| credentials::read_private(path).map_err(refused)).await.ok()?;
        let mut lease = self.session.lease.lock();
        lease.take_if(|lease| lease.token != token);
        Some(lease.get_or_insert(Lease { token, renew_at_ms: 0, usable_until_ms: u64::MAX }).clone())
    }

    /// Gives up the token of a login. If Vault does not revoke it, it expires by itself.
    pub(super) async fn revoke_token(&self) {
        let lease = self.session.lease.lock().take();
        if let (VaultAuth::Login(_), Some(lease)) = (&self.config.auth, lease) {
            let _ = self.about_token(Method::POST, "revoke-self", &lease.token).await;
        }
    }

    async fn about_token(&self, method: Method, operation: &str, token: &Token) -> Result<Reply, StoreError> {
        self.exchange(method, &format!("auth/token/{operation}"), Some(token.as_str()), Bytes::new()).await
    }

    async fn read(&self, path: &Path, read: fn(&Path) -> Result<Token, StoreError>) -> Result<Token, StoreError> {
        let path = path.to_owned();
        blocking(&*self.env.spawn, move || read(&path)).await
    }

    fn lease(&self) -> Option<Lease> {
        self.session.lease.lock().clone()
    }

    fn now_ms(&self) -> u64 {
        self.env.clock.boot().0
    }
}

/// Accepts any mode, because Kubernetes chooses it, and only the pod sees the file.
fn read_service_account(path: &Path) -> Result<Token, StoreError> {
    let unreadable = |error| logged("its credentials cannot be read", format!("`{}`: {error}", path.display()));
    Ok(Zeroizing::new(credentials::read_text(path).map_err(unreadable)?.trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_renewed_long_before_it_is_given_up() {
        for (duration_s, expected) in [
            (3, (1_005, 2_705)),
            (86_400, (TOKEN_RENEWAL_LIMIT_MS + 5, 77_760_005)),
            (0, (TOKEN_RENEWAL_LIMIT_MS + 5, u64::MAX / 10 * 9 + 5)),
        ] {
            let lease = Lease::new(Token::default(), 5, duration_s);
            assert_eq!((lease.renew_at_ms, lease.usable_until_ms), expected, "{duration_s}");
        }
    }
}
