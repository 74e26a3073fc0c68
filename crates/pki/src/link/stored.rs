//! Link certificates that outlast a restart, for a node that may start while its signer is down.

use std::sync::Arc;

use crate::authority::Authority;
use crate::authority_set::AuthoritySet;
use crate::error::Error;
use crate::limits::LINK_VALID_SECONDS;
use crate::link::{LinkTls, OwnCertificates};
use crate::material::now_unix_s;
use crate::secret::{PrivateKey, matches_certificate};
use crate::{inventory, pem};

impl LinkTls {
    /// Like [`LinkTls::issue`], but certifies `key`, and reuses the certificates in `stored` for a third of their life,
    /// or for as long as the signer fails. Returns the certificates to store.
    ///
    /// # Errors
    /// Fails if a CA that is needed cannot sign, and has no stored certificate.
    pub fn issue_or_reuse(
        &self,
        authorities: &AuthoritySet,
        key: &PrivateKey,
        stored: &str,
        serial: [u8; 16],
    ) -> Result<String, Error> {
        let now = now_unix_s(self.clock.as_ref());
        let (active, (leaf, validity)) = (authorities.active(now)?, self.leaf(now));
        let (mut own, mut to_store) = (OwnCertificates::default(), String::new());
        for authority in authorities.valid(now) {
            let kept = pem::blocks(stored).into_iter().find_map(|block| usable(block, &authority, key, now));
            let certificate = match kept {
                Some((kept, left_seconds)) if left_seconds > LINK_VALID_SECONDS / 3 * 2 => kept.to_owned(),
                _ => match (authority.certify(key, &leaf, validity, serial), kept) {
                    (Ok(issued), _) => issued,
                    (Err(_), Some((kept, _))) => kept.to_owned(),
                    (Err(error), None) if authorities.can_do_without(&authority, &error) => continue,
                    (Err(error), None) => return Err(error),
                },
            };
            let loaded = Arc::new(Self::own_certificate(&authority, &certificate, key)?);
            if authority.certificate_pem() == active.certificate_pem() {
                own.active = Some(Arc::clone(&loaded));
            }
            own.all.push(loaded);
            to_store.push_str(&certificate);
        }
        self.own.store(Arc::new(own));
        Ok(to_store)
    }
}

/// Returns the certificate and its remaining seconds, if it is valid, from this CA and for this key.
fn usable<'a>(certificate: &'a str, authority: &Authority, key: &PrivateKey, now: i64) -> Option<(&'a str, i64)> {
    let facts = inventory::parse_pem(certificate).ok()?.pop()?;
    facts.check_valid_at(now).ok()?;
    let issuer = |pem| inventory::issuance(pem).ok().map(|it| it.issuer);
    let fits =
        issuer(certificate)? == issuer(authority.certificate_pem())? && matches_certificate(key, certificate).ok()?;
    fits.then_some((certificate, facts.not_after_unix_s - now))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use bascule_model::id::ClusterId;

    use super::*;
    use crate::authority_key::tests::external_set;
    use crate::tests::{authority, manual_clock};

    #[test]
    fn a_node_that_starts_without_its_signer_has_its_link_certificate() {
        let ((set, signer), [key, other]) = (external_set("ca"), ["a", "b"].map(|it| authority(it).key().clone()));
        let start = |key: &PrivateKey, stored: &str| {
            let tls = LinkTls::new(ClusterId([1; 16]), "us", manual_clock());
            let stored = tls.issue_or_reuse(&set, key, stored, [2; 16]).ok();
            assert_eq!(tls.own.load().active().is_ok(), stored.is_some());
            stored
        };
        let stored = start(&key, "").unwrap();
        assert_eq!(start(&key, &stored).as_ref(), Some(&stored));
        assert_ne!(start(&other, &stored).unwrap(), stored);
        signer.is_down.store(true, Ordering::SeqCst);
        assert_eq!([start(&key, &stored), start(&key, ""), start(&other, &stored)], [Some(stored), None, None]);
    }
}
