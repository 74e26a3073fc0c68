//! Connections, which hold the credentials of API destinations, brokers, services and AWS accounts.
//!
//! In: a login, its parameters and its TLS settings.
//! Out: their types, and the faults of their validation.
//! Never: a secret in a fault or in debug output.

mod aws;
mod logins;

use std::fmt;

use crate::destination::Method;
use crate::fault::{Fault, Kind};
use crate::limits::{
    DESCRIPTION_LIMIT_CHARS, HTTP_PARAMETERS_LIMIT_PARAMETERS, SIGNING_SECRET_LIMIT_CHARS, SIGNING_SECRET_MIN_CHARS,
    SIGNING_SECRETS_LIMIT_SECRETS,
};
use crate::name::ConnectionName;

pub use aws::{AWS_AUDIENCE, AWS_SERVICES, AwsAccess, AwsClaim, AwsCredentials};
pub use logins::ConnectionTls;

/// A string that is redacted in debug output.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Secret(String);

impl Secret {
    /// Wraps a secret value.
    #[must_use]
    pub const fn new(value: String) -> Self {
        Self(value)
    }

    /// Returns the secret value.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("[hidden]")
    }
}

/// How a connection authenticates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AuthKind {
    /// An API key sent in a header.
    ApiKey,
    /// HTTP basic.
    Basic,
    /// OAuth 2 client credentials.
    Oauth,
    /// A signature on each request, as specified by Standard Webhooks.
    Signing,
    /// An AWS account and region.
    Aws,
    /// A token of the rule's role.
    RoleToken,
    /// A fixed token.
    Token,
    /// No login.
    None,
    /// A NATS NKey.
    Nkey,
}

impl AuthKind {
    /// Every kind.
    pub const ALL: [Self; 9] = [
        Self::ApiKey,
        Self::Basic,
        Self::Oauth,
        Self::Signing,
        Self::Aws,
        Self::RoleToken,
        Self::Token,
        Self::None,
        Self::Nkey,
    ];

    /// Returns the name used in the API.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::ApiKey => "API_KEY",
            Self::Basic => "BASIC",
            Self::Oauth => "OAUTH_CLIENT_CREDENTIALS",
            Self::Signing => "SIGNING_SECRET",
            Self::Aws => "AWS",
            Self::RoleToken => "ROLE_TOKEN",
            Self::Token => "TOKEN",
            Self::None => "NONE",
            Self::Nkey => "NKEY",
        }
    }

    /// Parses the name used in the API.
    ///
    /// # Errors
    /// Fails with [`Fault::Invalid`] if validation fails.
    pub fn parse(text: &str) -> Result<Self, Fault> {
        let found = Self::ALL.into_iter().find(|kind| kind.word() == text);
        found.ok_or_else(|| {
            let reason = format!("it must be one of {}", Self::ALL.map(Self::word).join(", "));
            Fault::invalid("AuthorizationType", reason, text)
        })
    }
}

/// The credentials of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Auth {
    /// An API key sent in a header.
    ApiKey {
        /// The header's name.
        header: String,
        /// The API key.
        value: Secret,
    },
    /// HTTP basic.
    Basic {
        /// The user's name.
        user: String,
        /// The password.
        password: Secret,
    },
    /// OAuth 2 client credentials.
    Oauth {
        /// The client's id.
        client_id: String,
        /// The client's secret.
        client_secret: Secret,
        /// The `https` URL of the token endpoint.
        endpoint: String,
        /// The HTTP method of token requests.
        method: Method,
        /// Parameters added to token requests.
        parameters: Vec<Parameter>,
    },
    /// A signature on each request, as specified by Standard Webhooks.
    Signing {
        /// One or two secrets, each `whsec_` followed by 24 to 64 bytes in base64. Requests are signed with all of
        /// them, so that receivers can rotate secrets.
        secrets: Vec<Secret>,
    },
    /// An AWS account and region.
    Aws(AwsAccess),
    /// A short-lived signed token of the rule's role.
    RoleToken {
        /// The token's audience.
        audience: String,
    },
    /// The token of a NATS server, or else a bearer token.
    Token {
        /// The token.
        token: Secret,
    },
    /// No login, or only a client certificate.
    None,
    /// A NATS NKey.
    Nkey {
        /// The user's seed.
        seed: Secret,
        /// The user's JWT, for decentralized authentication.
        user_jwt: Option<Secret>,
    },
}

