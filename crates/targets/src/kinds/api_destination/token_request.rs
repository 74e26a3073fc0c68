//! Asks an OAuth 2 server for a token with client credentials (RFC 6749 section 4.4).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderMap, USER_AGENT};
use http_body_util::Full;
use serde_json::Value;

use bascule_egress::{Http, HttpResponse};
use bascule_model::connection::{Auth, Parameter, ParameterLocation};

use crate::code::DeadLetterCode;
use crate::kinds::api_destination::request::{self, InvalidHttpRequest, encoded};
use crate::limits::{TOKEN_DEFAULT_MS, TOKEN_RESPONSE_LIMIT_BYTES};
use crate::outcome::AttemptOutcome;

/// The longest error code that is shown.
const CODE_LIMIT_CHARS: usize = 64;

/// An access token from the authorization endpoint.
pub(super) struct OAuthToken {
    pub(super) text: String,
    pub(super) lives_ms: u64,
}

/// Where a request has the client's id and secret. RFC 6749 section 2.3 allows only one place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Login {
    Basic,
    Body,
    /// The connection's own parameters have them.
    Parameters,
}

impl Login {
    fn first(auth: &Auth) -> Self {
        let is_secret = |it: &Parameter| {
            it.place != ParameterLocation::Header && matches!(it.name.as_str(), "client_secret" | "client_assertion")
        };
        match auth {
            Auth::Oauth { parameters, .. } if parameters.iter().any(is_secret) => Self::Parameters,
            _ => Self::Basic,
        }
    }
}

/// Gets a token. Servers differ in where they want the secret, so one that refuses the login is asked once more.
pub(super) async fn fetch(http: &Http, auth: &Auth) -> Result<OAuthToken, AttemptOutcome> {
    let refused = |why: &str| {
        AttemptOutcome::failed(DeadLetterCode::SdkClientError, format!("the OAuth authorization endpoint {why}"))
    };
    let login = Login::first(auth);
    let mut answer = http.call(request(auth, login)?, TOKEN_RESPONSE_LIMIT_BYTES).await?;
    let mut refusal = describe(&answer, auth);
    if refuses_login(&answer) {
        let other = if login == Login::Basic { Login::Body } else { Login::Basic };
        answer = http.call(request(auth, other)?, TOKEN_RESPONSE_LIMIT_BYTES).await?;
        let second = describe(&answer, auth);
        if second != refusal {
            refusal = match other {
                Login::Body => format!("{refusal} to HTTP Basic, and {second} to the secret in the body"),
                _ => format!("{refusal} to the parameters alone, and {second} with HTTP Basic"),
            };
        }
    }
    if !(200..300).contains(&answer.status) {
        return Err(refused(&format!("answered {refusal}")));
    }
    read(&answer.body).ok_or_else(|| refused("returned no bearer token"))
}

fn error_code(answer: &HttpResponse) -> Option<String> {
    Some(serde_json::from_slice::<Value>(&answer.body).ok()?["error"].as_str()?.to_owned())
}

fn refuses_login(answer: &HttpResponse) -> bool {
    let is_about_login = |code: String| matches!(&*code, "invalid_client" | "invalid_request" | "unauthorized_client");
    answer.status == 401 || (answer.status == 400 && error_code(answer).is_some_and(is_about_login))
}

/// Returns the status and the error code. The description is left out, because servers quote the request in it.
fn describe(answer: &HttpResponse, auth: &Auth) -> String {
    let quotes_secret = |code: &str| match auth {
        Auth::Oauth { client_secret, parameters, .. } => {
            let hidden = parameters.iter().filter(|it| it.hidden).map(|it| &it.value);
            hidden.chain([client_secret]).any(|secret| !secret.reveal().is_empty() && code.contains(secret.reveal()))
        }
        _ => true,
    };
    let is_word = |code: &str| code.bytes().all(|byte| byte.is_ascii_alphabetic() || b"_.-".contains(&byte));
    match error_code(answer) {
        Some(code) if (1..=CODE_LIMIT_CHARS).contains(&code.len()) && is_word(&code) && !quotes_secret(&code) => {
            format!("{} `{code}`", answer.status)
        }
        _ => answer.status.to_string(),
    }
}

