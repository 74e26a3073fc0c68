//! Decides whether a URL without TLS may be stored. Each connection to it is checked again.

use std::sync::Arc;

use bascule_egress::rules::Dialer;
use bascule_egress::{Address, Egress};
use bascule_model::destination::PLAIN_HTTP;
use bascule_model::fault::Fault;
use bascule_model::name::AccountId;

/// The ranges of this node's `delivery.allow_http`.
#[derive(Debug, Clone, Default)]
pub struct PlainHttp(pub Arc<Egress>);

impl PlainHttp {
    /// Returns whether the URL is one without TLS.
    ///
    /// # Errors
    /// Fails if it is, and no call to it could be allowed.
    pub fn check(&self, field: &str, url: &str, (account, is_isolated): (AccountId, bool)) -> Result<bool, Fault> {
        let who = Dialer { account: Some(account), is_isolated };
        if !url.starts_with(PLAIN_HTTP) {
            return Ok(false);
        }
        let address = Address::of_url(url);
        if address.as_ref().is_some_and(|address| self.0.may_allow_plaintext(address, who)) {
            return Ok(true);
        }
        let reason = "it must begin with `https://`, unless an operator lists its private address in \
                      `delivery.allow_http` on every node, with `account=ID` for a member account";
        // The rest of a URL often holds a secret.
        Err(Fault::invalid(field, reason, &address.map(|it| format!("{PLAIN_HTTP}{it}")).unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_without_tls_needs_a_range_that_it_can_be_in() {
        for (ranges, url, expected) in [
            ("", "https://10.0.0.1/", Some(false)),
            ("", "http://localhost/", None),
            ("10.0.0.0/8", "http://10.0.0.1/secret", Some(true)),
            ("10.0.0.0/8", "http://192.168.0.1/secret", None),
            ("10.0.0.0/8", "http://billing?secret", Some(true)),
            ("0.0.0.0/0", "http://8.8.8.8/secret", None),
            ("::1/128 port=80", "http://[::1]", Some(true)),
            ("10.0.0.0/8 port=80", "http://billing:8080", None),
            ("10.0.0.0/8 account=000000000002", "http://billing", None),
        ] {
            let rules = Egress::new(ranges.split_terminator(',').map(str::to_owned).collect()).unwrap();
            let found = PlainHttp(Arc::new(rules)).check("Url", url, (AccountId::default(), false));
            assert!(!format!("{found:?}").contains("secret"), "{found:?}");
            assert_eq!(found.ok(), expected, "{ranges} {url}");
        }
    }
}