impl Auth {
    /// The authentication method.
    #[must_use]
    pub const fn kind(&self) -> AuthKind {
        match self {
            Self::ApiKey { .. } => AuthKind::ApiKey,
            Self::Basic { .. } => AuthKind::Basic,
            Self::Oauth { .. } => AuthKind::Oauth,
            Self::Signing { .. } => AuthKind::Signing,
            Self::Aws(_) => AuthKind::Aws,
            Self::RoleToken { .. } => AuthKind::RoleToken,
            Self::Token { .. } => AuthKind::Token,
            Self::None => AuthKind::None,
            Self::Nkey { .. } => AuthKind::Nkey,
        }
    }
}

/// The part of a request that carries a parameter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ParameterLocation {
    /// A header.
    Header,
    /// The query.
    Query,
    /// The JSON body.
    Body,
}

/// A parameter that a connection adds to every call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parameter {
    /// The part of the request that carries the parameter.
    pub place: ParameterLocation,
    /// The parameter's name.
    pub name: String,
    /// The value, redacted in debug output even if it is not a secret.
    pub value: Secret,
    /// Whether the value is a secret that must never be shown.
    pub hidden: bool,
}

/// Whether a connection can be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConnectionState {
    /// The connection has credentials. OAuth tokens are fetched on first use.
    Authorized,
    /// The connection's secrets were destroyed.
    Deauthorized,
}

impl ConnectionState {
    /// Returns the name used in the API.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Authorized => "AUTHORIZED",
            Self::Deauthorized => "DEAUTHORIZED",
        }
    }
}

/// The definition of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Connection {
    /// The name, unique in its account.
    pub name: ConnectionName,
    /// Free text, at most 512 characters.
    pub description: String,
    /// The credentials.
    pub auth: Auth,
    /// Parameters added to each request: at most 100 each for headers, query and body.
    pub parameters: Vec<Parameter>,
    /// Its own CAs, a client certificate, or a server name.
    pub tls: ConnectionTls,
}

impl Connection {
    /// Validates the constraints that the field types do not enforce. Errors never contain a secret.
    ///
    /// # Errors
    /// Fails with [`Fault::Invalid`] if validation fails.
    pub fn check(&self) -> Result<(), Fault> {
        Fault::check_max_chars("Description", &self.description, DESCRIPTION_LIMIT_CHARS)?;
        let missing = |field: &str| Err(Fault::invalid(field, "it must not be empty", ""));
        match &self.auth {
            Auth::ApiKey { header, .. } if header.is_empty() => return missing("ApiKeyName"),
            Auth::Basic { user, .. } if user.is_empty() => return missing("Username"),
            Auth::Oauth { client_id, .. } if client_id.is_empty() => return missing("ClientID"),
            Auth::Oauth { endpoint, .. } if !endpoint.starts_with("https://") && !endpoint.starts_with("http://") => {
                let reason = "it must begin with `https://` or `http://`";
                return Err(Fault::invalid("AuthorizationEndpoint", reason, endpoint));
            }
            Auth::Oauth { method, .. } if !matches!(method, Method::Get | Method::Post | Method::Put) => {
                return Err(Fault::invalid("HttpMethod", "token requests must use GET, POST or PUT", method.word()));
            }
            Auth::Signing { secrets } => check_signing(secrets)?,
            Auth::Aws(access) => access.check()?,
            Auth::RoleToken { audience } => logins::check_audience(audience, false)?,
            Auth::Token { token } => logins::check_token("Token", token)?,
            Auth::Nkey { seed, user_jwt } => logins::check_nkey(seed, user_jwt.as_ref())?,
            _ => {}
        }
        self.tls.check()?;
        if let Some(parameter) = self.parameters.first()
            && matches!(self.auth, Auth::Aws(_) | Auth::Nkey { .. })
        {
            let reason = format!("a connection of type {} sends no parameters; remove them", self.auth.kind().word());
            return Err(Fault::invalid("InvocationHttpParameters", reason, &parameter.name));
        }
        for place in [ParameterLocation::Header, ParameterLocation::Query, ParameterLocation::Body] {
            let count = self.parameters.iter().filter(|parameter| parameter.place == place).count();
            if count > HTTP_PARAMETERS_LIMIT_PARAMETERS {
                let reason = format!(
                    "at most {HTTP_PARAMETERS_LIMIT_PARAMETERS} parameters each are allowed in the headers, query \
                     and body"
                );
                return Err(Fault::invalid("InvocationHttpParameters", reason, &count.to_string()));
            }
        }
        Ok(())
    }
}

