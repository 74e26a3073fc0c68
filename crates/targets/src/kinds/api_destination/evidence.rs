//! Describes a failed call for the readers of its event: the URL, where a redirect points, and the start of the reply.
//!
//! Those readers may not know the call's secrets, and servers repeat what they were sent.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::Uri;

use bascule_egress::HttpResponse;
use bascule_model::connection::{Auth, Connection};
use bascule_model::destination::Destination;

use super::request::encoded;
use crate::limits::{QUOTED_LIMIT_CHARS, QUOTED_URL_LIMIT_CHARS};

const SECRET: &str = "[secret]";
/// The URLs of chat services and the like are their own credentials. A part of the path this long counts as one.
const SECRET_SEGMENT_MIN_CHARS: usize = 20;
/// Shorter values in an endpoint's query, such as a version, also occur in replies by chance.
const SECRET_VALUE_MIN_CHARS: usize = 8;

/// A destination with its connection, and the bearer token of the call.
pub(super) type Caller<'a> = (&'a Destination, &'a Connection, Option<&'a str>);

pub(super) fn describe(caller: Caller<'_>, url: &Uri, answer: Option<&HttpResponse>) -> String {
    let secrets = secrets(caller);
    let shown = |url: &str| excerpt(url.split(['?', '#']).next().unwrap_or_default(), &secrets, QUOTED_URL_LIMIT_CHARS);
    let mut words = format!("Request: {} {}", caller.0.method.word(), shown(&url.to_string()));
    let Some(answer) = answer else { return words };
    if let Some(location) = answer.header("location").filter(|_| (300..=399).contains(&answer.status)) {
        words += &format!(". Redirect to: {}", shown(location));
    } else if !answer.body.trim_ascii().is_empty() {
        let body = String::from_utf8_lossy(&answer.body);
        words += &format!(". Reply: {}", excerpt(&body, &secrets, QUOTED_LIMIT_CHARS));
    }
    words
}

/// Returns each secret as it is, as in a URL and as in JSON; the longest first.
fn secrets((destination, connection, token): Caller<'_>) -> Vec<String> {
    let hidden = connection.parameters.iter().filter(|parameter| parameter.hidden).map(|it| it.value.reveal());
    let (path, query) = destination.endpoint.split_once('?').unwrap_or((&destination.endpoint, ""));
    let segments =
        path.split('/').skip(3).flat_map(|it| it.split('*')).filter(|it| it.len() >= SECRET_SEGMENT_MIN_CHARS);
    let values = query.split('&').filter_map(|pair| pair.splitn(2, '=').last());
    let values = values.filter(|value| value.len() >= SECRET_VALUE_MIN_CHARS);
    let mut plain: Vec<String> = hidden.chain(token).chain(segments).chain(values).map(str::to_owned).collect();
    match &connection.auth {
        Auth::ApiKey { value, .. } => {
            // A server may quote the key without a scheme such as `Bearer`.
            plain.extend([value.reveal(), value.reveal().rsplit(' ').next().unwrap_or_default()].map(str::to_owned));
        }
        Auth::Basic { user, password } => {
            plain.extend([STANDARD.encode(format!("{user}:{}", password.reveal())), password.reveal().to_owned()]);
        }
        _ => {}
    }
    let forms = plain.into_iter().flat_map(|secret| {
        let quoted = serde_json::Value::from(secret.as_str()).to_string();
        let json = quoted.get(1..quoted.len() - 1).unwrap_or_default().to_owned();
        [encoded(&secret), json.replace('/', "\\/"), json, secret]
    });
    let mut all: Vec<String> = forms.filter(|form| !form.is_empty()).collect();
    all.sort_unstable_by(|one, other| (other.len(), other).cmp(&(one.len(), one)));
    all.dedup();
    all
}

/// Returns the start of a text on one line, without the secrets.
fn excerpt(text: &str, secrets: &[String], limit_chars: usize) -> String {
    let is_space = |letter: char| letter.is_whitespace() || letter.is_control();
    let (mut rest, mut shown, mut count) = (text.trim_matches(is_space), String::new(), 0);
    while let Some(first) = rest.chars().next() {
        if count >= limit_chars {
            return shown + "…";
        }
        let (piece, after) = match secrets.iter().find_map(|secret| rest.strip_prefix(secret.as_str())) {
            Some(after) => (SECRET, after),
            None if is_space(first) => (" ", rest.trim_start_matches(is_space)),
            None => rest.split_at(first.len_utf8()),
        };
        shown.push_str(piece);
        (rest, count) = (after, count + piece.chars().count());
    }
    shown
}

#[cfg(test)]
mod tests {
    use http::HeaderMap;

    use bascule_model::connection::{Parameter, ParameterLocation, Secret};
    use bascule_model::destination::Method;
    use bascule_model::name::ConnectionName;

    use super::*;

    fn described(auth: Auth, status: u16, text: &str) -> String {
        let endpoint = "https://h/hooks/T0123456789abcdefghijk?v=1&code=in-the-query".to_owned();
        let value = Secret::new("a \"b\"/c".to_owned());
        let parameters = vec![Parameter { place: ParameterLocation::Query, name: "k".to_owned(), value, hidden: true }];
        let name = ConnectionName::parse("c").unwrap();
        let connection = Connection { name, description: String::new(), auth, parameters, tls: Default::default() };
        let headers = text.parse().ok().map(|it| (http::header::LOCATION, it)).into_iter().collect();
        let body = text.to_owned().into();
        let answer = HttpResponse { status, headers, trailers: HeaderMap::new(), body, is_complete: true };
        let (url, destination) = (endpoint.parse().unwrap(), Destination { endpoint, method: Method::Post });
        let words = describe((&destination, &connection, Some("bearer-1")), &url, Some(&answer));
        words.strip_prefix("Request: POST https://h/hooks/[secret]").unwrap().to_owned()
    }

    #[test]
    fn a_reply_is_short_and_has_no_secret() {
        let key = || Auth::ApiKey { header: "k".to_owned(), value: Secret::new("Token key-1".to_owned()) };
        let basic = Auth::Basic { user: "u".to_owned(), password: Secret::new("pw".to_owned()) };
        let at_the_limit = "x".repeat(QUOTED_LIMIT_CHARS - 2);
        for (auth, status, text, expected) in [
            (Auth::None, 422, "{\n  \"error\": 1\u{1b}}\n", r#". Reply: { "error": 1 }"#),
            (Auth::None, 500, " \r\n", ""),
            (Auth::None, 301, "https://new/a?k=1", ". Redirect to: https://new/a"),
            (
                Auth::None,
                404,
                "no /T0123456789abcdefghijk?v=1&code=in-the-query",
                ". Reply: no /[secret]?v=1&code=[secret]",
            ),
            (
                Auth::None,
                400,
                r#"a "b"/c a \"b\"/c a \"b\"\/c a%20%22b%22%2Fc"#,
                ". Reply: [secret] [secret] [secret] [secret]",
            ),
            (key(), 401, "Token key-1, key-1, bearer-1", ". Reply: [secret], [secret], [secret]"),
            (basic, 401, "Basic dTpwdw== is u:pw", ". Reply: Basic [secret] is u:[secret]"),
            (key(), 401, &format!("{at_the_limit}key-1 more"), &format!(". Reply: {at_the_limit}[secret]…")),
        ] {
            assert_eq!(described(auth, status, text), expected);
        }
    }
}
