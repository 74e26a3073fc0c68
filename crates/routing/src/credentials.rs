//! Converts connection credentials between model types and the opaque bytes stored in the control group.

use bascule_model::connection::{Auth, AuthKind, Connection, Parameter, ParameterLocation, Secret};
use bascule_model::destination::Method;
use bascule_statemachine::codec;
use bascule_statemachine::codec::control as wire;
use bascule_statemachine::codec::control::credentials::{self, Credentials};

use crate::view;

/// Encodes a connection's credentials for a command.
#[must_use]
pub fn to_wire(auth: &Auth, parameters: &[Parameter]) -> wire::Auth {
    let secret = |secret: &Secret| vec![secret.reveal().to_owned()];
    let mut whole =
        Credentials { parameters: parameters.iter().map(parameter_to_wire).collect(), ..Credentials::default() };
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
    }
    whole.secret_count = u32::try_from(whole.secrets.len()).unwrap_or(u32::MAX);
    let kind = match auth.kind() {
        AuthKind::ApiKey => wire::AuthKind::ApiKey,
        AuthKind::Basic => wire::AuthKind::Basic,
        AuthKind::Oauth => wire::AuthKind::Oauth,
        AuthKind::Signing => wire::AuthKind::Signing,
    };
    wire::Auth { kind: kind.into(), shown: codec::encode(&whole.redacted()), secret: codec::encode(&whole) }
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
pub fn without_secrets(stored: &view::Connection) -> Option<(AuthKind, Credentials)> {
    let auth = stored.auth.as_ref()?;
    Some((kind(auth)?, codec::decode(&auth.shown).ok()?))
}

fn kind(auth: &wire::Auth) -> Option<AuthKind> {
    match auth.kind() {
        wire::AuthKind::ApiKey => Some(AuthKind::ApiKey),
        wire::AuthKind::Basic => Some(AuthKind::Basic),
        wire::AuthKind::Oauth => Some(AuthKind::Oauth),
        wire::AuthKind::Signing => Some(AuthKind::Signing),
        wire::AuthKind::Unspecified => None,
    }
}

/// Returns the connection with its secrets, for delivery. Returns `None` if it is deauthorized or in a newer format.
#[must_use]
pub fn connection(stored: &view::Connection) -> Option<Connection> {
    let auth = stored.auth.as_ref().filter(|_| stored.authorized)?;
    let whole: Credentials = codec::decode(&auth.secret).ok()?;
    let name = whole.name.clone();
    let secret = || whole.secrets.first().cloned().map(Secret::new);
    let auth = match kind(auth)? {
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
    };
    Some(Connection {
        name: stored.name.clone(),
        description: stored.description.clone(),
        auth,
        parameters: parameters(&whole.parameters)?,
    })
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
    use bascule_statemachine::codec::control::rows::ConnectionRow;

    use super::*;

    #[test]
    fn credentials_round_trip_and_hide_secrets() {
        let secret = || Secret::new("s3cret-of-32-characters-or-more!".to_owned());
        let parameter = |place, hidden| Parameter { place, name: "n".to_owned(), value: secret(), hidden };
        let auths = [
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
            let row = ConnectionRow {
                name: "c".to_owned(),
                auth: Some(to_wire(&auth, &parameters)),
                authorized: true,
                ..ConnectionRow::default()
            };
            let stored = view::Connection::from_row(row).unwrap();
            let (kind, shown) = without_secrets(&stored).unwrap();
            assert_eq!(kind, auth.kind());
            assert_eq!(shown.secret_count as usize, if kind == AuthKind::Signing { 2 } else { 1 });
            let bytes = codec::encode(&shown);
            assert!(!bytes.windows(6).any(|window| window == b"s3cret"), "{auth:?}");
            let read = connection(&stored).unwrap();
            assert_eq!((&read.auth, &read.parameters), (&auth, &parameters));
            assert_eq!(connection(&view::Connection { authorized: false, ..stored }), None);
        }
    }
}
