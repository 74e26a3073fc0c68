//! Parses and verifies AWS Signature Version 4. It does no I/O: the time and the secret are arguments.
//!
//! A signature must name the service and the cluster's region; IAM and STS also accept `us-east-1`. It must cover the
//! body, `Host`, `X-Amz-Date`, `X-Amz-Target` and `X-Amz-Security-Token`. For a `CloudEvents` request it must also
//! cover `Content-Type`, `Content-Encoding` and all `ce-*` headers.

use http::header::AUTHORIZATION;
use percent_encoding::{AsciiSet, percent_encode};

use bascule_egress::aws::sigv4::{ESCAPED, canonical_query};
use bascule_keyring::signature::{constant_time_eq, sha256_hex, sigv4};
use bascule_model::time::Millis;

use crate::errors::AwsError;
use crate::limits::{CLOCK_SKEW_LIMIT_MS, KEY_ID_LIMIT_BYTES};
use crate::query::excerpt;
use crate::service::Request;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const ENCODED_IN_PATH: &AsciiSet = &ESCAPED.remove(b'/');
/// Clients sign for this region when they treat IAM and STS as global services.
const GLOBAL_REGION: &str = "us-east-1";

/// A well-formed signature that has not been verified yet.
pub(crate) struct Signature<'a> {
    pub(crate) key_id: &'a str,
    pub(crate) session_token: Option<&'a str>,
    pub(crate) service: &'a str,
    pub(crate) signed_at: Millis,
    pub(crate) value: [u8; 32],
    pub(crate) region: &'a str,
    scope: &'a str,
    signed_headers: &'a str,
    string_to_sign: String,
}

fn incomplete(message: impl Into<String>) -> AwsError {
    AwsError::new(400, "IncompleteSignatureException", message).with_query_code("IncompleteSignature")
}

pub(crate) fn invalid(message: impl Into<String>) -> AwsError {
    AwsError::new(400, "InvalidSignatureException", message).with_query_code("SignatureDoesNotMatch")
}

impl<'a> Signature<'a> {
    pub(crate) fn parse(request: &'a Request) -> Result<Self, AwsError> {
        let [credential, signed_headers, signature] = authorization(request)?;
        let (key_id, scope) = credential.split_once('/').unwrap_or_default();
        let parts: Vec<&str> = scope.splitn(4, '/').collect();
        let (1..=KEY_ID_LIMIT_BYTES, &[date, region, service, "aws4_request"]) = (key_id.len(), &*parts) else {
            return Err(incomplete("Credential must have the form KEY_ID/DATE/REGION/SERVICE/aws4_request."));
        };
        let mut value = [0; 32];
        hex::decode_to_slice(signature, &mut value)
            .map_err(|_| incomplete("Signature must be 64 hexadecimal digits."))?;
        let time = request.header("x-amz-date").unwrap_or_default();
        let signed_at =
            parse_time(time).ok_or_else(|| incomplete("X-Amz-Date must have the form 20260131T235959Z."))?;
        if time.get(..8) != Some(date) {
            return Err(invalid("The date in Credential does not match X-Amz-Date."));
        }
        let digest = sha256_hex(&canonical_request(request, signed_headers)?);
        let string_to_sign = format!("{ALGORITHM}\n{time}\n{scope}\n{digest}");
        let session_token = session_token(request);
        Ok(Self { key_id, session_token, service, signed_at, value, region, scope, signed_headers, string_to_sign })
    }

    /// Whether a header, named in lower case, is signed.
    pub(crate) fn covers(&self, header: &str) -> bool {
        self.signed_headers.split(';').any(|name| name == header)
    }

    /// Checks the region and the time. SDKs recognize the messages about time, and correct their clocks.
    pub(crate) fn check_scope(&self, region: &str, now: Millis) -> Result<(), AwsError> {
        let is_global = self.is_for_global_service() && self.region == GLOBAL_REGION;
        if self.region != region && !is_global {
            let signed = excerpt(self.region);
            return Err(invalid(format!(
                "Credential should be scoped to a valid region: this cluster is '{region}', not '{signed}'."
            )));
        }
        if now.0.abs_diff(self.signed_at.0) <= CLOCK_SKEW_LIMIT_MS {
            return Ok(());
        }
        Err(invalid(format!(
            "Signature {}: {} is more than {} minutes from the server's time, {}. Check the client's clock.",
            if self.signed_at < now { "expired" } else { "not yet current" },
            self.signed_at.rfc3339_seconds(),
            CLOCK_SKEW_LIMIT_MS / 60_000,
            now.rfc3339_seconds(),
        )))
    }

