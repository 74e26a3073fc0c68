//! A list of domains and address ranges, in the form of `NO_PROXY`.

use std::net::IpAddr;

use crate::address::is_name;
use crate::rules::{CidrRange, range};

/// An entry that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidHost {
    /// In a list of domains and addresses.
    #[error("`{0}` is not a domain, an address or a range, such as `example.com`, `10.0.0.1` or `10.0.0.0/8`")]
    Any(String),
    /// In a list of domains.
    #[error("`{0}` is not a domain such as `example.com`")]
    Domain(String),
}

/// Domains, each with all names below it, and address ranges.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostList {
    /// In lower case, without outer dots.
    domains: Vec<String>,
    ranges: Vec<CidrRange>,
}

impl HostList {
    /// Parses domains, addresses and ranges.
    ///
    /// # Errors
    /// Fails on the first entry that is not a domain, an address or a range.
    pub fn parse(entries: &[String]) -> Result<Self, InvalidHost> {
        let mut list = Self::default();
        for entry in entries.iter().map(|entry| entry.trim()) {
            let single = || entry.trim_matches(['[', ']']).parse().ok().map(CidrRange::single);
            match range(entry).or_else(single) {
                Some(range) => list.ranges.push(range),
                None => list.domains.push(domain(entry).ok_or_else(|| InvalidHost::Any(entry.to_owned()))?),
            }
        }
        Ok(list)
    }

    /// Parses only domains.
    ///
    /// # Errors
    /// Fails on the first entry that is not one.
    pub fn of_domains(entries: &[String]) -> Result<Self, InvalidHost> {
        let domains =
            entries.iter().map(|entry| domain(entry.trim()).ok_or_else(|| InvalidHost::Domain(entry.clone())));
        Ok(Self { domains: domains.collect::<Result<_, _>>()?, ranges: Vec::new() })
    }

    /// Whether `host` is a well-formed name in one of the domains.
    pub(crate) fn has_name(&self, host: &str) -> bool {
        let name = host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
        let is_in =
            |domain: &String| name.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
        is_name(host) && self.domains.iter().any(is_in)
    }

    pub(crate) fn has_address(&self, address: IpAddr) -> bool {
        self.ranges.iter().any(|range| range.has(address.to_canonical()))
    }
}

fn domain(entry: &str) -> Option<String> {
    let name = entry.strip_prefix("*.").unwrap_or(entry).trim_matches('.');
    // Otherwise it could match an address, which has spellings such as `0x7f.1`.
    let ends_in_a_word = name.rsplit('.').next()?.starts_with(|first: char| first.is_ascii_alphabetic());
    (is_name(name) && ends_in_a_word).then(|| name.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(text: &str) -> Vec<String> {
        text.split(',').map(str::to_owned).collect()
    }

    #[test]
    fn a_domain_covers_the_names_below_it_in_any_spelling() {
        for spelling in ["example.com", ".example.com", "*.example.com", " Example.COM. "] {
            let list = HostList::parse(&entries(spelling)).unwrap();
            for (host, expected) in [
                ("example.com", true),
                ("a.b.EXAMPLE.com.", true),
                ("badexample.com", false),
                ("example.com.test", false),
                ("a:1 HTTP/1.1\r\nb: .example.com", false),
            ] {
                assert_eq!(list.has_name(host), expected, "{spelling} {host}");
            }
        }
    }

    #[test]
    fn addresses_and_ranges_match_addresses() {
        let list = HostList::parse(&entries("10.0.0.0/8,192.168.0.1,[fd00::1]")).unwrap();
        for (address, expected) in
            [("::ffff:10.1.1.1", true), ("192.168.0.1", true), ("192.168.0.2", false), ("fd00::1", true)]
        {
            assert_eq!(list.has_address(address.parse().unwrap()), expected, "{address}");
        }
    }

    #[test]
    fn a_mistyped_entry_is_never_ignored() {
        for entry in ["*", "", "example.com:443", "10.0.0", "10.0.0.0/33", "10.*", "https://example.com", "a b"] {
            assert_eq!(HostList::parse(&entries(entry)), Err(InvalidHost::Any(entry.to_owned())));
        }
        for entry in ["10.0.0.1", "10.0.0.0/8", "1"] {
            assert_eq!(HostList::of_domains(&entries(entry)), Err(InvalidHost::Domain(entry.to_owned())));
        }
    }
}
