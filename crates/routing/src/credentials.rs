//! Converts connection credentials between model types and the opaque bytes stored in the control group.

use std::sync::Arc;

use bytes::Bytes;

use bascule_model::connection::{
    Auth, AuthKind, AwsAccess, AwsCredentials, Connection, ConnectionTls, Parameter, ParameterLocation, Secret,
};
use bascule_model::destination::Method;
use bascule_statemachine::codec::control::credentials::{self, Credentials};
use bascule_statemachine::codec::control::{self as wire};
use bascule_statemachine::codec::{self};
use bascule_view::View;
use bascule_view::stored_fields::non_empty;

use crate::error::PayloadCryptoError;
use crate::payload_crypto::{FrameBinding, PayloadCrypto};

const KINDS: [(AuthKind, wire::AuthKind); AuthKind::ALL.len()] = [
    (AuthKind::ApiKey, wire::AuthKind::ApiKey),
    (AuthKind::Basic, wire::AuthKind::Basic),
    (AuthKind::Oauth, wire::AuthKind::Oauth),
    (AuthKind::Signing, wire::AuthKind::Signing),
    (AuthKind::Aws, wire::AuthKind::Aws),
    (AuthKind::RoleToken, wire::AuthKind::RoleToken),
    (AuthKind::Token, wire::AuthKind::Token),
    (AuthKind::None, wire::AuthKind::None),
    (AuthKind::Nkey, wire::AuthKind::Nkey),
];

/// Why a connection's secrets cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OpenError {
    /// The connection is deauthorized, or in a newer format.
    NotAuthorized,
    /// Its customer-managed key cannot be used. The text names the connection and the reason.
    Key(String),
}

/// Encodes a connection's credentials for a command.
#[must_use]
pub fn to_wire(connection: &Connection) -> wire::Auth {
    let Connection { auth, parameters, tls, .. } = connection;
    let (client_certificate, client_key) = tls.client.clone().unwrap_or_default();
    let mut whole = Credentials {
        parameters: parameters.iter().map(parameter_to_wire).collect(),
        ca_certificates: tls.ca_certificates.clone().unwrap_or_default(),
        client_certificate,
        client_key: client_key.reveal().to_owned(),
        server_name: tls.server_name.clone().unwrap_or_default(),
        ..Credentials::default()
    };
    write_login(auth, &mut whole);
    whole.secret_count = u32::try_from(whole.secrets.len()).unwrap_or(u32::MAX);
    let kind =
        KINDS.iter().find(|(kind, _)| *kind == auth.kind()).map_or(wire::AuthKind::Unspecified, |(_, kind)| *kind);
    let claim = match auth {
        Auth::Aws(AwsAccess { account, region, services, .. }) => {
            Some(credentials::Claim { account: account.number(), region: region.clone(), services: services.clone() })
        }
        _ => None,
    };
    let (shown, secret) = (codec::encode(&whole.redacted()), codec::encode(&whole));
    wire::Auth { kind: kind.into(), shown, secret, is_encrypted: false, claim }
}

fn write_login(auth: &Auth, whole: &mut Credentials) {
    let secret = |secret: &Secret| vec![secret.reveal().to_owned()];
    match auth {
        Auth::ApiKey { header, value } => {
            whole.name.clone_from(header);
            whole.secrets = secret(value);
        }
        Auth::Basic { user, password } => {
            whole.name.clone_from(user);
            whole.secrets = secret(password);
        }
        Auth::Oauth { client_id, client_secret, endpoint, method, parameters } => {
            whole.name.clone_from(client_id);
            whole.secrets = secret(client_secret);
            whole.endpoint.clone_from(endpoint);
            method.word().clone_into(&mut whole.method);
            whole.token_parameters = parameters.iter().map(parameter_to_wire).collect();
        }
        Auth::Signing { secrets } => whole.secrets = secrets.iter().map(|secret| secret.reveal().to_owned()).collect(),
        Auth::Aws(access) => {
            whole.endpoint = access.endpoint.clone().unwrap_or_default();
            match &access.credentials {
                AwsCredentials::AccessKey { id, secret: key, session_token } => {
                    whole.name.clone_from(id);
                    whole.secrets = [key].into_iter().chain(session_token).flat_map(secret).collect();
                }
                AwsCredentials::WebIdentity { role, audience } => {
                    whole.role.clone_from(role);
                    whole.audience.clone_from(audience);
                }
                AwsCredentials::Node => {}
            }
        }
        Auth::RoleToken { audience } => whole.audience.clone_from(audience),
        Auth::Token { token } => whole.secrets = secret(token),
        Auth::None => {}
        Auth::Nkey { seed, user_jwt } => whole.secrets = [seed].into_iter().chain(user_jwt).flat_map(secret).collect(),
    }
}

