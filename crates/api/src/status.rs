//! Converts refusals to and from gRPC statuses with `google.rpc` details.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::time::Duration;

use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use bascule_model::cause::Cause;
use bascule_model::older_sentences;

use crate::error::Error;
use crate::limits::{
    DETAIL_TEXT_MAX_BYTES, DETAILS_TEXT_MAX_BYTES, MESSAGE_TEXT_MAX_BYTES, METADATA_MAX_COUNT, VIOLATIONS_MAX_COUNT,
};
use crate::reasons::{DOMAIN, Reason};

/// Why a call was refused. Build one with [`Refusal::new`] and the `with_` functions.
///
/// Messages are lower case, name the field, limit and value, and never contain a secret. The same facts must appear in
/// the metadata or a violation (AIP-193), so that programs need not parse the message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The reason, with its code and AWS error.
    pub reason: Reason,
    /// The exact cause, if some code acts on it. On the wire it is the metadata `error_cause`.
    pub cause: Option<Cause>,
    /// How the message is built. It is not sent.
    pub form: MessageForm,
    /// The human-readable message, truncated to 512 bytes on the wire.
    pub message: String,
    /// The variable parts of the message: keys `[a-z][a-zA-Z0-9_-]*`, at most 16 pairs on the wire.
    pub metadata: BTreeMap<String, String>,
    /// Fields that are wrong, as `google.rpc.BadRequest`; at most 10 on the wire.
    pub fields: Vec<Violation>,
    /// Quotas that are used up, as `google.rpc.QuotaFailure`; at most 10 on the wire.
    pub quotas: Vec<Violation>,
    /// The affected resource, as `google.rpc.ResourceInfo`.
    pub resource: Option<Resource>,
    /// How long to wait before retrying, as `google.rpc.RetryInfo`.
    pub retry_after: Option<Duration>,
    /// The id of the call in the audit log, as `google.rpc.RequestInfo`.
    pub request_id: Option<String>,
}

/// The key of the cause in the metadata.
const CAUSE: &str = "error_cause";

/// How a message is built, for endpoints that word it differently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MessageForm {
    /// Any text.
    Free,
    /// It says that the field in the metadata is refused, and why.
    Field,
    /// It says that the principal in the metadata may not take the action on the resource.
    Denial {
        /// The end of the message.
        why: Box<str>,
    },
}

/// An invalid field or an exceeded quota.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The field's path, such as `entries[2].detail`, or the quota's name and scope.
    pub subject: String,
    /// A description of the violation, including the limit and the actual value.
    pub description: String,
}

/// The resource that a refusal concerns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resource {
    /// The resource type, such as `event bus`.
    pub kind: String,
    /// The name or ARN, as the caller gave it.
    pub name: String,
}

