//! Maps an HTTP response, or the failure to get one, to a delivery outcome.
//!
//! As with EventBridge's API destinations, only 401, 407, 409, 429 and 5xx are retried, and redirects are not followed
//! (<https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-api-destinations.html>).

use std::time::{Duration, UNIX_EPOCH};

use bascule_egress::{Failure, HttpResponse};
use bascule_model::time::Millis;

use crate::code::DeadLetterCode;
use crate::outcome::{AttemptOutcome, EventText};

/// Returns the delivery outcome of a response. `now` is used to interpret a `Retry-After` date.
#[must_use]
pub fn outcome(response: &HttpResponse, now: Millis) -> AttemptOutcome {
    to_outcome(response.status, response.header("retry-after"), now)
}

impl From<Failure> for AttemptOutcome {
    fn from(failure: Failure) -> Self {
        let code = match &failure {
            Failure::Forbidden(why) => {
                tracing::info!(why, "delivery blocked: the target's address is not allowed");
                DeadLetterCode::NoPermissions
            }
            Failure::PrivateAddress(_) | Failure::PlaintextForbidden | Failure::HttpForbidden => {
                DeadLetterCode::NoPermissions
            }
            Failure::Connection(_) => DeadLetterCode::ConnectionFailure,
            Failure::Timeout => DeadLetterCode::Timeout,
        };
        Self::failed(code, failure.to_string())
    }
}

fn to_outcome(status: u16, retry_after: Option<&str>, now: Millis) -> AttemptOutcome {
    if (200..=299).contains(&status) {
        return AttemptOutcome::Accepted;
    }
    let name = http::StatusCode::from_u16(status).ok().and_then(|it| it.canonical_reason()).unwrap_or_default();
    let redirect = if (300..=399).contains(&status) { ", and redirects are never followed" } else { "" };
    let message = EventText::from(format!("the endpoint answered {}{redirect}", format!("{status} {name}").trim_end()));
    if retry_after.is_some_and(is_negative) {
        // In EventBridge, a negative `Retry-After` means "do not retry".
        return AttemptOutcome::refused(DeadLetterCode::ErrorFromTarget, message);
    }
    let retry_after_ms = retry_after.and_then(|text| wait_ms(text, now));
    // 429 asks for fewer requests overall. Other failures may concern only this event.
    let quiet_ms = if status == 429 { retry_after_ms.unwrap_or(0) } else { 0 };
    match status {
        429 => AttemptOutcome::Failed { code: DeadLetterCode::Throttling, message, retry_after_ms, quiet_ms },
        401 | 407 | 409 | 500..=599 => {
            AttemptOutcome::Failed { code: DeadLetterCode::ErrorFromTarget, message, retry_after_ms, quiet_ms }
        }
        404 | 410 => AttemptOutcome::refused(DeadLetterCode::NoResource, message),
        _ => AttemptOutcome::refused(DeadLetterCode::SdkClientError, message),
    }
}

/// Whether a `Retry-After` value is negative, which stops retries.
fn is_negative(text: &str) -> bool {
    text.trim().parse::<i64>().is_ok_and(|seconds| seconds < 0)
}

/// `Retry-After` in milliseconds from `now`: seconds, or a date (RFC 9110 section 10.2.3).
#[must_use]
pub fn wait_ms(text: &str, now: Millis) -> Option<u64> {
    let text = text.trim();
    if let Ok(seconds) = text.parse::<u64>() {
        return Some(seconds.saturating_mul(1_000));
    }
    let date = httpdate::parse_http_date(text).ok()?;
    let then = date.duration_since(UNIX_EPOCH).ok()?;
    let wait = then.saturating_sub(Duration::from_millis(now.0));
    Some(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http_statuses_map_to_success_retry_or_failure() {
        let now = Millis(784_111_777_000);
        for (status, retry_after, expected) in [
            (200, None, "taken"),
            (204, Some("7"), "taken"),
            (301, None, "refused SDK_CLIENT_ERROR"),
            (400, None, "refused SDK_CLIENT_ERROR"),
            (403, None, "refused SDK_CLIENT_ERROR"),
            (404, None, "refused NO_RESOURCE"),
            (410, None, "refused NO_RESOURCE"),
            (401, None, "again ERROR_FROM_TARGET None"),
            (407, None, "again ERROR_FROM_TARGET None"),
            (409, None, "again ERROR_FROM_TARGET None"),
            (429, Some("30"), "again THROTTLING Some(30000)"),
            (429, Some("Sun, 06 Nov 1994 08:49:47 GMT"), "again THROTTLING Some(10000)"),
            (429, Some("Sun, 06 Nov 1994 08:49:30 GMT"), "again THROTTLING Some(0)"),
            (429, Some("soon"), "again THROTTLING None"),
            (429, Some("99999999999999999999"), "again THROTTLING None"),
            (429, Some("-1"), "refused ERROR_FROM_TARGET"),
            (500, Some("7"), "again ERROR_FROM_TARGET Some(7000)"),
            (500, None, "again ERROR_FROM_TARGET None"),
            (503, Some(" 2 "), "again ERROR_FROM_TARGET Some(2000)"),
            (599, None, "again ERROR_FROM_TARGET None"),
        ] {
            let told = match to_outcome(status, retry_after, now) {
                AttemptOutcome::Accepted => "taken".to_owned(),
                AttemptOutcome::Refused { code, .. } => format!("refused {}", code.as_str()),
                AttemptOutcome::Failed { code, retry_after_ms, quiet_ms, .. } => {
                    assert_eq!(quiet_ms, if status == 429 { retry_after_ms.unwrap_or(0) } else { 0 });
                    format!("again {} {retry_after_ms:?}", code.as_str())
                }
                other => format!("{other:?}"),
            };
            assert_eq!(told, expected, "{status} {retry_after:?}");
        }
    }
}
