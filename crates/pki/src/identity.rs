//! Derives a peer's identity from the subject alternative names of its certificate.
//!
//! The subject is never used, because its many possible spellings make comparisons spoofable (NATS GHSA-3f24).

use crate::error::Error;
use crate::limits::{DNS_LABEL_MAX_BYTES, DNS_NAME_MAX_BYTES, SPIFFE_ID_MAX_BYTES};
use crate::spiffe::SpiffeId;

/// A peer's identity. If the certificate has exactly one URI, that is the identity, and DNS names are ignored
/// (X.509-SVID 2 allows them). If it has no URI and exactly one DNS name, that name is the identity. Other certificates
/// have no identity.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PeerIdentity {
    /// A SPIFFE ID.
    Spiffe(SpiffeId),
    /// Any other URI, exactly as it appears in the certificate.
    Uri(String),
    /// A lower-case DNS name.
    Dns(String),
}

impl PeerIdentity {
    /// Returns the identity as a string. URIs contain a colon and DNS names do not, so the kinds cannot be confused.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Spiffe(id) => id.as_str(),
            Self::Uri(name) | Self::Dns(name) => name,
        }
    }
}

pub(crate) fn of(uris: &[String], dns: &[String]) -> Result<PeerIdentity, Error> {
    match (uris, dns) {
        // Match the scheme case-insensitively so that `SPIFFE://` is not accepted as an ordinary URI.
        ([uri], _) if scheme(uri).is_some_and(|scheme| scheme.eq_ignore_ascii_case("spiffe")) => {
            SpiffeId::parse(uri).map(PeerIdentity::Spiffe)
        }
        ([uri], _) => named(uri, uri_fault(uri)).map(PeerIdentity::Uri),
        ([], [name]) => named(name, dns_fault(name)).map(PeerIdentity::Dns),
        ([], several) => Err(Error::NotOneName { found: several.len() }),
        (several, _) => Err(Error::NotOneUri { found: several.len() }),
    }
}

/// Checks that a DNS name can be an identity: lower case, at least two labels, and not a wildcard or IP address.
///
/// # Errors
/// Fails with [`Error::BadIdentity`].
pub fn dns_name(text: &str) -> Result<(), Error> {
    named(text, dns_fault(text)).map(|_| ())
}

fn named(name: &str, fault: Option<&'static str>) -> Result<String, Error> {
    match fault {
        None => Ok(name.to_owned()),
        Some(reason) => {
            let name = name.chars().take(256).flat_map(char::escape_default).collect();
            Err(Error::BadIdentity { name, reason })
        }
    }
}

fn scheme(uri: &str) -> Option<&str> {
    let (scheme, _) = uri.split_once(':')?;
    // RFC 3986, section 3.1.
    let plain = scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
    (plain && scheme.starts_with(|first: char| first.is_ascii_alphabetic())).then_some(scheme)
}

fn uri_fault(uri: &str) -> Option<&'static str> {
    if uri.len() > SPIFFE_ID_MAX_BYTES {
        return Some("it is too long");
    }
    let Some(scheme) = scheme(uri) else { return Some("it has no scheme") };
    if uri.len() == scheme.len() + 1 {
        return Some("it has only a scheme");
    }
    // RFC 3986, section 2, but without `%`, because percent-encoding gives one name several spellings.
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~:/?#[]@!$&'()*+,;=".contains(&byte);
    (!uri.bytes().all(allowed)).then_some("it has a character that is not allowed")
}