impl Refusal {
    /// Creates a refusal with only a reason and a message.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self {
            reason,
            cause: None,
            form: MessageForm::Free,
            message: message.into(),
            metadata: BTreeMap::new(),
            fields: Vec::new(),
            quotas: Vec::new(),
            resource: None,
            retry_after: None,
            request_id: None,
        }
    }

    /// Sets the cause.
    #[must_use]
    pub fn because(mut self, cause: impl Into<Option<Cause>>) -> Self {
        self.cause = cause.into();
        self
    }

    /// Adds a metadata pair.
    #[must_use]
    pub fn with_metadata(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.metadata.insert(key.into(), value.into());
        self
    }

    /// Adds a field violation.
    #[must_use]
    pub fn with_field(mut self, field: impl Into<String>, description: impl Into<String>) -> Self {
        self.fields.push(Violation { subject: field.into(), description: description.into() });
        self
    }

    /// Adds a quota violation.
    #[must_use]
    pub fn with_quota(mut self, subject: impl Into<String>, description: impl Into<String>) -> Self {
        self.quotas.push(Violation { subject: subject.into(), description: description.into() });
        self
    }

    /// Sets the affected resource.
    #[must_use]
    pub fn with_resource(mut self, kind: impl Into<String>, name: impl Into<String>) -> Self {
        self.resource = Some(Resource { kind: kind.into(), name: name.into() });
        self
    }

    /// Sets how long to wait before retrying.
    #[must_use]
    pub fn with_retry_after(mut self, wait: Duration) -> Self {
        self.retry_after = Some(wait);
        self
    }

    /// Sets the request id.
    #[must_use]
    pub fn with_request_id(mut self, request_id: impl Into<String>) -> Self {
        self.request_id = Some(request_id.into());
        self
    }

    /// Converts to a gRPC status, truncating long strings and lists. Details are added until the trailer budget runs
    /// out, in this order: metadata, resource, fields, quotas.
    ///
    /// Unauthenticated callers get only the reason and request id, since details could help them guess credentials.
    pub fn to_status(&self) -> Status {
        let mut details = ErrorDetails::new();
        let mut room = TrailerBudget(DETAILS_TEXT_MAX_BYTES);
        if let Some(request_id) = self.request_id.as_ref().and_then(|id| room.take([id])) {
            let [request_id] = request_id;
            details.set_request_info(request_id, "");
        }
        if self.reason.code() == Code::Unauthenticated {
            details.set_error_info(self.reason.name(), DOMAIN, HashMap::new());
            return Status::with_error_details(self.reason.code(), "the caller could not be authenticated", details);
        }
        let message = truncate(&self.message, MESSAGE_TEXT_MAX_BYTES);
        // The message is sent twice: in its own header and inside the details.
        room.0 -= 2 * message.len();
        let cause = self.cause.map(|cause| (CAUSE.to_owned(), cause.name().to_owned()));
        let pairs = cause.iter().map(|(key, name)| (key, name)).chain(&self.metadata).take(METADATA_MAX_COUNT);
        let pairs = pairs.map_while(|(key, value)| room.take([key, value]).map(|[key, value]| (key, value)));
        details.set_error_info(self.reason.name(), DOMAIN, pairs.collect::<HashMap<_, _>>());
        if let Some([kind, name]) = self.resource.as_ref().and_then(|it| room.take([&it.kind, &it.name])) {
            details.set_resource_info(kind, name, "", "");
        }
        for [field, description] in self.fields.iter().take(VIOLATIONS_MAX_COUNT).map_while(|it| room.violation(it)) {
            details.add_bad_request_violation(field, description);
        }
        for [quota, description] in self.quotas.iter().take(VIOLATIONS_MAX_COUNT).map_while(|it| room.violation(it)) {
            details.add_quota_failure_violation(quota, description);
        }
        if let Some(wait) = self.retry_after {
            details.set_retry_info(Some(wait));
        }
        Status::with_error_details(self.reason.code(), message, details)
    }

    /// Parses a gRPC status.
    ///
    /// # Errors
    /// Fails with [`Error::Foreign`] if the details cannot be decoded or have no Bascule `ErrorInfo` with a known
    /// reason. Only the gRPC code of such a status is meaningful.
    pub fn from_status(status: &Status) -> Result<Self, Error> {
        let foreign = || Error::Foreign { code: status.code(), message: status.message().to_owned() };
        let details = status.check_error_details().map_err(|_| foreign())?;
        let info = details.error_info().filter(|info| info.domain == DOMAIN).ok_or_else(foreign)?;
        let reason = Reason::from_name(&info.reason).filter(|r| r.code() == status.code()).ok_or_else(foreign)?;
        let mut refusal = Self::new(reason, status.message());
        refusal.metadata = info.metadata.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        refusal.cause = older_sentences::cause(&refusal.metadata.remove(CAUSE).unwrap_or_default(), &refusal.message);
        for field in details.bad_request().map(|bad| bad.field_violations.as_slice()).unwrap_or_default() {
            refusal = refusal.with_field(&field.field, &field.description);
        }
        for quota in details.quota_failure().map(|failure| failure.violations.as_slice()).unwrap_or_default() {
            refusal = refusal.with_quota(&quota.subject, &quota.description);
        }
        if let Some(resource) = details.resource_info() {
            refusal = refusal.with_resource(&resource.resource_type, &resource.resource_name);
        }
        refusal.retry_after = details.retry_info().and_then(|info| info.retry_delay);
        refusal.request_id = details.request_info().map(|info| info.request_id.clone());
        Ok(refusal)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.message, self.reason.name())
    }
}

impl std::error::Error for Refusal {}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        refusal.to_status()
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        match Refusal::from_status(&status) {
            Ok(refusal) => Error::Refused(Box::new(refusal)),
            Err(foreign) => foreign,
        }
    }
}

/// The remaining bytes available for text in a status.
struct TrailerBudget(usize);

impl TrailerBudget {
    /// Truncates the strings and deducts their size. Returns `None` if they do not fit.
    fn take<const N: usize>(&mut self, texts: [&String; N]) -> Option<[String; N]> {
        let texts = texts.map(|text| truncate(text, DETAIL_TEXT_MAX_BYTES));
        // Allow a few bytes per string for the protobuf tag and length.
        let cost = texts.iter().map(|text| text.len() + 6).sum();
        self.0 = self.0.checked_sub(cost)?;
        Some(texts)
    }

    fn violation(&mut self, violation: &Violation) -> Option<[String; 2]> {
        self.take([&violation.subject, &violation.description])
    }
}