fn parameter_to_wire(parameter: &Parameter) -> credentials::Parameter {
    let place = match parameter.place {
        ParameterLocation::Header => credentials::StoredParameterLocation::Header,
        ParameterLocation::Query => credentials::StoredParameterLocation::Query,
        ParameterLocation::Body => credentials::StoredParameterLocation::Body,
    };
    credentials::Parameter {
        place: place.into(),
        name: parameter.name.clone(),
        value: parameter.value.reveal().to_owned(),
        hidden: parameter.hidden,
    }
}

/// Returns a connection's authentication kind and non-secret settings, or `None` if it is deauthorized.
#[must_use]
pub fn without_secrets(stored: &bascule_view::Connection) -> Option<(AuthKind, Credentials)> {
    Some((kind(stored)?, codec::decode(&stored.auth.as_ref()?.shown).ok()?))
}

/// Returns a connection's authentication kind, which deauthorization keeps.
#[must_use]
pub fn kind(stored: &bascule_view::Connection) -> Option<AuthKind> {
    let stored = stored.auth.as_ref()?.kind();
    KINDS.iter().find(|(_, kind)| *kind == stored).map(|(kind, _)| *kind)
}

/// Returns the connection with its secrets, for delivery. The result may be kept for one view, unless the connection has
/// a customer-managed key, which its provider can revoke at any time.
///
/// # Errors
/// Fails if it is deauthorized, or if its customer-managed key cannot be used.
pub async fn open(
    crypto: &Arc<PayloadCrypto>,
    view: &View,
    stored: &bascule_view::Connection,
) -> Result<Connection, OpenError> {
    let plain = plaintext(crypto, view, stored).await.map_err(|error| {
        let why = error.key_error().map_or_else(|| error.to_string(), |error| error.message);
        OpenError::Key(format!("the secrets of connection `{}` cannot be decrypted: {why}", stored.name))
    })?;
    plain.and_then(|plain| decode(stored, &plain)).ok_or(OpenError::NotAuthorized)
}

/// Returns a connection's decrypted secrets, for a command that gives it a new data key.
///
/// # Errors
/// Fails if they cannot be decrypted.
pub async fn for_new_key(
    crypto: &Arc<PayloadCrypto>,
    view: &View,
    stored: &bascule_view::Connection,
) -> Result<credentials::Reencrypted, PayloadCryptoError> {
    let secret = plaintext(crypto, view, stored).await?.unwrap_or_default();
    Ok(credentials::Reencrypted {
        name: stored.name.to_string(),
        changed_at: stored.changed_at.0,
        secret,
        is_encrypted: false,
    })
}

/// Returns the encoded credentials with their secrets, or `None` if the connection is deauthorized.
async fn plaintext(
    crypto: &Arc<PayloadCrypto>,
    view: &View,
    stored: &bascule_view::Connection,
) -> Result<Option<Bytes>, PayloadCryptoError> {
    let Some(auth) = stored.auth.as_ref().filter(|_| stored.authorized) else { return Ok(None) };
    if !auth.is_encrypted {
        return Ok(Some(auth.secret.clone()));
    }
    let binding = FrameBinding::of_connection(stored.account, stored.name.as_str());
    crypto.decrypt_bytes(view, binding, &auth.secret).await.map(Some)
}

fn decode(stored: &bascule_view::Connection, plain: &Bytes) -> Option<Connection> {
    let whole: Credentials = codec::decode(plain).ok()?;
    let name = whole.name.clone();
    let secret = || whole.secrets.first().cloned().map(Secret::new);
    let second = whole.secrets.get(1).cloned().map(Secret::new);
    let auth = match kind(stored)? {
        AuthKind::ApiKey => Auth::ApiKey { header: name, value: secret()? },
        AuthKind::Basic => Auth::Basic { user: name, password: secret()? },
        AuthKind::Oauth => Auth::Oauth {
            client_id: name,
            client_secret: secret()?,
            endpoint: whole.endpoint.clone(),
            method: Method::parse(&whole.method).ok()?,
            parameters: parameters(&whole.token_parameters)?,
        },
        AuthKind::Signing => Auth::Signing { secrets: whole.secrets.iter().cloned().map(Secret::new).collect() },
        AuthKind::Aws => {
            let credentials = if !name.is_empty() {
                AwsCredentials::AccessKey { id: name, secret: secret()?, session_token: second }
            } else if whole.role.is_empty() {
                AwsCredentials::Node
            } else {
                AwsCredentials::WebIdentity { role: whole.role.clone(), audience: whole.audience.clone() }
            };
            let (claim, endpoint) = (stored.claim.clone()?, non_empty(whole.endpoint.clone()));
            Auth::Aws(AwsAccess {
                account: claim.account,
                region: claim.region,
                services: claim.services,
                endpoint,
                credentials,
            })
        }
        AuthKind::RoleToken => Auth::RoleToken { audience: whole.audience.clone() },
        AuthKind::Token => Auth::Token { token: secret()? },
        AuthKind::None => Auth::None,
        AuthKind::Nkey => Auth::Nkey { seed: secret()?, user_jwt: second },
    };
    let parameters = parameters(&whole.parameters)?;
    let tls = ConnectionTls {
        ca_certificates: non_empty(whole.ca_certificates),
        client: non_empty(whole.client_certificate).zip(Some(Secret::new(whole.client_key))),
        server_name: non_empty(whole.server_name),
    };
    Some(Connection { name: stored.name.clone(), description: stored.description.clone(), auth, parameters, tls })
}

