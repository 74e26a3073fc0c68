//! Certificates of the cluster's own authority that a node renews by itself, long before they end: its own, and the operator's where
//! it lies beside them with its key.
//!
//! In: the files of the certificates, the time.
//! Out: new files, which listeners read by themselves; what could not be renewed, until when it holds, and what to do.
//! Never: a certificate that is revoked or of another authority renewed, or a file replaced that cannot be read.

use std::path::Path;

use bascule_model::ambient::{Clock, Entropy};
use bascule_model::id::ClusterId;
use bascule_model::time::Millis;
use bascule_model::uid::NodeId;
use bascule_pki::inventory::{self, Facts, Issuance};
use bascule_pki::secret::{self, PrivateKey};
use bascule_pki::spiffe::SpiffeId;

use crate::certificates::revoke::{self, Sign};
use crate::certificates::{
    AUTHORITY, Manner, NODE, NODE_KEY, OPERATOR, OPERATOR_KEY, Office, SERVER, SERVER_KEY, now_unix_s,
};
use crate::config::settings::Tls;
use crate::error::Error;
use crate::limits::RENEW_LIFE_PART;

/// Whose certificates.
pub struct Keeper<'a> {
    /// Where they lie.
    pub tls: &'a Tls,
    /// The cluster.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
    /// Time.
    pub clock: &'a dyn Clock,
    /// Chance.
    pub entropy: &'a dyn Entropy,
}

/// What a certificate is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// It issues the others.
    Authority,
    /// Peers know the node by it.
    Node,
    /// Callers know the node by it.
    Server,
    /// The operator calls with it.
    Operator,
    /// No certificate, but the list of those that are revoked.
    List,
}

impl Purpose {
    /// As people call it, and the label of figures.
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

/// A certificate as it is after a look.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Kept {
    /// What it is for.
    pub purpose: Purpose,
    /// Whom it names.
    pub identity: String,
    /// Its serial number.
    pub serial: Vec<u8>,
    /// Its last valid second.
    pub until_unix_s: i64,
    /// Why it is due and was not renewed.
    pub trouble: Option<String>,
}

/// What a look found and did.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// Every certificate that could be read.
    pub kept: Vec<Kept>,
    /// What was renewed.
    pub renewed: Vec<Purpose>,
}

/// Whether a certificate is to be renewed now: when a third of its life is left, or when it has not begun, since a clock that was
/// wrong when it was issued is right again.
#[must_use]
pub const fn is_due(facts: &Facts, now_unix_s: i64) -> bool {
    let life = facts.not_after_unix_s.saturating_sub(facts.not_before_unix_s);
    let left = facts.not_after_unix_s.saturating_sub(now_unix_s);
    now_unix_s < facts.not_before_unix_s || left < life / RENEW_LIFE_PART
}