/// Truncates to at most `max` bytes, at a character boundary.
/// Also redacts, because errors quote requests.
fn truncate(text: &str, max: usize) -> String {
    let text = bascule_model::secret_scan::excerpt(text, max);
    text[..text.floor_char_boundary(max)].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::STATUS_MAX_BYTES;

    fn full(reason: Reason) -> Refusal {
        Refusal::new(reason, "field `entries[2].detail` is no object")
            .because(Cause::NotJson)
            .with_metadata("field", "entries[2].detail")
            .with_metadata("limit", "10")
            .with_field("entries[2].detail", "detail is no object")
            .with_field("entries[3].source", "source is required")
            .with_quota("bus:default/rules", "300 of 300 rules")
            .with_resource("event bus", "default")
            .with_retry_after(Duration::from_millis(1_250))
            .with_request_id("9f0c")
    }

    #[test]
    fn every_reason_round_trips_through_a_status() {
        for reason in Reason::ALL.iter().copied().filter(|r| r.code() != Code::Unauthenticated) {
            let bare = Refusal::new(reason, "no");
            for refusal in [bare, full(reason)] {
                let status = refusal.to_status();
                assert_eq!(status.code(), reason.code(), "{reason:?}");
                assert_eq!(Refusal::from_status(&status).unwrap(), refusal, "{reason:?}");
                // A status rebuilt from the raw bytes gives the same refusal.
                let wire = status.details().to_vec();
                let again = Status::with_details(status.code(), status.message(), wire.into());
                assert_eq!(Refusal::from_status(&again).unwrap(), refusal, "{reason:?}");
            }
        }
    }

    #[test]
    fn unknown_callers_learn_reason_and_request_id_only() {
        for reason in [Reason::Unauthenticated, Reason::CredentialsExpired] {
            let read = Refusal::from_status(&full(reason).to_status()).unwrap();
            assert_eq!(read, Refusal::new(reason, "the caller could not be authenticated").with_request_id("9f0c"));
        }
    }

    #[test]
    fn status_without_a_known_reason_is_foreign() {
        let details = |reason: &str, domain: &str| {
            let mut details = ErrorDetails::new();
            details.set_error_info(reason, domain, HashMap::new());
            details
        };
        let rows = [
            ("no details", Status::unavailable("gone")),
            ("no error info", Status::with_error_details(Code::Unavailable, "gone", ErrorDetails::new())),
            ("other domain", Status::with_error_details(Code::Unavailable, "gone", details("DRAINING", "example.com"))),
            ("newer reason", Status::with_error_details(Code::Unavailable, "gone", details("NEWER", DOMAIN))),
            ("other code", Status::with_error_details(Code::Unavailable, "gone", details("THROTTLED", DOMAIN))),
            ("no protobuf", Status::with_details(Code::Unavailable, "gone", vec![0xff, 0x01].into())),
        ];
        for (what, status) in rows {
            match Refusal::from_status(&status) {
                Err(Error::Foreign { code: Code::Unavailable, message }) => assert_eq!(message, "gone", "{what}"),
                other => panic!("{what}: {other:?}"),
            }
        }
    }

    /// Returns the worst-case size of the trailers: the details in base64, plus the fully percent-encoded message.
    fn trailers(status: &Status) -> usize {
        status.details().len().div_ceil(3) * 4 + status.message().len() * 3
    }

    #[test]
    fn a_status_stays_small() {
        for text in ["ä".repeat(5_000), "ab".repeat(60), "x".into(), String::new()] {
            let mut refusal = Refusal::new(Reason::ValidationFailed, &text).with_resource(&text, &text);
            for n in 0..100 {
                refusal =
                    refusal.with_field(&text, &text).with_quota(&text, &text).with_metadata(format!("k{n}"), &text);
            }
            let refusal = refusal.with_request_id(&text).with_retry_after(Duration::MAX);
            let status = refusal.to_status();
            assert!(trailers(&status) + 256 < STATUS_MAX_BYTES, "{}", trailers(&status));
            let read = Refusal::from_status(&status).unwrap();
            assert!(refusal.message.starts_with(&read.message) && read.message.len() <= MESSAGE_TEXT_MAX_BYTES);
            assert!(!read.metadata.is_empty() && read.metadata.len() <= METADATA_MAX_COUNT);
            assert!(read.fields.len() <= VIOLATIONS_MAX_COUNT && read.quotas.len() <= VIOLATIONS_MAX_COUNT);
            if text.len() < 100 {
                assert_eq!((read.fields.len(), read.quotas.len()), (VIOLATIONS_MAX_COUNT, VIOLATIONS_MAX_COUNT));
            }
        }
    }
}
