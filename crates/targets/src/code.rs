//! The error codes of dead letters, which are EventBridge's and `GIVEN_UP`.

/// The `ERROR_CODE` of a dead letter (<https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-rule-dlq.html>).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DeadLetterCode {
    /// The connection failed, or broke before a response arrived.
    ConnectionFailure,
    /// Another account's bus refused the event.
    CrossAccountIngestionFailed,
    /// Another region's bus refused the event.
    CrossRegionIngestionFailed,
    /// The target returned an error.
    ErrorFromTarget,
    /// The target refused some events of a batch.
    EventsInBatchRequestRejected,
    /// The role could not be assumed.
    FailedToAssumeRole,
    /// An operator gave the event up, to free its ordering key.
    GivenUp,
    /// An internal error in Bascule.
    InternalError,
    /// The payload is not valid JSON.
    InvalidJson,
    /// The payload or a request parameter is invalid.
    InvalidParameter,
    /// The call was not allowed.
    NoPermissions,
    /// The target does not exist.
    NoResource,
    /// The resource to create already exists.
    ResourceAlreadyExists,
    /// The target is full.
    ResourceLimitExceeded,
    /// The target was modified concurrently.
    ResourceModificationCollision,
    /// The target refused the call.
    SdkClientError,
    /// The event went through too many accounts.
    ThirdAccountHopDetected,
    /// The event went through too many regions.
    ThirdRegionHopDetected,
    /// The target is throttling requests.
    Throttling,
    /// The target did not respond in time.
    Timeout,
    /// The role could not be assumed just now.
    TransientAssumeRole,
    /// None of the others.
    Unknown,
}

impl DeadLetterCode {
    /// Every code.
    pub const ALL: [Self; 22] = [
        Self::ConnectionFailure,
        Self::CrossAccountIngestionFailed,
        Self::CrossRegionIngestionFailed,
        Self::ErrorFromTarget,
        Self::EventsInBatchRequestRejected,
        Self::FailedToAssumeRole,
        Self::GivenUp,
        Self::InternalError,
        Self::InvalidJson,
        Self::InvalidParameter,
        Self::NoPermissions,
        Self::NoResource,
        Self::ResourceAlreadyExists,
        Self::ResourceLimitExceeded,
        Self::ResourceModificationCollision,
        Self::SdkClientError,
        Self::ThirdAccountHopDetected,
        Self::ThirdRegionHopDetected,
        Self::Throttling,
        Self::Timeout,
        Self::TransientAssumeRole,
        Self::Unknown,
    ];

    /// Returns the value of the `ERROR_CODE` attribute.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ConnectionFailure => "CONNECTION_FAILURE",
            Self::CrossAccountIngestionFailed => "CROSS_ACCOUNT_INGESTION_FAILED",
            Self::CrossRegionIngestionFailed => "CROSS_REGION_INGESTION_FAILED",
            Self::ErrorFromTarget => "ERROR_FROM_TARGET",
            Self::EventsInBatchRequestRejected => "EVENTS_IN_BATCH_REQUEST_REJECTED",
            Self::FailedToAssumeRole => "FAILED_TO_ASSUME_ROLE",
            Self::GivenUp => "GIVEN_UP",
            Self::InternalError => "INTERNAL_ERROR",
            Self::InvalidJson => "INVALID_JSON",
            Self::InvalidParameter => "INVALID_PARAMETER",
            Self::NoPermissions => "NO_PERMISSIONS",
            Self::NoResource => "NO_RESOURCE",
            Self::ResourceAlreadyExists => "RESOURCE_ALREADY_EXISTS",
            Self::ResourceLimitExceeded => "RESOURCE_LIMIT_EXCEEDED",
            Self::ResourceModificationCollision => "RESOURCE_MODIFICATION_COLLISION",
            Self::SdkClientError => "SDK_CLIENT_ERROR",
            Self::ThirdAccountHopDetected => "THIRD_ACCOUNT_HOP_DETECTED",
            Self::ThirdRegionHopDetected => "THIRD_REGION_HOP_DETECTED",
            Self::Throttling => "THROTTLING",
            Self::Timeout => "TIMEOUT",
            Self::TransientAssumeRole => "TRANSIENT_ASSUME_ROLE",
            Self::Unknown => "UNKNOWN",
        }
    }

    /// Parses an `ERROR_CODE` value.
    #[must_use]
    pub fn parse(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|code| code.as_str() == word)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn dead_letter_codes_are_unique_and_round_trip() {
        assert_eq!(DeadLetterCode::ALL.iter().collect::<BTreeSet<_>>().len(), DeadLetterCode::ALL.len());
        for code in DeadLetterCode::ALL {
            assert_eq!(DeadLetterCode::parse(code.as_str()), Some(code));
        }
        assert_eq!(DeadLetterCode::parse("timeout"), None);
    }
}
