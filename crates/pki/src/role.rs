//! The names in a role certificate: a client certificate that stands for a role session instead of an identity.
//!
//! It has two URIs, the session's ARN and its encrypted claims. A certificate with two URIs has no identity, so no user
//! can claim it, and a node that does not know this form refuses it.
//!
//! Only a digest is stored for a login, and clients need only mutual TLS. The claims are bound to the certificate's key,
//! so another trusted CA can neither make nor copy a session.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

const SESSION_PREFIX: &str = "bascule:session:";

/// What a role certificate says about its holder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoleNames {
    /// The ARN of the session, for people and logs. Never use it for a decision.
    pub session_arn: String,
    /// The encrypted session. It works only in a certificate for the key that it was made for, so it is no secret.
    pub session: Vec<u8>,
}

impl RoleNames {
    pub(crate) fn uris(&self) -> [String; 2] {
        [self.session_arn.clone(), format!("{SESSION_PREFIX}{}", URL_SAFE_NO_PAD.encode(&self.session))]
    }

    pub(crate) fn parse(uris: &[String]) -> Option<Self> {
        let [session_arn, session] = uris else { return None };
        let session = URL_SAFE_NO_PAD.decode(session.strip_prefix(SESSION_PREFIX)?).ok()?;
        Some(Self { session_arn: session_arn.clone(), session })
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject as _;

    use super::*;
    use crate::authority::{Authority, Leaf, Validity};
    use crate::peer::TlsPeer;
    use crate::request;

    #[test]
    fn a_role_certificate_has_its_session_and_key_but_no_identity() {
        let validity = Validity { not_before_unix_s: 0, not_after_unix_s: 100 };
        let names =
            RoleNames { session_arn: "arn:aws:sts::1:assumed-role/a/b+=,.@-".to_owned(), session: vec![255; 400] };
        let (request, _) = request::certificate_request().unwrap();
        let authority = Authority::create("ca", validity, [1; 16]).unwrap();
        let pem = authority.sign(&request, &Leaf::Role(names.clone()), validity, [2; 16]).unwrap();
        let peer = TlsPeer::from_chain(&[CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()], 1).unwrap();
        assert_eq!(peer.role, Some(Box::new((names, request::key_sha256(&request).unwrap()))));
        assert!(peer.identities().is_err() && peer.spiffe().is_err());
    }

    #[test]
    fn other_names_are_no_role() {
        let session = "bascule:session:AA";
        for uris in
            [&[][..], &[session], &[session, "arn:a"], &["arn:a", "bascule:session:!"], &["arn:a", session, session]]
        {
            assert_eq!(RoleNames::parse(&uris.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>()), None, "{uris:?}");
        }
    }
}