impl Keeper<'_> {
    /// Looks at each certificate and renews what is due. `is_revoked` is asked for serial numbers.
    pub fn look(&self, is_revoked: impl Fn(&[u8]) -> bool) -> Report {
        let mut report = Report::default();
        let Ok(Some((authority, facts))) = self.read(AUTHORITY) else { return report };
        report.kept.push(Kept {
            purpose: Purpose::Authority,
            identity: facts.subject.clone(),
            serial: authority.serial,
            until_unix_s: facts.not_after_unix_s,
            // Nobody renews it: whoever is to trust the next one must be given it.
            trouble: None,
        });
        for (purpose, certificate, key) in self.own() {
            let Ok(Some((issuance, facts))) = self.read(certificate) else { continue };
            let mut kept = Kept {
                purpose,
                identity: issuance.identity,
                serial: issuance.serial,
                until_unix_s: facts.not_after_unix_s,
                trouble: None,
            };
            let due = is_due(&facts, now_unix_s(self.clock)) || self.is_half_renewed(certificate, key);
            // What another authority issued, it renews.
            if due && issuance.issuer == report.kept[0].identity {
                match self.renew(purpose, &kept.identity, is_revoked(&kept.serial)) {
                    Ok(()) => {
                        report.renewed.push(purpose);
                        if let Ok(Some((next, facts))) = self.read(certificate) {
                            (kept.serial, kept.until_unix_s) = (next.serial, facts.not_after_unix_s);
                        }
                    }
                    Err(why) => kept.trouble = Some(why),
                }
            }
            report.kept.push(kept);
        }
        self.sign_list(&mut report);
        report
    }

    /// Signs the list of what is revoked anew in time. It is needed where the operator has configured others beside it.
    fn sign_list(&self, report: &mut Report) {
        let Ok(Some(list)) = revoke::read(&self.tls.folder) else { return };
        if now_unix_s(self.clock) < revoke::due(list.until_unix_s) {
            return;
        }
        let signed =
            Office::open(&self.tls.folder, self.clock, self.entropy).and_then(|office| office.list([], Sign::IfDue));
        match signed {
            Ok(_) => report.renewed.push(Purpose::List),
            Err(error) if !self.tls.crls.is_empty() => report.kept.push(Kept {
                purpose: Purpose::List,
                identity: "revoked.pem".to_owned(),
                serial: Vec::new(),
                until_unix_s: list.until_unix_s,
                trouble: Some(advised(&error)),
            }),
            Err(_) => {}
        }
    }

    /// The certificates that are there to be renewed, with their keys. The operator's is left alone once its key was taken elsewhere.
    fn own(&self) -> Vec<(Purpose, &'static str, &'static str)> {
        let mut own = vec![(Purpose::Node, NODE, NODE_KEY)];
        if !self.tls.foreign {
            own.push((Purpose::Server, SERVER, SERVER_KEY));
            if self.tls.folder.join(OPERATOR_KEY).exists() {
                own.push((Purpose::Operator, OPERATOR, OPERATOR_KEY));
            }
        }
        own
    }

    /// The first certificate of a file; none where there is none. One that cannot be read is whoever's who loads it.
    fn read(&self, name: &str) -> Result<Option<(Issuance, Facts)>, Error> {
        let Ok(text) = bascule_pki::pem::read(self.tls.folder.join(name)) else { return Ok(None) };
        let facts = inventory::of_pem(&text)?.into_iter().next();
        Ok(facts.map(|facts| inventory::issuance(&text).map(|issuance| (issuance, facts))).transpose()?)
    }

    /// Whether the key is another certificate's: a renewal replaces both files, one after the other, and may have been cut short.
    fn is_half_renewed(&self, certificate: &str, key: &str) -> bool {
        let at = |name: &str| self.tls.folder.join(name);
        let (Ok(text), Ok(key)) = (bascule_pki::pem::read(at(certificate)), PrivateKey::read(&at(key))) else {
            return false;
        };
        secret::belongs(&key, &text).is_ok_and(|belongs| !belongs)
    }

    /// Renews one of them, or says why not, and what to do. The operator stays who it is, whatever the configuration names today.
    fn renew(&self, purpose: Purpose, identity: &str, is_revoked: bool) -> Result<(), String> {
        if is_revoked {
            return Err("it is revoked: if it is wanted again, run `basculed renew`".to_owned());
        }
        let renewed = Office::open(&self.tls.folder, self.clock, self.entropy).and_then(|office| match purpose {
            Purpose::Authority | Purpose::List => Ok(()),
            Purpose::Node => office.node(self.cluster, self.node, Manner::Anew),
            Purpose::Server => office.server(&self.tls.names, Manner::Anew),
            Purpose::Operator => office.operator(SpiffeId::parse(identity)?, Manner::Anew),
        });
        renewed.map_err(|error| advised(&error))
    }
}

/// Why nothing could be issued, and what to do.
fn advised(error: &Error) -> String {
    format!("{}: see that the daemon can read authority.key there and write the folder", error.chain())
}

impl Report {
    /// Says in the log what was renewed, and what was not and must be; `said` is what was said before, so that it is said once.
    pub fn tell(&self, folder: &Path, said: &mut Vec<(Purpose, String)>) {
        for purpose in &self.renewed {
            tracing::info!(certificate = purpose.name(), "a certificate was about to end, and is renewed");
        }
        let troubles: Vec<_> = self.kept.iter().filter_map(|kept| Some((kept, kept.trouble.clone()?))).collect();
        for (kept, why) in &troubles {
            if !said.contains(&(kept.purpose, why.clone())) {
                tracing::error!(
                    certificate = kept.purpose.name(),
                    until = %told(kept.until_unix_s),
                    folder = %folder.display(),
                    why,
                    "a certificate is about to end, and this node cannot renew it (docs/runbooks/certificate-expired.md)"
                );
            }
        }
        *said = troubles.into_iter().map(|(kept, why)| (kept.purpose, why)).collect();
    }
}

/// A second as people read it.
fn told(unix_s: i64) -> String {
    Millis(unix_s.unsigned_abs().saturating_mul(1_000)).rfc3339_seconds()
}

#[cfg(test)]
mod tests;
