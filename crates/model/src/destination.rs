//! An API destination: one HTTP endpoint, called through a connection.

use crate::fault::Fault;
use crate::limits::ENDPOINT_LIMIT_CHARS;

/// The start of a URL that is called without TLS.
pub const PLAIN_HTTP: &str = "http://";

/// An HTTP method.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Method {
    /// `POST`.
    Post,
    /// `GET`.
    Get,
    /// `HEAD`.
    Head,
    /// `OPTIONS`.
    Options,
    /// `PUT`.
    Put,
    /// `PATCH`.
    Patch,
    /// `DELETE`.
    Delete,
}

impl Method {
    /// Every method.
    pub const ALL: [Self; 7] = [Self::Post, Self::Get, Self::Head, Self::Options, Self::Put, Self::Patch, Self::Delete];

    /// Returns the method's name, such as `POST`.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Post => "POST",
            Self::Get => "GET",
            Self::Head => "HEAD",
            Self::Options => "OPTIONS",
            Self::Put => "PUT",
            Self::Patch => "PATCH",
            Self::Delete => "DELETE",
        }
    }

    /// Parses a method name, such as `POST`.
    ///
    /// # Errors
    /// Fails with [`Fault::Invalid`] if validation fails.
    pub fn parse(text: &str) -> Result<Self, Fault> {
        let found = Self::ALL.into_iter().find(|method| method.word() == text);
        found.ok_or_else(|| {
            Fault::invalid("HttpMethod", "it must be POST, GET, HEAD, OPTIONS, PUT, PATCH or DELETE", text)
        })
    }
}

/// The URL and method of an API destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destination {
    /// An `https` or `http` URL. Each `*` in the path is replaced by one of the target's path values.
    pub endpoint: String,
    /// The method of each call.
    pub method: Method,
}

/// Validates an endpoint's syntax. Whether its address is allowed is checked at delivery.
///
/// # Errors
/// Fails with [`Fault::Invalid`] if validation fails.
pub fn check_endpoint(endpoint: &str) -> Result<(), Fault> {
    Fault::check_max_chars("InvocationEndpoint", endpoint, ENDPOINT_LIMIT_CHARS)?;
    let refused = |reason: &str| Err(Fault::invalid("InvocationEndpoint", reason, endpoint));
    let Some(rest) = endpoint.strip_prefix("https://").or_else(|| endpoint.strip_prefix(PLAIN_HTTP)) else {
        return refused("it must begin with `https://` or `http://`");
    };
    let host = rest.split(['/', '?']).next().unwrap_or_default();
    if host.is_empty() || host.contains(['*', '@']) {
        return refused("it must name a host, without `*` and without credentials");
    }
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-()_.!~*';/?:@&=+$,%[]".contains(&byte);
    if !rest.bytes().all(plain) {
        return refused("it contains a character that is not allowed in a URL");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_limits_are_enforced() {
        let long = |length: usize| format!("https://h/{}", "p".repeat(length - 10));
        for (endpoint, good) in [
            ("https://h", true),
            ("https://h:8443/a/*/b?c=%20", true),
            ("https://[::1]/x", true),
            (&long(2_048), true),
            (&long(2_049), false),
            ("http://h", true),
            ("ftp://h", false),
            ("https://", false),
            ("https:///x", false),
            ("https://*.h/x", false),
            ("https://u:p@h/x", false),
            ("https://h/a b", false),
            ("https://h/#f", false),
        ] {
            assert_eq!(check_endpoint(endpoint).is_ok(), good, "{endpoint}");
        }
    }

    #[test]
    fn http_methods_parse_by_name() {
        for method in Method::ALL {
            assert_eq!(Method::parse(method.word()), Ok(method));
        }
        assert!(Method::parse("TRACE").is_err());
    }
}
