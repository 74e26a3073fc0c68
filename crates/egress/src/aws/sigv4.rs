//! Signs requests with AWS Signature Version 4
//! (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv-create-signed-request.html>).
//!
//! S3 has other rules for paths, so its keys must have no character that needs escaping.

use bytes::Bytes;
use http::header::{AUTHORIZATION, HOST};
use http::{HeaderMap, HeaderValue, Request};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use bascule_keyring::signature::{sha256_hex, sigv4};
use bascule_model::connection::Secret;
use bascule_model::time::Millis;

use crate::aws::credentials::Credentials;

/// What AWS escapes in a path segment or a query value: all but the unreserved characters of RFC 3986.
pub const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const SESSION_TOKEN: &str = "x-amz-security-token";
/// Headers that a proxy may change.
const UNSIGNED: [&str; 6] =
    ["authorization", "connection", "expect", "transfer-encoding", "user-agent", "x-amzn-trace-id"];

/// A request cannot be signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("cannot sign the request: the access key, the session token or the region contains invalid characters")]
pub struct Error;

/// Adds the headers `host`, `x-amz-date`, `x-amz-security-token` and `authorization`. The URL must be absolute, and
/// escaped as it will be sent.
///
/// # Errors
/// Fails if a value cannot be put in a header.
pub fn sign(
    request: &mut Request<Bytes>,
    credentials: &Credentials,
    region: &str,
    service: &str,
    now: Millis,
) -> Result<(), Error> {
    let time = timestamp(now);
    let host = HeaderValue::from_str(request.uri().authority().map_or("", http::uri::Authority::as_str));
    let headers = request.headers_mut();
    headers.entry(HOST).or_insert(host.map_err(|_| Error)?);
    headers.insert("x-amz-date", HeaderValue::from_str(&time).map_err(|_| Error)?);
    headers.remove(SESSION_TOKEN);
    if let Some(token) = &credentials.session_token {
        headers.insert(SESSION_TOKEN, sensitive(token.reveal())?);
    }

    let (names, lines) = canonical_headers(request.headers());
    let (path, query) = (canonical_path(request.uri().path()), canonical_query(request.uri().query().unwrap_or("")));
    let canonical = format!("{}\n{path}\n{query}\n{lines}\n{names}\n{}", request.method(), sha256_hex(request.body()));
    let scope = scope(&time, region, service);
    let signature = signature(credentials, &time, &scope, &canonical);
    let key = &credentials.key_id;
    let value = format!("{ALGORITHM} Credential={key}/{scope}, SignedHeaders={names}, Signature={signature}");
    request.headers_mut().insert(AUTHORIZATION, sensitive(&value)?);
    Ok(())
}

/// Returns the URL of a `GET` of `/` at `server`, with `query` and a signature that lasts for `seconds`.
#[must_use]
pub fn presigned_url(
    (server, query): (&str, &str),
    credentials: &Credentials,
    (region, service): (&str, &str),
    now: Millis,
    seconds: u32,
) -> Secret {
    let (time, host) = (timestamp(now), server.split_once("://").map_or(server, |(_, host)| host));
    let (scope, escape) =
        (scope(&time, region, service), |text: &str| percent_encode(text.as_bytes(), ESCAPED).to_string());
    let token = credentials.session_token.as_ref().map(|it| format!("&X-Amz-Security-Token={}", escape(it.reveal())));
    let query = canonical_query(&format!(
        "{query}&X-Amz-Algorithm={ALGORITHM}&X-Amz-Credential={}&X-Amz-Date={time}&X-Amz-Expires={seconds}\
         &X-Amz-SignedHeaders=host{}",
        escape(&format!("{}/{scope}", credentials.key_id)),
        token.unwrap_or_default(),
    ));
    let canonical = format!("GET\n/\n{query}\nhost:{host}\n\nhost\n{}", sha256_hex(b""));
    Secret::new(format!("{server}/?{query}&X-Amz-Signature={}", signature(credentials, &time, &scope, &canonical)))
}

fn timestamp(now: Millis) -> String {
    now.rfc3339_seconds().replace(['-', ':'], "")
}

fn scope(time: &str, region: &str, service: &str) -> String {
    format!("{}/{region}/{service}/aws4_request", time.get(..8).unwrap_or_default())
}

fn signature(credentials: &Credentials, time: &str, scope: &str, canonical_request: &str) -> String {
    let text = format!("{ALGORITHM}\n{time}\n{scope}\n{}", sha256_hex(canonical_request.as_bytes()));
    hex::encode(sigv4(credentials.secret.reveal(), scope, &text))
}

/// A header value that `Debug` hides.
fn sensitive(text: &str) -> Result<HeaderValue, Error> {
    let mut value = HeaderValue::from_bytes(text.as_bytes()).map_err(|_| Error)?;
    value.set_sensitive(true);
    Ok(value)
}

/// Returns the list of signed headers, and a line for each.
fn canonical_headers(headers: &HeaderMap) -> (String, String) {
    let mut names: Vec<&str> = headers.keys().map(http::HeaderName::as_str).collect();
    names.retain(|name| !UNSIGNED.contains(name));
    names.sort_unstable();
    let compact = |value: &HeaderValue| {
        String::from_utf8_lossy(value.as_bytes()).split_ascii_whitespace().collect::<Vec<_>>().join(" ")
    };
    let mut lines = String::new();
    for name in &names {
        let values: Vec<String> = headers.get_all(*name).iter().map(compact).collect();
        lines.extend([*name, ":", values.join(",").as_str(), "\n"]);
    }
    (names.join(";"), lines)
}

