//! Automatically renews the node's certificates from the cluster CA well before they expire. The operator certificate
//! is included if its key is in the same directory.
//!
//! In: the certificate files, the current time.
//! Out: new files, which listeners reload automatically; the expiry and a suggested fix for each failed renewal.
//! Never: renews a certificate that is revoked or from another CA, or replaces an unreadable file.

use std::path::Path;

use bascule_model::ambient::{Clock, Entropy};
use bascule_model::id::ClusterId;
use bascule_model::time::Millis;
use bascule_model::uid::NodeId;
use bascule_pki::authority::is_of_cluster;
use bascule_pki::inventory::{self, CertInfo, Issuance};
use bascule_pki::secret::{self, PrivateKey};
use bascule_pki::spiffe::SpiffeId;

use crate::config::tls::TlsConfig;
use crate::limits::RENEW_LIFE_PART;
use crate::process::error::Error;
use crate::trust::certificates::revoke::{self, SignMode};
use crate::trust::certificates::{
    AUTHORITY, CertIssuer, NODE, NODE_KEY, OPERATOR, OPERATOR_KEY, SERVER, SERVER_KEY, WriteMode, now_unix_s,
};

/// Renews the certificates of one node.
pub struct CertRenewer<'a> {
    /// The TLS settings, including the certificate directory.
    pub tls: &'a TlsConfig,
    /// The cluster.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
    /// The clock.
    pub clock: &'a dyn Clock,
    /// The source of randomness.
    pub entropy: &'a dyn Entropy,
}

/// What a certificate is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CertPurpose {
    /// The CA certificate, which signs the others.
    Authority,
    /// Identifies the node to its peers.
    Node,
    /// Identifies the node to API clients.
    Server,
    /// Identifies the operator to the API.
    Operator,
    /// The revocation list, which expires like a certificate.
    List,
}

impl CertPurpose {
    /// Returns the name used in messages and metric labels.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Authority => "authority",
            Self::Node => "node",
            Self::Server => "server",
            Self::Operator => "operator",
            Self::List => "own-revocation-list",
        }
    }
}

/// The status of a certificate after a renewal check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertStatus {
    /// The certificate's purpose.
    pub purpose: CertPurpose,
    /// The identity in the certificate.
    pub identity: String,
    /// The serial number.
    pub serial: Vec<u8>,
    /// The last valid second, since the Unix epoch.
    pub until_unix_s: i64,
    /// The reason why a due renewal failed, if it did.
    pub failure: Option<String>,
}

/// The result of a renewal check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RenewalReport {
    /// Every certificate that could be read.
    pub kept: Vec<CertStatus>,
    /// The certificates that were renewed.
    pub renewed: Vec<CertPurpose>,
}

/// Returns whether a certificate needs renewal. It does if less than a third of its lifetime remains. It also does if
/// it is not valid yet, which means that the clock was ahead when it was issued.
#[must_use]
pub const fn is_due(facts: &CertInfo, now_unix_s: i64) -> bool {
    let life = facts.not_after_unix_s.saturating_sub(facts.not_before_unix_s);
    let left = facts.not_after_unix_s.saturating_sub(now_unix_s);
    now_unix_s < facts.not_before_unix_s || left < life / RENEW_LIFE_PART
}