fn parameters(messages: &[credentials::Parameter]) -> Option<Vec<Parameter>> {
    let read = messages.iter().map(|message| {
        let place = match message.place() {
            credentials::StoredParameterLocation::Header => ParameterLocation::Header,
            credentials::StoredParameterLocation::Query => ParameterLocation::Query,
            credentials::StoredParameterLocation::Body => ParameterLocation::Body,
            credentials::StoredParameterLocation::Unspecified => return None,
        };
        let value = Secret::new(message.value.clone());
        Some(Parameter { place, name: message.name.clone(), value, hidden: message.hidden })
    });
    read.collect()
}

#[cfg(test)]
mod tests {
    use bascule_model::name::{AccountId, ConnectionName};
    use bascule_statemachine::codec::control::rows::ConnectionRow;

    use super::*;

    #[test]
    fn credentials_round_trip_and_hide_secrets() {
        let secret = || Secret::new("s3cret-of-32-characters-or-more!".to_owned());
        let parameter = |place, hidden| Parameter { place, name: "n".to_owned(), value: secret(), hidden };
        let aws = |credentials| {
            let (account, endpoint) = (AccountId::parse("111122223333").unwrap(), Some("http://h".to_owned()));
            Auth::Aws(AwsAccess {
                account,
                region: "eu-west-1".to_owned(),
                services: vec!["sns".to_owned()],
                endpoint,
                credentials,
            })
        };
        let auths = [
            aws(AwsCredentials::AccessKey { id: "id".to_owned(), secret: secret(), session_token: None }),
            aws(AwsCredentials::AccessKey { id: "id".to_owned(), secret: secret(), session_token: Some(secret()) }),
            aws(AwsCredentials::WebIdentity { role: "r".to_owned(), audience: "a".to_owned() }),
            aws(AwsCredentials::Node),
            Auth::RoleToken { audience: "a".to_owned() },
            Auth::Token { token: secret() },
            Auth::None,
            Auth::Nkey { seed: secret(), user_jwt: None },
            Auth::Nkey { seed: secret(), user_jwt: Some(secret()) },
            Auth::ApiKey { header: "x-key".to_owned(), value: secret() },
            Auth::Basic { user: "u".to_owned(), password: secret() },
            Auth::Oauth {
                client_id: "c".to_owned(),
                client_secret: secret(),
                endpoint: "https://h/token".to_owned(),
                method: Method::Put,
                parameters: vec![parameter(ParameterLocation::Body, true)],
            },
            Auth::Signing { secrets: vec![secret(), secret()] },
        ];
        for auth in auths {
            let parameters =
                vec![parameter(ParameterLocation::Header, true), parameter(ParameterLocation::Query, true)];
            let tls = ConnectionTls {
                ca_certificates: Some("ca".to_owned()),
                client: Some(("chain".to_owned(), secret())),
                server_name: Some("name".to_owned()),
            };
            let name = ConnectionName::parse("c").unwrap();
            let given = Connection { name, description: String::new(), auth, parameters, tls };
            let encoded = to_wire(&given);
            assert!(!encoded.shown.windows(6).any(|window| window == b"s3cret"), "{given:?}");
            let row = ConnectionRow { name: "c".to_owned(), auth: Some(encoded.clone()), ..ConnectionRow::default() };
            let stored = bascule_view::Connection::from_row(row).unwrap();
            assert_eq!(without_secrets(&stored).unwrap().0, given.auth.kind());
            assert_eq!(decode(&stored, &encoded.secret), Some(given));
        }
    }
}