fn dns_fault(name: &str) -> Option<&'static str> {
    if name.is_empty() || name.len() > DNS_NAME_MAX_BYTES {
        return Some("it is empty or too long");
    }
    if name.contains('*') {
        return Some("wildcards are not allowed");
    }
    let mut labels = 0_usize;
    for label in name.split('.') {
        labels += 1;
        if label.is_empty() || label.len() > DNS_LABEL_MAX_BYTES {
            return Some("it has an empty label, or one that is too long");
        }
        let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if !label.bytes().all(allowed) || label.starts_with('-') || label.ends_with('-') {
            return Some("it has a character that is not allowed; use lower-case letters, digits and hyphens");
        }
    }
    let last = name.rsplit('.').next().unwrap_or_default();
    if last.bytes().all(|byte| byte.is_ascii_digit()) {
        return Some("it is an address");
    }
    (labels < 2).then_some("it has only one label; at least two are required")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(uris: &[&str], dns: &[&str], expected: Result<&str, &str>) {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let got = of(&owned(uris), &owned(dns));
        let told = got.as_ref().map(PeerIdentity::as_str).map_err(ToString::to_string);
        match (&told, expected) {
            (Ok(name), Ok(wanted)) => assert_eq!(*name, wanted, "{uris:?} {dns:?}"),
            (Err(told), Err(part)) => assert!(told.contains(part), "{uris:?} {dns:?}: {told}"),
            _ => panic!("{uris:?} {dns:?}: {got:?}"),
        }
    }

    #[test]
    fn single_alternative_name_is_the_identity() {
        check(&["spiffe://td/a"], &[], Ok("spiffe://td/a"));
        check(&["spiffe://td/a"], &["x.test", "y.test"], Ok("spiffe://td/a"));
        check(&["https://ci.test/job/7"], &[], Ok("https://ci.test/job/7"));
        check(
            &["urn:uuid:f81d4fae-7dec-11d0-a765-00a0c91e6bf6"],
            &["x.test"],
            Ok("urn:uuid:f81d4fae-7dec-11d0-a765-00a0c91e6bf6"),
        );
        check(&[], &["app-1.prod.test"], Ok("app-1.prod.test"));
        assert!(matches!(of(&["spiffe://td/a".to_owned()], &[]), Ok(PeerIdentity::Spiffe(_))));
        assert!(matches!(of(&["https://td/a".to_owned()], &[]), Ok(PeerIdentity::Uri(_))));
    }

    #[test]
    fn ambiguous_or_invalid_names_give_no_identity() {
        check(&[], &[], Err("`0` DNS names"));
        check(&[], &["a.test", "b.test"], Err("`2` DNS names"));
        // A repeated name counts as two names.
        check(&[], &["a.test", "a.test"], Err("`2` DNS names"));
        check(&["spiffe://td/a", "spiffe://td/a"], &[], Err("`2` URIs"));
        check(&["spiffe://td/a", "https://x.test/"], &["a.test"], Err("`2` URIs"));
        // A malformed SPIFFE ID is rejected, with no fallback to an ordinary URI or the DNS name.
        for id in
            ["SPIFFE://td/a", "Spiffe://td/a", "spiffe://TD/a", "spiffe://td/a/", "spiffe://td/a%2fb", "spiffe:td/a"]
        {
            check(&[id], &["a.test"], Err("is not a workload's SPIFFE ID"));
        }
        for (uri, part) in [
            ("", "no scheme"),
            ("a.test", "no scheme"),
            ("1x://a", "no scheme"),
            ("https:", "only a scheme"),
            (" spiffe://td/a", "no scheme"),
            ("https://a\0.test/", "not allowed"),
            ("https://a.test/%61", "not allowed"),
            ("https://ä.test/", "not allowed"),
            ("https://a.test/\nx", "not allowed"),
        ] {
            check(&[uri], &[], Err(part));
        }
        check(&[&format!("https://a.test/{}", "x".repeat(2_048))], &[], Err("too long"));
        for (name, part) in [
            ("", "empty or too long"),
            ("*.test", "wildcard"),
            ("a.*.test", "wildcard"),
            ("A.test", "lower-case"),
            ("a.test\0.evil.test", "not allowed"),
            ("a.test.", "empty label"),
            (".a.test", "empty label"),
            ("a..test", "empty label"),
            ("-a.test", "not allowed"),
            ("a_b.test", "not allowed"),
            ("a b.test", "not allowed"),
            ("xn--\u{e4}.test", "not allowed"),
            ("10.0.0.1", "an address"),
            ("localhost", "one label"),
            // Subject and URI syntax are not valid in a DNS name.
            ("CN=operator", "not allowed"),
            ("spiffe://td/a", "not allowed"),
        ] {
            check(&[], &[name], Err(part));
        }
        check(&[], &[&format!("{}.test", "a".repeat(64))], Err("too long"));
        check(&[], &[&format!("{}test", "a.".repeat(125))], Err("too long"));
    }
}
