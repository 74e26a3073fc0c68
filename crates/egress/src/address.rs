//! A host and a port, as users and brokers write them.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

use crate::limits::HOST_LIMIT_BYTES;

/// Where a service listens.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    /// A DNS name or an IP address, without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

/// Text that is not an address. The message does not quote it, because a URL may contain a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("an address is a host and a port from 1 to 65535, such as `broker.example.com:9092` or `[fd00::1]:9092`")]
pub struct InvalidAddress;

impl Address {
    /// Returns the host and the port of an `http://` or `https://` URL.
    #[must_use]
    pub fn of_url(url: &str) -> Option<Self> {
        let host = url.split(['/', '?']).nth(2)?;
        let usual_port = if url.starts_with("http://") { 80 } else { 443 };
        host.parse().or_else(|_| format!("{host}:{usual_port}").parse()).ok()
    }
}

impl FromStr for Address {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, InvalidAddress> {
        let (host, port) = text.rsplit_once(':').ok_or(InvalidAddress)?;
        let port = port.parse::<u16>().ok().filter(|number| *number != 0 && !port.starts_with('+'));
        let host = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            Some(literal) => literal.parse::<Ipv6Addr>().is_ok().then_some(literal),
            None => is_name(host).then_some(host),
        };
        Ok(Self { host: host.ok_or(InvalidAddress)?.to_owned(), port: port.ok_or(InvalidAddress)? })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

pub(crate) fn is_name(host: &str) -> bool {
    (1..=HOST_LIMIT_BYTES).contains(&host.len())
        && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_host_and_a_port_and_nothing_else() {
        for (text, host, port) in
            [("a_b.c-d:1", "a_b.c-d", 1), ("10.0.0.1:65535", "10.0.0.1", 65_535), ("[::1]:9", "::1", 9)]
        {
            let address: Address = text.parse().unwrap();
            assert_eq!((address.host.as_str(), address.port, address.to_string().as_str()), (host, port, text));
        }
        let long = format!("{}:1", "a".repeat(HOST_LIMIT_BYTES + 1));
        for text in
            ["", "a", "a:", ":1", "a:0", "a:+1", "a:65536", "::1:9", "[a]:1", "a b:1", "u@a:1", "x://a:1", &long]
        {
            assert_eq!(text.parse::<Address>(), Err(InvalidAddress), "{text}");
        }
    }
}
