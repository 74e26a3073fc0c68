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
/// Shorter texts also occur in replies by chance. In an endpoint's query they are settings, such as a version.
const SECRET_MIN_CHARS: usize = 8;

/// A destination with its connection, and the bearer token of the call.
pub(super) type Caller<'a> = (&'a Destination, &'a Connection, Option<&'a str>);

pub(super) fn describe(caller: Caller<'_>, url: &Uri, answer: Option<&HttpResponse>) -> String {
    // Hiding a short text where the reader can guess it from the rest would reveal it.
    let (secrets, short): (Vec<_>, Vec<_>) =
        secrets(caller, url).into_iter().partition(|it| it.len() >= SECRET_MIN_CHARS);
    let mut words = format!("Request: {} {}", caller.0.method.word(), shown_url(&url.to_string(), &secrets));
    let Some(answer) = answer else { return words };
    let (label, text) = match answer.header("location").filter(|_| (300..=399).contains(&answer.status)) {
        Some(location) => ("Redirect to", shown_url(location, &secrets)),
        None => ("Reply", excerpt(&String::from_utf8_lossy(&answer.body), &secrets, QUOTED_LIMIT_CHARS)),
    };
    if short.iter().any(|secret| text.contains(secret.as_str())) {
        words += &format!(". {label}: not shown, because it may contain a short secret of the connection");
    } else if !text.is_empty() {
        words += &format!(". {label}: {text}");
    }
    words
}

/// Returns a URL without its login, its query, and the segments that may be tokens.
fn shown_url(url: &str, secrets: &[String]) -> String {
    let url = url.split(['?', '#']).next().unwrap_or_default();
    let host_at = if url.contains("://") || url.starts_with("//") { Some(2) } else { None };
    let parts = url.split('/').enumerate().map(|(at, part)| match part {
        _ if Some(at) == host_at => part.rsplit('@').next().unwrap_or_default(),
        _ if part.len() >= SECRET_SEGMENT_MIN_CHARS => SECRET,
        _ => part,
    });
    excerpt(&parts.collect::<Vec<_>>().join("/"), secrets, QUOTED_URL_LIMIT_CHARS)
}

/// Returns each secret as it is, as in a URL and as in JSON; the longest first.
fn secrets((destination, connection, token): Caller<'_>, url: &Uri) -> Vec<String> {
    let hidden = connection.parameters.iter().filter(|parameter| parameter.hidden).map(|it| it.value.reveal());
    let query = destination.endpoint.split_once('?').unwrap_or_default().1;
    let segments = url.path().split('/').filter(|it| it.len() >= SECRET_SEGMENT_MIN_CHARS);
    let values = query.split('&').filter_map(|pair| pair.splitn(2, '=').last());
    let values = values.filter(|value| value.len() >= SECRET_MIN_CHARS);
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
        let value = Secret::new("a \"b\"/cde".to_owned());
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
        let key = || Auth::ApiKey { header: "k".to_owned(), value: Secret::new("Token key-0001".to_owned()) };
        let basic = || Auth::Basic { user: "u".to_owned(), password: Secret::new("pw".to_owned()) };
        let at_the_limit = "x".repeat(QUOTED_LIMIT_CHARS - 2);
        for (auth, status, text, expected) in [
            (Auth::None, 422, "{\n  \"error\": 1\u{1b}}\n", r#". Reply: { "error": 1 }"#),
            (Auth::None, 500, " \r\n", ""),
            (
                Auth::None,
                301,
                "https://u:p@new/a/a-new-token-of-the-server?k=1",
                ". Redirect to: https://new/a/[secret]",
            ),
            (
                Auth::None,
                404,
                "no /T0123456789abcdefghijk?v=1&code=in-the-query",
                ". Reply: no /[secret]?v=1&code=[secret]",
            ),
            (
                Auth::None,
                400,
                r#"a "b"/cde a \"b\"/cde a \"b\"\/cde a%20%22b%22%2Fcde"#,
                ". Reply: [secret] [secret] [secret] [secret]",
            ),
            (key(), 401, "Token key-0001, key-0001, bearer-1", ". Reply: [secret], [secret], [secret]"),
            (basic(), 401, "Basic dTpwdw==", ". Reply: Basic [secret]"),
            (basic(), 401, "u:pw", ". Reply: not shown, because it may contain a short secret of the connection"),
            (key(), 401, &format!("{at_the_limit}key-0001 more"), &format!(". Reply: {at_the_limit}[secret]…")),
        ] {
            assert_eq!(described(auth, status, text), expected);
        }
    }
}
