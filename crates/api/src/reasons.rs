//! The fixed set of error reasons, each with its name, gRPC code, AWS error and retry behaviour.

use tonic::Code;

/// The domain of every reason, as in `google.rpc.ErrorInfo`.
pub const DOMAIN: &str = "bascule";

/// Whether a failed call can be retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Again {
    /// A retry would fail in the same way.
    Never,
    /// Nothing was done, and the same call may succeed later.
    Later,
    /// The outcome is unknown, so only idempotent calls may be retried.
    Unknown,
}

macro_rules! catalogue {
    ($($(#[doc = $doc:literal])+ $variant:ident $name:literal $code:ident $aws:literal $again:ident;)+) => {
        /// Why a call, or one of its entries, was refused. Adding a reason is an API change.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Reason { $($(#[doc = $doc])+ $variant,)+ }

        impl Reason {
            /// Every reason, in the catalogue's order.
            pub const ALL: &'static [Reason] = &[$(Reason::$variant,)+];

            /// The name on the wire, UPPER_SNAKE_CASE, at most 63 characters.
            pub const fn name(self) -> &'static str {
                match self { $(Reason::$variant => $name,)+ }
            }

            /// The canonical gRPC code of a call that is refused for this reason.
            pub const fn code(self) -> Code {
                match self { $(Reason::$variant => Code::$code,)+ }
            }

            /// The equivalent AWS error, named as in the AWS service models.
            pub const fn aws_error(self) -> &'static str {
                match self { $(Reason::$variant => $aws,)+ }
            }

            /// Whether a call refused for this reason can be retried.
            pub const fn again(self) -> Again {
                match self { $(Reason::$variant => Again::$again,)+ }
            }
        }
    };
}