/// Removes empty and dot segments, and escapes the path a second time.
fn canonical_path(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => segments.truncate(segments.len().saturating_sub(1)),
            _ => segments.push(percent_encode(segment.as_bytes(), ESCAPED).to_string()),
        }
    }
    let end = if path.ends_with('/') && !segments.is_empty() { "/" } else { "" };
    format!("/{}{end}", segments.join("/"))
}

/// Sorts and escapes the parameters. Form parsers read `+` as a space, so it must not be signed like `%2B`.
#[must_use]
pub fn canonical_query(query: &str) -> String {
    let escape = |text: &str| {
        let bytes: Vec<u8> = percent_decode_str(&text.replace('+', " ")).collect();
        percent_encode(&bytes, ESCAPED).to_string()
    };
    let pairs = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let mut pairs: Vec<(String, String)> = pairs.map(|(name, value)| (escape(name), escape(value))).collect();
    pairs.sort_unstable();
    pairs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("&")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credentials(session_token: Option<&str>) -> Credentials {
        let secret = |text: &str| Secret::new(text.to_owned());
        Credentials {
            key_id: "AKID".to_owned(),
            secret: secret("example/secret+key"),
            session_token: session_token.map(secret),
        }
    }

    #[test]
    fn signatures_equal_those_of_botocore() {
        for (target, is_temporary, signature) in [
            (
                "/2015-03-31/functions/arn%3Aaws%3Alambda%3Aus-east-1%3A1%3Afunction%3Af%3A%24LATEST/invocations",
                false,
                "6d6866412cff0acbc32ee1c390ce586b9f5ef6766771e602366a33ebc5a30070",
            ),
            ("/", true, "d28648e4904c03a61b41b16333eecbc5e4071e28431fedab0066b07be8ea9d01"),
            ("/prod/a%20b/%C3%BC/c%2Fd/", false, "1c54db40321a5ea4438d8b8ea54636ee03c0c40b405b36ae8859ff2169b4d762"),
            ("/a//b/./c/../@d:e", false, "552a0b30a534506f9b09967bafdf38b099350a7e4ae638173ff7c411f532d5b2"),
            (
                "/?b=2&a-b=%C3%BC&a=x%20y&a=1&empty=&c=%2B%2F~",
                true,
                "e0a24a736c921b16bbeae988f0bad9765684813ce29f2a2ad6843e9e7d8f3ca4",
            ),
            ("/?q=a+b&r=a/b:c", false, "fa681ee49c4cef021120fde5cfeb0ff09b44b10288b9d2a5420faca74875e58d"),
        ] {
            let mut request = Request::post(format!("https://example.com:8443{target}"))
                .header("x-note", " a   b ")
                .header("content-type", "application/json")
                .header("user-agent", "u")
                .header("x-amzn-trace-id", "Root=1")
                .body(Bytes::from_static(b"{}"))
                .unwrap();
            // Signing again replaces all of an earlier signature.
            sign(&mut request, &credentials(Some("old")), "us-east-1", "lambda", Millis(0)).unwrap();
            let now = Millis::parse("2026-01-02T03:04:05Z").unwrap();
            sign(&mut request, &credentials(is_temporary.then_some("to/ken+=")), "us-east-1", "lambda", now).unwrap();
            let found = request.headers()[AUTHORIZATION].to_str().unwrap();
            assert!(found.ends_with(signature), "{target}: {found}");
            assert_eq!(request.uri().path_and_query().unwrap().as_str(), target);
            let shown = format!("{request:?}");
            assert!(!shown.contains("to/ken") && !shown.contains(signature), "{shown}");
        }
    }

    #[test]
    fn a_presigned_url_has_the_signature_of_the_signer_for_amazon_msk() {
        let (to, now) = ("https://kafka.us-east-1.amazonaws.com", Millis::parse("2026-01-02T03:04:05Z").unwrap());
        for (token, signature) in [
            (None, "be543217ab07a3a3cc7bb496d375ef37bafc2e8843392b118493efabb6031448"),
            (Some("to/ken+="), "f688e87f1641b5deaeab3a4611b58d3422c91cba0a2660ab756055f6a60e777a"),
        ] {
            let scope = ("us-east-1", "kafka-cluster");
            let url = presigned_url((to, "Action=kafka-cluster:Connect"), &credentials(token), scope, now, 900);
            assert!(url.reveal().starts_with(&format!("{to}/?Action=kafka-cluster%3AConnect&")), "{}", url.reveal());
            assert!(url.reveal().ends_with(&format!("&X-Amz-Signature={signature}")), "{}", url.reveal());
        }
    }

    #[test]
    fn a_token_cannot_add_a_header() {
        let mut request = Request::post("https://example.com/").body(Bytes::new()).unwrap();
        assert_eq!(sign(&mut request, &credentials(Some("a\r\nb: c")), "us-east-1", "sqs", Millis(0)), Err(Error));
    }
}