impl CertRenewer<'_> {
    /// Checks each certificate and renews those that are due. `is_revoked` takes a serial number.
    pub fn renew_due(&self, is_revoked: impl Fn(&[u8]) -> bool) -> RenewalReport {
        let mut report = RenewalReport::default();
        let Some(facts) = self.oldest_authority() else { return report };
        report.kept.push(CertStatus {
            purpose: CertPurpose::Authority,
            identity: facts.subject.clone(),
            serial: facts.serial,
            until_unix_s: facts.not_after_unix_s,
            // The CA is never renewed automatically, because a new CA must be distributed to everything that trusts it.
            failure: None,
        });
        for (purpose, certificate, key) in self.renewable() {
            let Ok(Some((issuance, facts))) = self.read(certificate) else { continue };
            let mut kept = CertStatus {
                purpose,
                identity: issuance.identity,
                serial: issuance.serial,
                until_unix_s: facts.not_after_unix_s,
                failure: None,
            };
            let due = is_due(&facts, now_unix_s(self.clock)) || self.is_half_renewed(certificate, key);
            // Certificates from another CA must be renewed by that CA.
            if due && (issuance.issuer == report.kept[0].identity || is_of_cluster(self.cluster, &issuance.issuer)) {
                match self.renew(purpose, &kept.identity, is_revoked(&kept.serial)) {
                    Ok(()) => {
                        report.renewed.push(purpose);
                        if let Ok(Some((next, facts))) = self.read(certificate) {
                            (kept.serial, kept.until_unix_s) = (next.serial, facts.not_after_unix_s);
                        }
                    }
                    Err(why) => kept.failure = Some(why),
                }
            }
            report.kept.push(kept);
        }
        self.sign_list(&mut report);
        report
    }

    /// Returns the CA that expires first. Clients depend on it until it is retired.
    fn oldest_authority(&self) -> Option<CertInfo> {
        let all = inventory::parse_pem(&bascule_pki::pem::read(self.tls.folder.join(AUTHORITY)).ok()?).ok()?;
        all.iter().rfind(|facts| is_of_cluster(self.cluster, &facts.subject)).or(all.first()).cloned()
    }

    /// Re-signs the revocation list before it expires. A current list is required when `tls.crls` is set.
    fn sign_list(&self, report: &mut RenewalReport) {
        let Ok(Some(list)) = revoke::read(&self.tls.folder) else { return };
        if now_unix_s(self.clock) < revoke::due(list.until_unix_s) {
            return;
        }
        let signed = CertIssuer::open(self.tls, self.clock, self.entropy)
            .and_then(|issuer| issuer.update_crl([], SignMode::IfDue));
        match signed {
            Ok(_) => report.renewed.push(CertPurpose::List),
            Err(error) if !self.tls.crls.is_empty() => report.kept.push(CertStatus {
                purpose: CertPurpose::List,
                identity: "revoked.pem".to_owned(),
                serial: Vec::new(),
                until_unix_s: list.until_unix_s,
                failure: Some(with_advice(&error)),
            }),
            Err(_) => {}
        }
    }

    /// Returns the certificate and key files to renew. Skips the operator certificate if its key has been moved away.
    fn renewable(&self) -> Vec<(CertPurpose, &'static str, &'static str)> {
        let mut own = vec![(CertPurpose::Node, NODE, NODE_KEY)];
        if !self.tls.external_server {
            own.push((CertPurpose::Server, SERVER, SERVER_KEY));
        }
        if self.tls.keeps_operator_key() && self.tls.folder.join(OPERATOR_KEY).exists() {
            own.push((CertPurpose::Operator, OPERATOR, OPERATOR_KEY));
        }
        own
    }

    /// Reads the first certificate in a file. Returns `None` if the file is missing or unreadable; the code that loads
    /// it reports that.
    fn read(&self, name: &str) -> Result<Option<(Issuance, CertInfo)>, Error> {
        let Ok(text) = bascule_pki::pem::read(self.tls.folder.join(name)) else { return Ok(None) };
        let facts = inventory::parse_pem(&text)?.into_iter().next();
        Ok(facts.map(|facts| inventory::issuance(&text).map(|issuance| (issuance, facts))).transpose()?)
    }

    /// Returns whether the key does not match the certificate, which happens if a renewal is interrupted between the
    /// two files.
    fn is_half_renewed(&self, certificate: &str, key: &str) -> bool {
        let at = |name: &str| self.tls.folder.join(name);
        let (Ok(text), Ok(key)) = (bascule_pki::pem::read(at(certificate)), PrivateKey::read(&at(key), &self.tls.seal))
        else {
            return false;
        };
        secret::matches_certificate(&key, &text).is_ok_and(|belongs| !belongs)
    }

    /// Renews one certificate, or returns the reason and a suggested fix. The operator certificate keeps its identity
    /// even if the configuration has changed.
    fn renew(&self, purpose: CertPurpose, identity: &str, is_revoked: bool) -> Result<(), String> {
        if is_revoked {
            return Err("the certificate is revoked; run `basculed renew` if you need a replacement".to_owned());
        }
        let renewed = CertIssuer::open(self.tls, self.clock, self.entropy).and_then(|issuer| match purpose {
            CertPurpose::Authority | CertPurpose::List => Ok(()),
            CertPurpose::Node => issuer.node(self.cluster, self.node, WriteMode::Replace),
            CertPurpose::Server => issuer.server(&self.tls.names, WriteMode::Replace),
            CertPurpose::Operator => issuer.operator(SpiffeId::parse(identity)?, WriteMode::Replace),
        });
        renewed.map_err(|error| with_advice(&error))
    }
}

/// Formats a renewal error with a suggested fix.
fn with_advice(error: &Error) -> String {
    error.with_file_advice(": make sure that the daemon can read authority.key and write to the certificate directory")
}

impl RenewalReport {
    /// Logs renewals and renewal failures. The last argument tracks failures already logged, so that each is logged
    /// once.
    pub fn log(&self, folder: &Path, logged: &mut Vec<(CertPurpose, String)>) {
        for purpose in &self.renewed {
            tracing::info!(certificate = purpose.name(), "renewed an expiring certificate");
        }
        let troubles: Vec<_> = self.kept.iter().filter_map(|kept| Some((kept, kept.failure.clone()?))).collect();
        for (kept, why) in &troubles {
            if !logged.contains(&(kept.purpose, why.clone())) {
                tracing::error!(
                    certificate = kept.purpose.name(),
                    until = %format_time(kept.until_unix_s),
                    folder = %folder.display(),
                    why,
                    "a certificate expires soon and this node cannot renew it \
                     (docs/troubleshooting.md#certificate-expired)"
                );
            }
        }
        *logged = troubles.into_iter().map(|(kept, why)| (kept.purpose, why)).collect();
    }
}

/// Formats a Unix time as RFC 3339.
fn format_time(unix_s: i64) -> String {
    Millis(unix_s.unsigned_abs().saturating_mul(1_000)).rfc3339_seconds()
}

#[cfg(test)]
mod tests;