catalogue! {
    /// A field is missing, too long or of the wrong shape.
    ValidationFailed "VALIDATION_FAILED" InvalidArgument "ValidationException" Never;
    /// An event pattern does not compile.
    EventPatternInvalid "EVENT_PATTERN_INVALID" InvalidArgument "InvalidEventPatternException" Never;
    /// A schedule expression is invalid or not allowed here.
    ScheduleInvalid "SCHEDULE_INVALID" InvalidArgument "ValidationException" Never;
    /// A policy document is malformed or has an element that its kind does not allow.
    PolicyInvalid "POLICY_INVALID" InvalidArgument "ValidationException" Never;
    /// A policy document is longer than its limit.
    PolicyTooLong "POLICY_TOO_LONG" InvalidArgument "PolicyLengthExceededException" Never;
    /// A page token is invalid, has expired, or belongs to a list with different filters.
    PageTokenInvalid "PAGE_TOKEN_INVALID" InvalidArgument "ValidationException" Never;
    /// A request id was used before with other content.
    RequestIdReused "REQUEST_ID_REUSED" FailedPrecondition "ValidationException" Never;
    /// A name, tag or description looks like a secret.
    SecretInText "SECRET_IN_TEXT" InvalidArgument "ValidationException" Never;
    /// The target's address is not allowed for outgoing requests.
    TargetAddressRefused "TARGET_ADDRESS_REFUSED" InvalidArgument "ValidationException" Never;
    /// A call came without a deadline.
    DeadlineMissing "DEADLINE_MISSING" InvalidArgument "ValidationException" Never;
    /// A request is larger than the limit of its kind.
    RequestTooLarge "REQUEST_TOO_LARGE" OutOfRange "ValidationException" Never;
    /// No such operation.
    OperationUnknown "OPERATION_UNKNOWN" Unimplemented "UnknownOperationException" Never;

    /// A field of an entry is missing, too long or of the wrong shape.
    EntryInvalid "ENTRY_INVALID" InvalidArgument "InvalidArgument" Never;
    /// An entry's detail is not a JSON object.
    EntryDetailMalformed "ENTRY_DETAIL_MALFORMED" InvalidArgument "MalformedDetail" Never;
    /// An entry's detail breaks the schema that its bus enforces.
    EntrySchemaViolated "ENTRY_SCHEMA_VIOLATED" InvalidArgument "InvalidArgument" Never;
    /// An entry's client token was used before with other content.
    EntryTokenReused "ENTRY_TOKEN_REUSED" FailedPrecondition "InvalidArgument" Never;
    /// An earlier entry with the same ordering key has failed permanently, so this one was not stored.
    EntryPredecessorFailed "ENTRY_PREDECESSOR_FAILED" FailedPrecondition "InvalidArgument" Never;
    /// An entry's bus has an invalid account id.
    EntryAccountInvalid "ENTRY_ACCOUNT_INVALID" InvalidArgument "InvalidAccountIdException" Never;
    /// The caller is not allowed to use the entry's source.
    EntrySourceReserved "ENTRY_SOURCE_RESERVED" PermissionDenied "NotAuthorizedForSourceException" Never;
    /// The caller is not allowed to use the entry's detail type.
    EntryDetailTypeReserved "ENTRY_DETAIL_TYPE_RESERVED" PermissionDenied "NotAuthorizedForDetailTypeException" Never;

    /// The caller could not be authenticated. The response gives no details.
    Unauthenticated "UNAUTHENTICATED" Unauthenticated "UnrecognizedClientException" Never;
    /// The caller's session or certificate has expired.
    CredentialsExpired "CREDENTIALS_EXPIRED" Unauthenticated "ExpiredTokenException" Never;
    /// No policy allows the action, or a policy denies it.
    AccessDenied "ACCESS_DENIED" PermissionDenied "AccessDeniedException" Never;

    /// The resource does not exist, or the caller is not allowed to see it.
    ResourceNotFound "RESOURCE_NOT_FOUND" NotFound "ResourceNotFoundException" Never;
    /// The name is taken.
    ResourceAlreadyExists "RESOURCE_ALREADY_EXISTS" AlreadyExists "ResourceAlreadyExistsException" Never;
    /// Another resource depends on this one.
    ResourceInUse "RESOURCE_IN_USE" FailedPrecondition "ValidationException" Never;
    /// The bus has rules and cannot be deleted.
    BusHasRules "BUS_HAS_RULES" FailedPrecondition "ValidationException" Never;
    /// The rule has targets and cannot be deleted.
    RuleHasTargets "RULE_HAS_TARGETS" FailedPrecondition "ValidationException" Never;
    /// The rule belongs to a service.
    ManagedRule "MANAGED_RULE" FailedPrecondition "ManagedRuleException" Never;
    /// The resource's state does not allow the operation.
    InvalidState "INVALID_STATE" FailedPrecondition "InvalidStateException" Never;
    /// The replay's state does not allow the operation.
    IllegalStatus "ILLEGAL_STATUS" FailedPrecondition "IllegalStatusException" Never;
    /// The operation is disabled on this cluster.
    OperationDisabled "OPERATION_DISABLED" FailedPrecondition "OperationDisabledException" Never;
    /// The call needs a feature that some nodes may not support yet. Finish the upgrade first.
    FeatureNotReady "FEATURE_NOT_READY" FailedPrecondition "OperationDisabledException" Never;
    /// The state that the call depends on kept changing while it was processed.
    ConcurrentModification "CONCURRENT_MODIFICATION" Aborted "ConcurrentModificationException" Later;
    /// The receipt handle does not belong to this queue.
    ReceiptHandleInvalid "RECEIPT_HANDLE_INVALID" InvalidArgument "ReceiptHandleIsInvalid" Never;
    /// The receipt handle is out of date: its message has been received again or no longer exists.
    ReceiptHandleStale "RECEIPT_HANDLE_STALE" FailedPrecondition "MessageNotInflight" Never;

    /// A quota of the account or bus is used up.
    LimitExceeded "LIMIT_EXCEEDED" ResourceExhausted "LimitExceededException" Never;
    /// Too many messages of the queue are in flight.
    InFlightLimitExceeded "IN_FLIGHT_LIMIT_EXCEEDED" ResourceExhausted "OverLimit" Later;
    /// The caller exceeded its rate limit.
    Throttled "THROTTLED" ResourceExhausted "ThrottlingException" Later;
    /// Free disk space is below the threshold; deleting and consuming still work.
    StorageFull "STORAGE_FULL" ResourceExhausted "InternalException" Later;

    /// The node is overloaded.
    Overloaded "OVERLOADED" Unavailable "ThrottlingException" Later;
    /// The node is shutting down, or its disk hangs; use another node.
    Draining "DRAINING" Unavailable "InternalException" Later;
    /// The group has no leader now, and the call was not proposed.
    NoLeader "NO_LEADER" Unavailable "InternalException" Later;
    /// The node's view is too old, or has not reached the requested control index.
    StaleView "STALE_VIEW" Unavailable "InternalException" Later;
    /// The key that the call needs cannot be used now.
    KeyUnavailable "KEY_UNAVAILABLE" Unavailable "InternalException" Later;
    /// The call was not executed because the audit log is unavailable.
    AuditUnavailable "AUDIT_UNAVAILABLE" Unavailable "InternalException" Later;

    /// The call was proposed, and its outcome is not known.
    OutcomeUnknown "OUTCOME_UNKNOWN" Unknown "InternalException" Unknown;
    /// The deadline passed first; the outcome is not known.
    DeadlineExceeded "DEADLINE_EXCEEDED" DeadlineExceeded "InternalException" Unknown;
    /// The caller cancelled the call; the outcome is unknown.
    Cancelled "CANCELLED" Cancelled "InternalException" Never;
    /// An internal error. Use the request id to find the cause.
    Internal "INTERNAL" Internal "InternalException" Never;
}