    /// Whether the service has no resources in a region.
    fn is_for_global_service(&self) -> bool {
        matches!(self.service, "iam" | "sts")
    }

    /// Whether this secret access key produces the signature.
    pub(crate) fn verify(&self, secret: &str) -> bool {
        constant_time_eq(&sigv4(secret, self.scope, &self.string_to_sign), &self.value)
    }
}

/// The key id and the session token, which can be read before the body arrives.
pub(crate) fn credentials(request: &Request) -> Option<(&str, Option<&str>)> {
    Some((authorization(request).ok()?[0].split_once('/')?.0, session_token(request)))
}

fn session_token(request: &Request) -> Option<&str> {
    request.header("x-amz-security-token").filter(|token| !token.is_empty())
}

/// The values of `Credential`, `SignedHeaders` and `Signature`.
fn authorization(request: &Request) -> Result<[&str; 3], AwsError> {
    let malformed = || {
        incomplete(format!(
            "Send one Authorization header: {ALGORITHM} Credential=..., SignedHeaders=..., Signature=..."
        ))
    };
    let Some((ALGORITHM, parameters)) = request.header("authorization").and_then(|text| text.split_once(' ')) else {
        return Err(malformed());
    };
    if request.headers.get_all(AUTHORIZATION).iter().count() != 1 || parameters.split(',').count() != 3 {
        return Err(malformed());
    }
    let find = |name| parameters.split(',').find_map(|part| part.trim().strip_prefix(name)).ok_or_else(malformed);
    Ok([find("Credential=")?, find("SignedHeaders=")?, find("Signature=")?])
}

fn parse_time(text: &str) -> Option<Millis> {
    let shape = text.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte });
    shape.eq(*b"00000000T000000Z").then(|| Millis::parse(text).ok())?
}

/// Whether a header decides who calls or what the request does. Trace headers are exempt, because proxies add them.
fn must_be_signed(request: &Request, name: &str) -> bool {
    matches!(name, "host" | "x-amz-date" | "x-amz-security-token" | "x-amz-target")
        || (request.is_cloudevents()
            && (matches!(name, "content-type" | "content-encoding") || name.starts_with("ce-")))
}

fn check_signed_headers(request: &Request, signed: &[&str]) -> Result<(), AwsError> {
    if !signed.is_sorted_by(|left, right| left < right) || signed.iter().any(|name| name.contains(char::is_uppercase)) {
        return Err(incomplete("SignedHeaders must be lowercase, sorted and without duplicates."));
    }
    if let Some(name) = signed.iter().find(|name| !request.headers.contains_key(**name)) {
        return Err(incomplete(format!("The header '{}' is in SignedHeaders, but not in the request.", excerpt(name))));
    }
    let present = request.headers.keys().map(http::HeaderName::as_str);
    for name in present.chain(["host"]).filter(|name| must_be_signed(request, name)) {
        if !signed.contains(&name) || request.headers.get_all(name).iter().count() != 1 {
            return Err(incomplete(format!("The header '{}' must be signed and must appear once.", excerpt(name))));
        }
    }
    Ok(())
}

fn canonical_request(request: &Request, signed_headers: &str) -> Result<Vec<u8>, AwsError> {
    let names: Vec<&str> = signed_headers.split(';').collect();
    check_signed_headers(request, &names)?;
    let body_hash = request.discarded_body.clone().unwrap_or_else(|| sha256_hex(&request.body));
    if request.headers.get("x-amz-content-sha256").is_some_and(|claimed| *claimed != body_hash) {
        return Err(invalid(
            "X-Amz-Content-Sha256 must be the SHA-256 of the body. Unsigned payloads are not supported.",
        ));
    }
    // The path is not normalized, so that a signature covers exactly the path that is served.
    let path = percent_encode(request.path.as_bytes(), ENCODED_IN_PATH);
    let mut text = format!("{}\n{path}\n{}\n", request.method, canonical_query(&request.query)).into_bytes();
    for name in names {
        let values: Vec<_> =
            request.headers.get_all(name).iter().map(|value| collapse_spaces(value.as_bytes())).collect();
        text.extend_from_slice(&[name.as_bytes(), b":", &values.join(&b','), b"\n"].concat());
    }
    text.extend_from_slice(format!("\n{signed_headers}\n{body_hash}").as_bytes());
    Ok(text)
}

fn collapse_spaces(value: &[u8]) -> Vec<u8> {
    value.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect::<Vec<_>>().join(&b' ')
}

#[cfg(test)]
mod tests;
