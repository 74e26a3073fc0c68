//! Encrypts a session's login into its cookie, so that any node of the cluster can continue the session.
//!
//! A ticket is encrypted like the token of a role session, and opens only together with its session's path.
//!
//! A cookie has no room for a certificate chain. It has the identity, serial number, issuer and expiry, which are
//! enough to check a certificate of the cluster's own CA.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ingress::limits::CONSOLE_SESSION_LIMIT_SECONDS;
use bascule_ingress::listener::grpc::ListenerOptions;
use bascule_ingress::services::Services;
use bascule_ingress::signed::Login;
use bascule_keyring::signature::sha256_hex;
use bascule_model::time::Millis;
use bascule_pki::inventory::subject_der;
use bascule_pki::revoked::normalize_serial;
use bascule_pki::server::ServerTls;

use crate::limits::CLOCKS_LIMIT_MS;
use crate::sessions::{Session, SessionCookie};

const SESSION_MS: u64 = CONSOLE_SESSION_LIMIT_SECONDS as u64 * 1_000;

/// What decides whether a certificate of the cluster's own CA is still valid.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Certificate {
    serial: Vec<u8>,
    issuer_sha256: String,
    not_after_unix_s: i64,
}

/// A login and its time.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Ticket {
    pub(crate) login: Login,
    /// Set if the login had a certificate, and no longer has.
    pub(crate) certificate: Option<Certificate>,
    started_ms: u64,
    /// The text that it was opened from, if it was.
    #[serde(skip)]
    pub(crate) sealed: Option<String>,
}

impl Ticket {
    pub(crate) const fn new(login: Login, now: Millis) -> Self {
        Self { login, certificate: None, started_ms: now.0, sealed: None }
    }

    pub(crate) const fn started(&self) -> Millis {
        Millis(self.started_ms)
    }

    /// Checks both ends, so that a clock that is behind cannot extend a session.
    pub(crate) fn remaining_ms(&self, now: Millis) -> u64 {
        let is_from_future = self.started_ms > now.0.saturating_add(CLOCKS_LIMIT_MS);
        if is_from_future { 0 } else { SESSION_MS.saturating_sub(now.0.saturating_sub(self.started_ms)) }
    }
}

/// No certificate identity has this prefix, so tickets and other tokens are not interchangeable.
fn binding(token: &str, path: &str) -> String {
    format!("console:{}:{path}", sha256_hex(token.as_bytes()))
}

pub(crate) struct Tickets {
    services: Services,
    tls: Arc<ServerTls>,
}

impl Tickets {
    pub(crate) fn new(listener: &ListenerOptions) -> Self {
        Self { services: listener.services.clone(), tls: Arc::clone(&listener.tls) }
    }

    /// Encrypts the ticket with `portable` as its login. Returns nothing if other nodes could not check that.
    pub(crate) fn seal(&self, ticket: &Ticket, portable: Login, token: &str, path: &str) -> Option<String> {
        let certificate = ticket.login.peer.as_ref().map(|peer| Certificate {
            serial: normalize_serial(&peer.serial).to_vec(),
            issuer_sha256: sha256_hex(peer.issuer()),
            not_after_unix_s: peer.not_after_unix_s,
        });
        certificate.iter().try_for_each(|it| self.check(it, ticket.started())).ok()?;
        let plain =
            serde_json::to_vec(&Ticket { login: portable, certificate, started_ms: ticket.started_ms, sealed: None })
                .ok()?;
        let expires = ticket.started().plus(SESSION_MS);
        Some(URL_SAFE_NO_PAD.encode(self.services.sessions.issue(&binding(token, path), &plain, expires).ok()?))
    }

    pub(crate) fn open(&self, cookie: SessionCookie<'_>, path: &str) -> Option<Ticket> {
        let sealed = URL_SAFE_NO_PAD.decode(cookie.ticket).ok()?;
        let plain = self.services.sessions.decrypt(&binding(cookie.token, path), &sealed).ok()?;
        Some(Ticket { sealed: Some(cookie.ticket.to_owned()), ..serde_json::from_slice(&plain).ok()? })
    }

    /// Checks the session's certificate again, and its ticket if it came from another node. A ticket stops being valid
    /// when its key is retired, because whoever had that key could have forged it.
    pub(crate) fn recheck(&self, session: &Session, path: &str, now: Millis) -> Result<(), Refusal> {
        session.certificate.iter().try_for_each(|it| self.check(it, now))?;
        match session.continued_from().is_none_or(|cookie| self.open(cookie, path).is_some()) {
            true => Ok(()),
            false => Err(Refusal::new(Reason::Unauthenticated, "the key that encrypted its cookie was retired")),
        }
    }

    /// Does for a ticket what the TLS listener does for a certificate. Other CAs and revocation lists need the chain,
    /// which a ticket lacks, so they are refused.
    pub(crate) fn check(&self, certificate: &Certificate, now: Millis) -> Result<(), Refusal> {
        let (now_s, keys) = (i64::try_from(now.0 / 1_000).unwrap_or(i64::MAX), self.services.key_status.summary());
        let valid = keys.authorities.iter().filter(|it| it.expiration_time.is_some_and(|end| now_s <= end.seconds));
        let mut names = valid.filter_map(|authority| subject_der(&authority.certificate).ok());
        let issuer = names.find(|name| sha256_hex(name) == certificate.issuer_sha256);
        let why = if now_s > certificate.not_after_unix_s {
            "the client certificate has expired"
        } else if self.services.view_store.current().revocations.get(&certificate.serial).is_some()
            || issuer.as_ref().is_some_and(|name| self.tls.is_revoked(name, &certificate.serial))
        {
            "the client certificate was revoked"
        } else if issuer.is_none() || !self.tls.trusts_revoking_authority() {
            "this node does not accept the CA of the client certificate"
        } else if self.tls.crls_until_unix_s().is_some() {
            "this node must check the client certificate against `tls.crls`, so log in to it with a new link"
        } else {
            return Ok(());
        };
        Err(Refusal::new(Reason::Unauthenticated, why))
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::name::AccountId;

    use super::*;

    #[test]
    fn no_clock_extends_a_session() {
        let start = 1_795_426_200_000;
        let ticket = Ticket::new(Login::of_dev_user(AccountId::default(), "a"), Millis(start));
        for (now, remaining) in [
            (start, SESSION_MS),
            (start + SESSION_MS - 1, 1),
            (start + SESSION_MS, 0),
            (u64::MAX, 0),
            (start - CLOCKS_LIMIT_MS, SESSION_MS),
            (start - CLOCKS_LIMIT_MS - 1, 0),
        ] {
            assert_eq!(ticket.remaining_ms(Millis(now)), remaining, "{now}");
        }
    }
}
