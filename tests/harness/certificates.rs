//! Issues test certificates: valid, expired, unknown to IAM, or signed by another CA.

use std::fs;

use anyhow::Context as _;
use bascule_api::client::Context;
use bascule_model::ambient::Entropy;
use bascule_pki::authority::{Authority, IssuedCert, Leaf, Validity};
use bascule_pki::inventory;
use bascule_pki::secret::PrivateKey;
use bascule_pki::spiffe::SpiffeId;

use crate::Outcome;
use crate::chance::{SystemAmbient, now_s};
use crate::daemon::Daemon;

const HOUR_S: i64 = 3_600;

/// Issues certificates from the cluster's CA and from an untrusted CA.
#[derive(Debug)]
pub struct TestCertificates {
    own: Authority,
    other: Authority,
    operator: Context,
    domain: String,
}

impl TestCertificates {
    /// Loads the cluster's CA from the daemon's folder.
    ///
    /// # Errors
    /// Fails if the CA's files cannot be read.
    pub fn of(daemon: &Daemon) -> Outcome<Self> {
        let certificate = fs::read_to_string(daemon.pki().join("authority.pem"))?;
        let key = PrivateKey::read(&daemon.pki().join("authority.key"), &Default::default())?;
        let own = Authority::from_pem(&certificate, key, now_s())?;
        let other = Authority::create("another house", around_now(), serial()?)?;
        let identity = fs::read_to_string(daemon.data().join("identity"))?;
        let cluster = identity.split('"').find(|word| word.len() == 36 && word.matches('-').count() == 4);
        let domain = cluster.unwrap_or("another.example").to_owned();
        Ok(Self { own, other, operator: daemon.context()?, domain })
    }

    /// Issues a valid client certificate for the SPIFFE path `path`, such as `nobody`.
    ///
    /// # Errors
    /// Fails if the certificate cannot be issued.
    pub fn known(&self, path: &str) -> Outcome<Context> {
        let id = SpiffeId::parse(&format!("spiffe://{}/{path}", self.domain))?;
        Ok(self.with(self.own.issue(&Leaf::Client(id), around_now(), serial()?)?))
    }

    /// Like [`TestCertificates::known`], but also returns the SPIFFE id.
    ///
    /// # Errors
    /// Fails if the certificate cannot be issued.
    pub fn named(&self, path: &str) -> Outcome<(Context, String)> {
        Ok((self.known(path)?, format!("spiffe://{}/{path}", self.domain)))
    }

    /// Issues a client certificate for `path` that expires in `seconds`.
    ///
    /// # Errors
    /// Fails if the certificate cannot be issued.
    pub fn for_seconds(&self, path: &str, seconds: i64) -> Outcome<Context> {
        let id = SpiffeId::parse(&format!("spiffe://{}/{path}", self.domain))?;
        let span = Validity { not_before_unix_s: now_s() - HOUR_S, not_after_unix_s: now_s() + seconds };
        Ok(self.with(self.own.issue(&Leaf::Client(id), span, serial()?)?))
    }

    /// Returns a PEM revocation list from the cluster's CA that revokes these certificates and expires in `seconds`.
    ///
    /// # Errors
    /// Fails if the list cannot be signed.
    pub fn revoking(&self, revoked: &[&Context], number: u64, seconds: i64) -> Outcome<String> {
        let mut serials = Vec::new();
        for context in revoked {
            let leaf = inventory::parse_pem(std::str::from_utf8(&context.cert)?)?.into_iter().next();
            serials.push(leaf.context("no certificate")?.serial);
        }
        // The list must not be older than the CA.
        let span = Validity { not_before_unix_s: now_s() - 60, not_after_unix_s: now_s() + seconds };
        Ok(self.own.revocation_list(&serials, number, span)?)
    }

    /// Returns the untrusted CA's certificate as PEM.
    #[must_use]
    pub fn another_authority(&self) -> String {
        self.other.certificate_pem().to_owned()
    }

