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
    /// A field is missing, too long or of the wrong form. Correct the field that the message names.
    ValidationFailed "VALIDATION_FAILED" InvalidArgument "ValidationException" Never;
    /// An event pattern is invalid. Correct it, and try it out with `bascule pattern test`.
    EventPatternInvalid "EVENT_PATTERN_INVALID" InvalidArgument "InvalidEventPatternException" Never;
    /// A schedule expression is invalid, or is not allowed here. Correct the expression as the message says.
    ScheduleInvalid "SCHEDULE_INVALID" InvalidArgument "ValidationException" Never;
    /// A policy document is malformed, or has an element that its kind does not allow. Correct it, and check it with
    /// `bascule policy lint`.
    PolicyInvalid "POLICY_INVALID" InvalidArgument "ValidationException" Never;
    /// A policy document is longer than its limit. Shorten it. The inline policies of a user or role share one limit.
    PolicyTooLong "POLICY_TOO_LONG" InvalidArgument "PolicyLengthExceededException" Never;
    /// A page token is invalid, has expired, or belongs to a list with different filters. List again from the first
    /// page.
    PageTokenInvalid "PAGE_TOKEN_INVALID" InvalidArgument "ValidationException" Never;
    /// The request id was used before for a different request. Use a new id.
    RequestIdReused "REQUEST_ID_REUSED" FailedPrecondition "ValidationException" Never;
    /// Reserved: no call returns this reason. A name, tag or description that looks like a secret fails with
    /// `VALIDATION_FAILED`.
    SecretInText "SECRET_IN_TEXT" InvalidArgument "ValidationException" Never;
    /// Reserved: no call returns this reason. It stands for a target's address that `delivery.allow_private` does not
    /// allow.
    TargetAddressRefused "TARGET_ADDRESS_REFUSED" InvalidArgument "ValidationException" Never;
    /// The call has no deadline. Set a deadline on every call except a stream.
    DeadlineMissing "DEADLINE_MISSING" InvalidArgument "ValidationException" Never;
    /// The request is larger than the limit for its kind. Split it into smaller requests.
    RequestTooLarge "REQUEST_TOO_LARGE" OutOfRange "ValidationException" Never;
    /// The node does not have this operation. Check the operation's name, and compare the client's version with the
    /// cluster's.
    OperationUnknown "OPERATION_UNKNOWN" Unimplemented "UnknownOperationException" Never;

    /// A field of an entry is missing, too long or of the wrong form. Correct the field that the message names, and
    /// send that entry again.
    EntryInvalid "ENTRY_INVALID" InvalidArgument "InvalidArgument" Never;
    /// An entry's detail is not a JSON object. Send an object, such as `{"id":1}`.
    EntryDetailMalformed "ENTRY_DETAIL_MALFORMED" InvalidArgument "MalformedDetail" Never;
    /// A validator of the bus found the event invalid. Correct the field that the message names, or change the schema.
    EntrySchemaViolated "ENTRY_SCHEMA_VIOLATED" InvalidArgument "InvalidArgument" Never;
    /// An entry's client token was used before with other content. Give each event its own token.
    EntryTokenReused "ENTRY_TOKEN_REUSED" FailedPrecondition "InvalidArgument" Never;
    /// An earlier entry with the same ordering key has failed permanently, so this entry was not stored. Correct the
    /// earlier entry, and send both again in order.
    EntryPredecessorFailed "ENTRY_PREDECESSOR_FAILED" FailedPrecondition "InvalidArgument" Never;
    /// Reserved: no call returns this reason. It stands for an invalid account id in the ARN of an entry's bus.
    EntryAccountInvalid "ENTRY_ACCOUNT_INVALID" InvalidArgument "InvalidAccountIdException" Never;
    /// The entry's source is reserved, because it starts with `aws.` or `bascule.`. Use a source of your own, such as
    /// `com.example.orders`.
    EntrySourceReserved "ENTRY_SOURCE_RESERVED" PermissionDenied "NotAuthorizedForSourceException" Never;
    /// Reserved: no call returns this reason. It stands for a detail type that the caller may not use.
    EntryDetailTypeReserved "ENTRY_DETAIL_TYPE_RESERVED" PermissionDenied "NotAuthorizedForDetailTypeException" Never;

    /// The caller could not be authenticated, and the response gives no details. Check that the credentials are from
    /// this cluster and have not been revoked.
    Unauthenticated "UNAUTHENTICATED" Unauthenticated "UnrecognizedClientException" Never;
    /// The caller's session or certificate has expired. Get a new one.
    CredentialsExpired "CREDENTIALS_EXPIRED" Unauthenticated "ExpiredTokenException" Never;
    /// No policy allows the action, or a policy denies it. Find the deciding statement with `bascule authz explain`,
    /// and ask the account's administrator for the permission.
    AccessDenied "ACCESS_DENIED" PermissionDenied "AccessDeniedException" Never;

    /// The resource does not exist, or the caller may not see it. Check its name, its bus and your permissions.
    ResourceNotFound "RESOURCE_NOT_FOUND" NotFound "ResourceNotFoundException" Never;
    /// The name is taken. Choose another name, or update the existing resource.
    ResourceAlreadyExists "RESOURCE_ALREADY_EXISTS" AlreadyExists "ResourceAlreadyExistsException" Never;
    /// Another resource depends on this one. Delete or change that resource first.
    ResourceInUse "RESOURCE_IN_USE" FailedPrecondition "ValidationException" Never;
    /// The bus cannot be deleted, because it has rules or archives. Delete those first.
    BusHasRules "BUS_HAS_RULES" FailedPrecondition "ValidationException" Never;
    /// The rule cannot be deleted, because it has targets. Remove its targets first.
    RuleHasTargets "RULE_HAS_TARGETS" FailedPrecondition "ValidationException" Never;
    /// Reserved: no call returns this reason. It stands for a rule that belongs to a service, and Bascule has no such
    /// rules.
    ManagedRule "MANAGED_RULE" FailedPrecondition "ManagedRuleException" Never;
    /// The resource's state does not allow the operation. Describe the resource to see its state.
    InvalidState "INVALID_STATE" FailedPrecondition "InvalidStateException" Never;
    /// The state of a replay or a move task does not allow the operation. Check its state, and wait for it to finish or
    /// cancel it.
    IllegalStatus "ILLEGAL_STATUS" FailedPrecondition "IllegalStatusException" Never;
    /// The operation is turned off, for example because a webhook source is paused. Ask the resource's owner to turn it
    /// on.
    OperationDisabled "OPERATION_DISABLED" FailedPrecondition "OperationDisabledException" Never;
    /// The call needs a feature that some nodes may not support yet. Finish the upgrade first.
    /// `bascule cluster upgrade status` shows which nodes hold it up.
    FeatureNotReady "FEATURE_NOT_READY" FailedPrecondition "OperationDisabledException" Never;
    /// The permissions or other state that the call depends on kept changing during the call. Nothing was done, so try
    /// again.
    ConcurrentModification "CONCURRENT_MODIFICATION" Aborted "ConcurrentModificationException" Later;
    /// The receipt handle does not belong to this queue. Use a handle that this queue returned.
    ReceiptHandleInvalid "RECEIPT_HANDLE_INVALID" InvalidArgument "ReceiptHandleIsInvalid" Never;
    /// The message has been received again, or no longer exists. In a FIFO queue, a handle also expires when its
    /// visibility timeout ends. Use a longer timeout, or extend it while you work.
    ReceiptHandleStale "RECEIPT_HANDLE_STALE" FailedPrecondition "MessageNotInflight" Never;

    /// A quota or a fixed limit is reached, or a queue or an archive is full. The message names the limit. Delete what
    /// you no longer need, or have the quota or size limit raised.
    LimitExceeded "LIMIT_EXCEEDED" ResourceExhausted "LimitExceededException" Never;
    /// Too many messages of the queue have been received but not deleted. Delete the messages that you have processed,
    /// and try again.
    InFlightLimitExceeded "IN_FLIGHT_LIMIT_EXCEEDED" ResourceExhausted "OverLimit" Later;
    /// The caller exceeded a rate limit, or its account has used up a share of the cluster. Wait, and send more slowly.
    Throttled "THROTTLED" ResourceExhausted "ThrottlingException" Later;
    /// A disk is nearly full. Deleting and consuming still work, so free some space and try again.
    /// `bascule cluster status` names the node.
    StorageFull "STORAGE_FULL" ResourceExhausted "InternalException" Later;

    /// The node cannot keep up with its work. Try again with backoff, preferably on another node.
    Overloaded "OVERLOADED" Unavailable "ThrottlingException" Later;
    /// The node is shutting down, or its disk hangs. Try again on another node.
    Draining "DRAINING" Unavailable "InternalException" Later;
    /// A Raft group has no leader, because an election is running or a majority of nodes cannot be reached. Nothing was
    /// done, so try again. If the error persists, run `bascule cluster status`.
    NoLeader "NO_LEADER" Unavailable "InternalException" Later;
    /// The node's copy of the configuration is too old, or has not reached the requested control index. The node may be
    /// cut off from the majority. Try again, preferably on another node.
    StaleView "STALE_VIEW" Unavailable "InternalException" Later;
    /// An encryption key that the call needs cannot be used now. Check that the key is enabled and that its provider
    /// can be reached, and try again.
    KeyUnavailable "KEY_UNAVAILABLE" Unavailable "InternalException" Later;
    /// The call was not executed, because the node cannot write its audit log. Try again on another node, and tell the
    /// operators.
    AuditUnavailable "AUDIT_UNAVAILABLE" Unavailable "InternalException" Later;

    /// The call may or may not have taken effect. Repeat a read, or repeat a change with the same `request_id`.
    /// Repeating a put can duplicate its events, unless they have client tokens.
    OutcomeUnknown "OUTCOME_UNKNOWN" Unknown "InternalException" Unknown;
    /// The deadline passed, and the call may or may not have taken effect. Proceed as for `OUTCOME_UNKNOWN`, with a
    /// longer deadline.
    DeadlineExceeded "DEADLINE_EXCEEDED" DeadlineExceeded "InternalException" Unknown;
    /// The caller cancelled the call, which may or may not have taken effect. Clients do not retry it. If you still
    /// need the call, proceed as for `OUTCOME_UNKNOWN`.
    Cancelled "CANCELLED" Cancelled "InternalException" Never;
    /// The call hit a bug in Bascule. The node's log has an error with the cause.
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
