//! A connection's TLS settings, and the checks of tokens and NKeys.

use crate::connection::Secret;
use crate::fault::Fault;
use crate::limits::{
    AUDIENCE_LIMIT_CHARS, CA_CERTIFICATES_LIMIT_BYTES, CLIENT_PEM_LIMIT_BYTES, LOGIN_TOKEN_LIMIT_CHARS,
};

/// The TLS settings of a connection. The default trusts the node's CAs and shows no certificate.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ConnectionTls {
    /// The CA certificates to trust instead of the node's, in PEM.
    pub ca_certificates: Option<String>,
    /// The client's certificate chain and private key, in PEM.
    pub client: Option<(String, Secret)>,
    /// The name that the server's certificate must have, instead of the host's.
    pub server_name: Option<String>,
}

impl ConnectionTls {
    /// Whether nothing is set.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.ca_certificates.is_none() && self.client.is_none() && self.server_name.is_none()
    }

    /// Checks the sizes and the name. Parsing the PEM is left to the caller.
    pub(super) fn check(&self) -> Result<(), Fault> {
        let client = self.client.as_ref();
        for (field, pem, limit) in [
            ("CaCertificates", self.ca_certificates.as_deref(), CA_CERTIFICATES_LIMIT_BYTES),
            ("ClientCertificate", client.map(|(chain, _)| chain.as_str()), CLIENT_PEM_LIMIT_BYTES),
            ("ClientKey", client.map(|(_, key)| key.reveal()), CLIENT_PEM_LIMIT_BYTES),
        ] {
            if let Some(size) = pem.map(str::len).filter(|size| *size > limit) {
                return Err(Fault::invalid(field, format!("it must have at most {limit} bytes"), &size.to_string()));
            }
        }
        match &self.server_name {
            Some(name) if !is_host_name(name) && name.parse::<std::net::IpAddr>().is_err() => {
                Err(Fault::invalid("ServerName", "it must be a host name or an IP address, without a port", name))
            }
            _ => Ok(()),
        }
    }
}

/// Whether the text is a DNS name or an IPv4 address.
pub(super) fn is_host_name(text: &str) -> bool {
    let is_label = |label: &str| {
        let is_plain = label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        is_plain && (1..=63).contains(&label.len()) && !label.starts_with('-') && !label.ends_with('-')
    };
    let ends_in_number = text.rsplit('.').next().is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));
    text.len() <= 253
        && text.split('.').all(is_label)
        && (!ends_in_number || text.parse::<std::net::Ipv4Addr>().is_ok())
}

fn is_visible(text: &str, limit: usize) -> bool {
    (1..=limit).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// The holder of a token for AWS can assume the roles that trust it, so only AWS may get one.
pub(super) fn check_audience(audience: &str, goes_to_aws: bool) -> Result<(), Fault> {
    if !goes_to_aws && audience.eq_ignore_ascii_case(super::AWS_AUDIENCE) {
        let reason = "a token with this audience is sent only to AWS's own STS; name the service that gets it instead";
        return Err(Fault::invalid("Audience", reason, audience));
    }
    if is_visible(audience, AUDIENCE_LIMIT_CHARS) {
        return Ok(());
    }
    let reason = format!("it must have 1 to {AUDIENCE_LIMIT_CHARS} ASCII characters, without white space");
    Err(Fault::invalid("Audience", reason, audience))
}

/// Checks a secret that goes into a header or a line of a protocol.
pub(super) fn check_token(field: &str, token: &Secret) -> Result<(), Fault> {
    if is_visible(token.reveal(), LOGIN_TOKEN_LIMIT_CHARS) {
        return Ok(());
    }
    let reason = format!("it must have 1 to {LOGIN_TOKEN_LIMIT_CHARS} ASCII characters, without white space");
    Err(Fault::invalid(field, reason, "[hidden]"))
}

pub(super) fn check_nkey(seed: &Secret, user_jwt: Option<&Secret>) -> Result<(), Fault> {
    let text = seed.reveal();
    let is_base32 = text.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'2'..=b'7'));
    if text.len() != 58 || !text.starts_with("SU") || !is_base32 {
        let reason = "it must be the seed of a NATS user: 58 characters that begin with `SU`";
        return Err(Fault::invalid("Seed", reason, "[hidden]"));
    }
    let Some(jwt) = user_jwt else { return Ok(()) };
    check_token("UserJwt", jwt)?;
    if jwt.reveal().split('.').count() != 3 {
        return Err(Fault::invalid("UserJwt", "it must be a JWT: three parts, separated by dots", "[hidden]"));
    }
    Ok(())
}