    /// The trust domain of the cluster.
    #[must_use]
    pub fn domain(&self) -> &str {
        &self.domain
    }

    /// Issues an operator certificate that expired an hour ago.
    ///
    /// # Errors
    /// Fails if the certificate cannot be issued.
    pub fn expired(&self) -> Outcome<Context> {
        let id = SpiffeId::parse(&format!("spiffe://{}/operator", self.domain))?;
        let past = Validity { not_before_unix_s: now_s() - 2 * HOUR_S, not_after_unix_s: now_s() - HOUR_S };
        Ok(self.with(self.own.issue(&Leaf::Client(id), past, serial()?)?))
    }

    /// Issues an operator certificate from the untrusted CA.
    ///
    /// # Errors
    /// Fails if the certificate cannot be issued.
    pub fn foreign(&self) -> Outcome<Context> {
        let id = SpiffeId::parse(&format!("spiffe://{}/operator", self.domain))?;
        Ok(self.with(self.other.issue(&Leaf::Client(id), around_now(), serial()?)?))
    }

    /// Returns a context with a server certificate from the cluster's CA, which is not valid for clients.
    ///
    /// # Errors
    /// Fails if the certificate cannot be issued.
    pub fn server(&self) -> Outcome<Context> {
        let leaf = Leaf::Server(vec!["localhost".to_owned()]);
        Ok(self.with(self.own.issue(&leaf, around_now(), serial()?)?))
    }

    /// Issues a server certificate for these names, followed by that of the CA.
    ///
    /// # Errors
    /// Fails if the certificate cannot be issued.
    pub fn chain_for(&self, names: Vec<String>) -> Outcome<Context> {
        let mut context = self.with(self.own.issue(&Leaf::Server(names), around_now(), serial()?)?);
        context.cert.extend(self.own.certificate_pem().as_bytes());
        Ok(context)
    }

    /// Issues a server certificate and key as PEM.
    ///
    /// # Errors
    /// Fails if the certificate cannot be issued.
    pub fn new_server(&self) -> Outcome<(String, String)> {
        let leaf = Leaf::Server(["localhost", "127.0.0.1", "::1"].map(str::to_owned).to_vec());
        let issued = self.own.issue(&leaf, around_now(), serial()?)?;
        Ok((issued.certificate_pem, issued.key.expose_pem().to_owned()))
    }

    /// Issues a server certificate that expires in `seconds`, and its key, as PEM.
    ///
    /// # Errors
    /// Fails if the certificate cannot be issued.
    pub fn server_for_seconds(&self, seconds: i64) -> Outcome<(String, String)> {
        let leaf = Leaf::Server(["localhost", "127.0.0.1", "::1"].map(str::to_owned).to_vec());
        let span = Validity { not_before_unix_s: now_s() - HOUR_S, not_after_unix_s: now_s() + seconds };
        let issued = self.own.issue(&leaf, span, serial()?)?;
        Ok((issued.certificate_pem, issued.key.expose_pem().to_owned()))
    }

    /// Returns an empty PEM revocation list from the untrusted CA.
    ///
    /// # Errors
    /// Fails if the list cannot be signed.
    pub fn another_list(&self, number: u64, seconds: i64) -> Outcome<String> {
        let span = Validity { not_before_unix_s: now_s() - 60, not_after_unix_s: now_s() + seconds };
        Ok(self.other.revocation_list(&[], number, span)?)
    }

    fn with(&self, issued: IssuedCert) -> Context {
        let key = issued.key.expose_pem().as_bytes().to_vec();
        Context { cert: issued.certificate_pem.into_bytes(), key, ..self.operator.clone() }
    }
}

fn around_now() -> Validity {
    Validity { not_before_unix_s: now_s() - HOUR_S, not_after_unix_s: now_s() + HOUR_S }
}

fn serial() -> Outcome<[u8; 16]> {
    let mut bytes = [0; 16];
    SystemAmbient.fill(&mut bytes)?;
    Ok(bytes)
}