fn request(auth: &Auth, login: Login) -> Result<http::Request<Full<Bytes>>, InvalidHttpRequest> {
    let Auth::Oauth { client_id, client_secret, endpoint, method, parameters } = auth else {
        return Err(InvalidHttpRequest("the connection has no OAuth credentials".to_owned()));
    };
    let of =
        |place: ParameterLocation| parameters.iter().filter(move |parameter: &&Parameter| parameter.place == place);
    let pair = |parameter: &Parameter| format!("{}={}", encoded(&parameter.name), encoded(parameter.value.reveal()));
    let mut form: Vec<String> = of(ParameterLocation::Body).map(pair).collect();
    if !of(ParameterLocation::Body).any(|parameter| parameter.name == "grant_type") {
        form.push("grant_type=client_credentials".to_owned());
    }
    let (id, secret) = (encoded(client_id), encoded(client_secret.reveal()));
    let has_id = of(ParameterLocation::Body).chain(of(ParameterLocation::Query)).any(|it| it.name == "client_id");
    form.extend((login != Login::Basic && !has_id).then(|| format!("client_id={id}")));
    form.extend((login == Login::Body).then(|| format!("client_secret={secret}")));
    let uri = request::with_query(endpoint, &of(ParameterLocation::Query).map(pair).collect::<Vec<_>>());
    let mut headers = HeaderMap::new();
    request::set(&mut headers, ACCEPT.as_str(), "application/json, */*")?;
    request::set(&mut headers, USER_AGENT.as_str(), concat!("bascule/", env!("CARGO_PKG_VERSION")))?;
    for parameter in of(ParameterLocation::Header) {
        request::set(&mut headers, &parameter.name, parameter.value.reveal())?;
    }
    if login == Login::Basic {
        let basic = format!("Basic {}", STANDARD.encode(format!("{id}:{secret}")));
        request::set(&mut headers, AUTHORIZATION.as_str(), &basic)?;
    }
    request::set(&mut headers, CONTENT_TYPE.as_str(), "application/x-www-form-urlencoded")?;
    let mut made = http::Request::builder().method(method.word()).uri(uri);
    if let Some(all) = made.headers_mut() {
        *all = headers;
    }
    // Discard the original error, which could quote a secret.
    let form = Full::new(Bytes::from(form.join("&")));
    made.body(form).map_err(|_| {
        InvalidHttpRequest("the connection's OAuth parameters do not form a valid HTTP request".to_owned())
    })
}

/// Parses a token response. Returns `None` if it has no bearer token.
pub(super) fn read(body: &[u8]) -> Option<OAuthToken> {
    let answer: Value = serde_json::from_slice(body).ok()?;
    let text = answer.get("access_token")?.as_str()?.to_owned();
    let kind = answer.get("token_type").and_then(Value::as_str).unwrap_or("bearer");
    // Some servers quote the number.
    let lives_s = answer.get("expires_in").and_then(|it| it.as_u64().or_else(|| it.as_str()?.parse().ok()));
    let lives_ms = lives_s.map_or(TOKEN_DEFAULT_MS, |seconds| seconds.saturating_mul(1_000));
    kind.eq_ignore_ascii_case("bearer").then_some(OAuthToken { text, lives_ms })
}

#[cfg(test)]
mod tests {
    use bascule_model::connection::ParameterLocation::{Body, Header, Query};
    use bascule_model::connection::Secret;
    use bascule_model::destination::Method;
    use http_body_util::BodyExt;

    use super::*;

    fn auth(parameters: &[(ParameterLocation, &str, &str)]) -> Auth {
        let parameter = |(place, name, value): &(ParameterLocation, &str, &str)| Parameter {
            place: *place,
            name: (*name).to_owned(),
            value: Secret::new((*value).to_owned()),
            hidden: true,
        };
        Auth::Oauth {
            client_id: "id".to_owned(),
            client_secret: Secret::new("s ecret".to_owned()),
            endpoint: "https://h/token?x=1".to_owned(),
            method: Method::Post,
            parameters: parameters.iter().map(parameter).collect(),
        }
    }

    #[test]
    fn token_request_follows_the_rfc() {
        let rows = [(Body, "audience", "a&b"), (Query, "q", "v"), (Header, "x-h", "v")];
        let made = request(&auth(&rows), Login::Basic).unwrap();
        assert_eq!(made.uri(), "https://h/token?x=1&q=v");
        assert_eq!(made.headers()[AUTHORIZATION], format!("Basic {}", STANDARD.encode("id:s%20ecret")));
        assert_eq!(made.headers()["x-h"], "v");
        let refused = request(&auth(&[(Header, "x", "s3cret\r\n")]), Login::Basic).unwrap_err();
        assert!(!refused.0.contains("s3cret"));
    }

    #[tokio::test]
    async fn the_secret_is_sent_in_one_place() {
        let grant = "grant_type=client_credentials";
        let own = [(Body, "client_id", "a"), (Body, "client_secret", "b")];
        for (parameters, login, expected) in [
            (&[][..], None, grant.to_owned()),
            (&[], Some(Login::Body), format!("{grant}&client_id=id&client_secret=s%20ecret")),
            (&own, None, format!("client_id=a&client_secret=b&{grant}")),
            (&own[1..], None, format!("client_secret=b&{grant}&client_id=id")),
        ] {
            let auth = auth(parameters);
            let (head, body) = request(&auth, login.unwrap_or(Login::first(&auth))).unwrap().into_parts();
            assert_eq!(body.collect().await.unwrap().to_bytes(), expected);
            assert_eq!(head.headers.contains_key(AUTHORIZATION), !expected.contains("client_secret"));
        }
    }

    #[test]
    fn only_a_plain_error_code_is_shown() {
        for (status, body, shown, tries_body) in [
            (400, r#"{"error":"invalid_client","error_description":"s ecret"}"#, "400 `invalid_client`", true),
            (400, r#"{"error":"invalid_scope"}"#, "400 `invalid_scope`", false),
            (401, "<html>", "401", true),
            (400, r#"{"error":"wrong s ecret"}"#, "400", false),
            (400, r#"{"error":"bad_hidden"}"#, "400", false),
            (500, r#"{"error":{"code":"invalid_client"}}"#, "500", false),
        ] {
            let (headers, trailers) = Default::default();
            let answer = HttpResponse { status, headers, trailers, body: body.into(), is_complete: true };
            let described = describe(&answer, &auth(&[(Body, "key", "hidden")]));
            assert_eq!((described.as_str(), refuses_login(&answer)), (shown, tries_body), "{body}");
        }
    }
}