impl Reason {
    /// Looks up a reason by its wire name. Returns `None` for an unknown name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|reason| reason.name() == name)
    }

    /// The `ErrorCode` of a failed entry in AWS's PutEvents. It differs from the call-level name for internal and
    /// validation errors.
    pub fn aws_entry_error(self) -> &'static str {
        match self.aws_error() {
            "InternalException" => "InternalFailure",
            "ValidationException" => "InvalidArgument",
            other => other,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::limits::REASON_MAX_CHARS;

    /// Known AWS error names: EventBridge errors and entry codes, SQS errors, and errors common to all services.
    const AWS_ERRORS: &[&str] = &[
        "AccessDeniedException",
        "ConcurrentModificationException",
        "ExpiredTokenException",
        "IllegalStatusException",
        "InternalException",
        "InvalidAccountIdException",
        "InvalidArgument",
        "InvalidEventPatternException",
        "InvalidStateException",
        "LimitExceededException",
        "MalformedDetail",
        "ManagedRuleException",
        "MessageNotInflight",
        "NotAuthorizedForDetailTypeException",
        "NotAuthorizedForSourceException",
        "OperationDisabledException",
        "OverLimit",
        "PolicyLengthExceededException",
        "ReceiptHandleIsInvalid",
        "ResourceAlreadyExistsException",
        "ResourceNotFoundException",
        "ThrottlingException",
        "UnknownOperationException",
        "UnrecognizedClientException",
        "ValidationException",
    ];

    #[test]
    fn names_are_upper_snake_short_and_unique() {
        let mut seen = BTreeSet::new();
        for reason in Reason::ALL {
            let name = reason.name();
            assert!((1..=REASON_MAX_CHARS).contains(&name.len()), "{name}");
            assert!(name.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit() || b == b'_'), "{name}");
            assert!(name.starts_with(|c: char| c.is_ascii_uppercase()) && !name.ends_with('_'), "{name}");
            assert!(!name.contains("__"), "{name}");
            assert!(seen.insert(name), "{name} stands twice");
            assert_eq!(Reason::from_name(name), Some(*reason));
            // Variant and wire name match, so that either can be found from the other.
            assert_eq!(format!("{reason:?}").to_ascii_uppercase(), name.replace('_', ""), "{name}");
        }
        assert_eq!(Reason::from_name("SOMETHING_NEWER"), None);
    }

    #[test]
    fn every_reason_has_an_aws_error_and_a_grpc_code() {
        for reason in Reason::ALL {
            assert!(AWS_ERRORS.contains(&reason.aws_error()), "{reason:?}");
            assert_ne!(reason.code(), Code::Ok, "{reason:?}");
        }
        for error in AWS_ERRORS {
            assert!(Reason::ALL.iter().any(|reason| reason.aws_error() == *error), "{error} is reached by no reason");
        }
    }

    #[test]
    fn grpc_codes_agree_with_retry_behaviour() {
        for reason in Reason::ALL {
            match reason.code() {
                Code::Unavailable | Code::Aborted => assert_eq!(reason.again(), Again::Later, "{reason:?}"),
                Code::InvalidArgument | Code::PermissionDenied | Code::NotFound | Code::FailedPrecondition => {
                    assert_eq!(reason.again(), Again::Never, "{reason:?}");
                }
                _ => {}
            }
        }
    }

    #[test]
    fn entries_have_their_own_aws_codes() {
        let rows = [
            (Reason::Internal, "InternalFailure"),
            (Reason::NoLeader, "InternalFailure"),
            (Reason::Throttled, "ThrottlingException"),
            (Reason::EntryDetailMalformed, "MalformedDetail"),
            (Reason::ValidationFailed, "InvalidArgument"),
        ];
        for (reason, code) in rows {
            assert_eq!(reason.aws_entry_error(), code, "{reason:?}");
        }
    }
}