/// Checks only the syntax; the base64 is decoded when signing. Errors never contain a secret.
fn check_signing(secrets: &[Secret]) -> Result<(), Fault> {
    if secrets.is_empty() || secrets.len() > SIGNING_SECRETS_LIMIT_SECRETS {
        let reason = format!("there must be 1 to {SIGNING_SECRETS_LIMIT_SECRETS} secrets");
        return Err(Fault::invalid("SigningSecrets", reason, &secrets.len().to_string()));
    }
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
    for secret in secrets {
        let body = secret.reveal().strip_prefix("whsec_").unwrap_or_default();
        // Padded base64: the length is a multiple of 4, and only the last two characters may be `=`.
        let whole = body.len().is_multiple_of(4) && !body.trim_end_matches('=').contains('=');
        let padded = body.len() - body.trim_end_matches('=').len() <= 2;
        let long = (SIGNING_SECRET_MIN_CHARS..=SIGNING_SECRET_LIMIT_CHARS).contains(&body.len());
        if !long || !whole || !padded || !body.bytes().all(plain) {
            let reason = "it must be `whsec_` followed by 24 to 64 bytes in base64";
            return Err(Fault::invalid("SigningSecrets", reason, "[hidden]"));
        }
    }
    Ok(())
}

/// The error for deleting a connection that an API destination uses.
#[must_use]
pub fn in_use(connection: &str, destination: &str) -> Fault {
    // Only the names of service destinations have a slash.
    let reason = match destination.contains('/') {
        true => {
            format!("is used by service destination `{destination}`: first delete it or give it another connection")
        }
        false => format!(
            "is used by API destination `{destination}`: first delete the destination or give it another connection"
        ),
    };
    Fault::invalid_state(Kind::Connection, connection, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connection(auth: Auth, parameters: usize) -> Connection {
        let value = Secret::new("s3cret".to_owned());
        let parameter = Parameter { place: ParameterLocation::Body, name: "n".to_owned(), value, hidden: true };
        let name = ConnectionName::parse("c").unwrap();
        Connection {
            name,
            description: String::new(),
            auth,
            parameters: vec![parameter; parameters],
            tls: ConnectionTls::default(),
        }
    }

    fn oauth(client_id: &str, endpoint: &str) -> Auth {
        let client_secret = Secret::new("s3cret".to_owned());
        let (client_id, endpoint) = (client_id.to_owned(), endpoint.to_owned());
        Auth::Oauth { client_id, client_secret, endpoint, method: Method::Post, parameters: Vec::new() }
    }

    fn signing(bodies: &[&str]) -> Auth {
        Auth::Signing { secrets: bodies.iter().map(|body| Secret::new(format!("whsec_{body}"))).collect() }
    }

    #[test]
    fn connection_limits_are_enforced_without_revealing_secrets() {
        let secret = || Secret::new("s3cret".to_owned());
        let key = |header: &str| Auth::ApiKey { header: header.to_owned(), value: secret() };
        let basic = |user: &str| Auth::Basic { user: user.to_owned(), password: secret() };
        for (connection, good) in [
            (connection(key("x"), 100), true),
            (connection(key("x"), 101), false),
            (connection(key(""), 0), false),
            (connection(basic("u"), 0), true),
            (connection(basic(""), 0), false),
            (connection(oauth("c", "https://x"), 0), true),
            (connection(oauth("", "https://x"), 0), false),
            (connection(oauth("c", "ftp://x"), 0), false),
            (connection(signing(&[&"A".repeat(32)]), 0), true),
            (connection(signing(&[&"A".repeat(32), &"A".repeat(88)]), 0), true),
            (connection(signing(&[]), 0), false),
            (connection(signing(&["A", "A", "A"]), 0), false),
            (connection(signing(&[&"A".repeat(43)]), 0), false),
            (connection(signing(&[&format!("{}=", "A".repeat(43))]), 0), true),
            (connection(signing(&[&format!("{}=A==", "A".repeat(40))]), 0), false),
            (connection(signing(&[&"A".repeat(31)]), 0), false),
            (connection(signing(&[&"A".repeat(89)]), 0), false),
            (connection(signing(&[&"s3cret-".repeat(6)]), 0), false),
        ] {
            let shown = format!("{connection:?} {:?}", connection.check());
            assert_eq!(connection.check().is_ok(), good, "{shown}");
            assert!(!shown.contains("s3cret"), "{shown}");
        }
        for kind in AuthKind::ALL {
            assert_eq!(AuthKind::parse(kind.word()), Ok(kind));
        }
        assert_eq!(secret().reveal(), "s3cret");
    }
}
