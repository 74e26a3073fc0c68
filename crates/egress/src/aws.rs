//! What a call to any AWS service needs: credentials and a signature.
//!
//! In: the `AWS_*` variables of the process; a request.
//! Out: credentials; the signed request.
//! Never: a secret in an error.

pub mod credentials;
pub mod sigv4;

/// The start of a region's name, and the domain of its partition. All other regions are under `amazonaws.com`.
const DOMAINS: [(&str, &str); 6] = [
    ("cn-", "amazonaws.com.cn"),
    ("eusc-", "amazonaws.eu"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("eu-isoe-", "cloud.adc-e.uk"),
    ("us-isof-", "csp.hci.ic.gov"),
];

/// The domain under which the services of a region are.
#[must_use]
pub fn domain(region: &str) -> &'static str {
    DOMAINS.into_iter().find(|(start, _)| region.starts_with(start)).map_or("amazonaws.com", |(_, domain)| domain)
}

/// Returns the text of the first XML element with this name. AWS gives the elements that we read no attributes.
#[must_use]
pub fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    Some(rest.split_once(&format!("</{name}>"))?.0.trim())
}
