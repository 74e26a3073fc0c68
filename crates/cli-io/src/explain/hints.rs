//! Hints that tell the user what to do about each kind of error.

use std::collections::BTreeMap;

use bascule_api::reasons::Reason;
use bascule_model::cause::Cause;
use bascule_model::quote;

use crate::session::{FLAG, TokenLocation, VARIABLE};

/// The hint for missing randomness, which request ids and retry jitter need.
pub(super) const ENTROPY: &str = "check that /dev/urandom can be read";

/// The hint for a recovery that was refused or has failed.
pub(super) const RECOVERY: &str =
    "run the command on the surviving node, as the daemon's user, while the node is stopped";
/// For a refused `bascule login`.
pub const LOGIN_REFUSED: &str = "check the token's issuer and audience with `bascule oidc-provider list`, and the \
                                 role's trust policy; see docs/security/workload-login.md";
/// For a `bascule login` without a usable answer.
pub const LOGIN_UNAVAILABLE: &str = "check that `--url` is the AWS endpoint (`listen.aws`), and that `--ca` has the CA \
                                     of its certificate; then try again";
/// The hint for a backup command that failed on this machine.
pub(super) const BACKUP: &str = "fix the cause and run the command again; see docs/operate/backup.md";
/// The hint for a second connection to the same AWS account, region and services.
const CLAIM: &str = "use the existing connection, or limit this one to some services with `--aws-service`";

/// The limits that are quotas, as errors name them.
pub const QUOTAS: [&str; 8] = [
    "event buses per account",
    "rules per event bus",
    "targets per rule",
    "connections per account",
    "api destinations per account",
    "service destinations per account",
    "queues per account",
    "characters per event pattern",
];

/// Returns the default hint for an error reason.
pub(super) fn reason(reason: Reason) -> &'static str {
    match reason {
        Reason::ValidationFailed | Reason::EntryInvalid | Reason::ScheduleInvalid => {
            "fix the invalid value and try again; `--help` describes each argument"
        }
        Reason::PolicyInvalid => "fix the document; `bascule policy lint FILE --kind KIND` checks it offline",
        Reason::PolicyTooLong => {
            "shorten the document; `bascule policy lint FILE --kind KIND` measures it offline; the inline \
             policies of a user or role share one limit"
        }
        Reason::EventPatternInvalid => "fix the pattern; you can try it out with `bascule pattern test`",
        Reason::EntryDetailMalformed => "the detail must be a JSON object, such as `{\"id\":1}`",
        Reason::EntrySchemaViolated => "send a detail that the schema of the bus allows",
        Reason::EntryAccountInvalid => "check the account in the bus's ARN",
        Reason::EntrySourceReserved => "use a source of your own, such as `com.example.orders`",
        Reason::EntryDetailTypeReserved => "use a detail type of your own",
        Reason::EntryTokenReused => "give each event its own client token",
        Reason::EntryPredecessorFailed => "fix the earlier entry, then send both again in order",
        Reason::PageTokenInvalid => "list again from the first page",
        Reason::RequestIdReused => "omit `--request-id`, or use a new id",
        Reason::SecretInText => "remove the secret from the text; pass secrets in files",
        Reason::TargetAddressRefused => {
            "use a public address, or ask an operator to allow a private one in `delivery.allow_private`"
        }
        Reason::DeadlineMissing | Reason::OperationUnknown => "compare `bascule version` with the cluster's version",
        Reason::RequestTooLarge => "split the request into smaller ones",
        Reason::Unauthenticated => "check that the context's certificate was issued for this cluster",
        Reason::CredentialsExpired => "get a new certificate and update the context file",
        Reason::AccessDenied => {
            "ask the account's administrator for this permission; `bascule authz explain` \
             shows the deciding statement"
        }
        Reason::ResourceNotFound => {
            "check the name and the bus with the resource's `list` command; you may also lack permission to \
             see it"
        }
        Reason::ResourceAlreadyExists => "choose another name, or update the existing resource",
        Reason::ResourceInUse => "first delete the resources that use it",
        Reason::BusHasRules => {
            "delete its rules and archives first: `bascule rule list --bus NAME`, `bascule archive list --bus NAME`"
        }
        Reason::RuleHasTargets => {
            "remove its targets first: `bascule target list --rule NAME`, then `bascule target remove`"
        }
        Reason::ManagedRule => "change the rule through the service that manages it, or remove it with `--force`",
        Reason::InvalidState | Reason::IllegalStatus => {
            "check the resource with its `describe` or `show` command; it may still be in use or not ready yet"
        }
        Reason::FeatureNotReady => "`bascule cluster upgrade status` shows which nodes are blocking the upgrade",
        Reason::OperationDisabled => "ask the cluster's operators to enable this operation",
        Reason::ConcurrentModification => "try again",
        Reason::ReceiptHandleInvalid => "use a receipt handle that `bascule queue receive` printed for this queue",
        Reason::ReceiptHandleStale => "receive the message again; a receipt handle expires with the visibility timeout",
        Reason::LimitExceeded => "this limit is fixed: remove what is no longer needed, or ask for less",
        Reason::InFlightLimitExceeded => "delete the messages that you have already processed",
        Reason::Throttled | Reason::Overloaded => "send more slowly, and try again",
        Reason::StorageFull => {
            "try again later; `bascule cluster status` shows which node's disk is full; consume or delete \
             messages to free space"
        }
        Reason::NoLeader | Reason::StaleView => {
            "try again, or run `bascule cluster status` to see which nodes are down"
        }
        Reason::Draining => "try again; if the error persists, check `bascule cluster status`",
        Reason::KeyUnavailable => "ask the operators whether the key service can be reached",
        Reason::AuditUnavailable => "ask the operators whether the audit log can be written",
        Reason::OutcomeUnknown | Reason::DeadlineExceeded | Reason::Cancelled => {
            "try again, with more time: `--timeout SECONDS`"
        }
        Reason::Internal => "give the request id to the operators so that they can find the cause",
    }
}

/// Builds the hint for an access denial from the error's metadata.
pub(super) fn denied(operation: &str, metadata: &BTreeMap<String, String>) -> String {
    let said = |key: &str| metadata.get(key).map(String::as_str).filter(|text| !text.is_empty());
    let principal = said("principal");
    match (operation, principal, said("action"), said("resource")) {
        ("GetCallerIdentity", Some(principal), ..) => {
            format!("you are `{principal}`, which lacks the sts:GetCallerIdentity permission")
        }
        // Do not suggest `authz explain`: that is the call that was just denied.
        ("SimulatePrincipalPolicy", ..) => {
            "ask the account's administrator for a policy that allows iam:SimulatePrincipalPolicy".to_owned()
        }
        ("AssumeRole", ..) => {
            "check the role's ARN, including its path; the role's trust policy must allow you (see `bascule role \
             show NAME`); for a role in another account, your own policies must also allow sts:AssumeRole"
                .to_owned()
        }
        // No policy can help: only the denial of a policy names a principal.
        ("CreatePartnerEventSource" | "PutPartnerEvents", None, ..) => {
            "the cluster's operator can see the partner's account and keys with `bascule partner describe NAME`"
                .to_owned()
        }
        // Only users and roles have policies to explain. A certificate that maps to no user has none.
        (_, Some(principal), Some(action), on) if principal.starts_with("arn:") => {
            let words = [Some(principal), Some(action), on.filter(|arn| *arn != "*")];
            let words: Vec<String> = words.into_iter().flatten().map(quote::word).collect();
            format!(
                "ask the account's administrator for this permission; `bascule authz explain \
                 {}` shows the deciding statement",
                words.join(" ")
            )
        }
        _ => reason(Reason::AccessDenied).to_owned(),
    }
}

/// Returns the hint for an exceeded limit. Only the limits in [`QUOTAS`] can be raised.
pub(super) fn limit(operation: &str, metadata: &BTreeMap<String, String>) -> &'static str {
    match metadata.get("limit") {
        _ if metadata.contains_key("quota") => "`bascule quota usage` shows what the account stores, and its limits",
        Some(limit) if QUOTAS.contains(&limit.as_str()) => {
            "remove what is no longer needed, or ask the operators for a higher quota; `bascule quota describe` lists them"
        }
        None if operation == "SendMessage" => {
            "receive and delete messages to make room, or raise the queue's limit with `bascule queue update`; \
             `bascule queue describe NAME` shows how full it is"
        }
        _ => reason(Reason::LimitExceeded),
    }
}

/// Returns the hint for a refusal whose reason is too general for its default hint to fit.
pub(super) fn special(operation: &str, reason: Reason, cause: Option<Cause>) -> Option<&'static str> {
    Some(match (reason, cause) {
        (_, Some(Cause::ClaimTaken)) => CLAIM,
        (Reason::ResourceInUse, Some(Cause::UniqueKeyTaken)) => "update or delete the existing one",
        (Reason::ResourceAlreadyExists, _) if operation == "CreateDiscoverer" => {
            "a bus can have only one discoverer; change it with `bascule discoverer update`"
        }
        (_, Some(Cause::BusHasArchive | Cause::BusInUse)) => {
            "first delete the resource that is named above, then the bus"
        }
        (_, Some(Cause::SchemaNotJson)) => "give valid JSON, not YAML; to read it from a file, use `--content @FILE`",
        (_, Some(Cause::PartnerKeyForm)) => {
            "to read a key from a file, use `--signing-key @FILE`; docs/guides/partners.md shows how to make one"
        }
        _ => return None,
    })
}

/// Returns the hint for a rejected session token.
pub(super) fn session(place: &TokenLocation) -> String {
    let leave = match place {
        TokenLocation::Variable => format!("`unset {VARIABLE}`"),
        TokenLocation::File(path) => format!("omit `{FLAG} {}`", quote::word(&path.to_string_lossy())),
    };
    format!(
        "the session has expired, was revoked, or belongs to another certificate; {leave} to act as yourself, \
         then start a new session with `bascule role assume ROLE`"
    )
}

/// Returns the hint for an invalid-state error on this resource type.
pub(super) fn invalid_state(kind: &str) -> &'static str {
    match kind {
        "policy" => {
            "check where the policy is attached: use `bascule org tree` for control policies, otherwise \
             `bascule user list` and `bascule role list` (add `-o wide` to see boundaries)"
        }
        "encryption key" => "`bascule encryption-key describe NAME` shows its state and what uses it",
        "user" => "delete its access keys first: `bascule key list --user NAME` shows them",
        "policy version" => "make another version the default first: `bascule policy version set-default ARN VERSION`",
        "organizational unit" => "move or delete the unit's children first: `bascule org tree` shows them",
        _ => reason(Reason::InvalidState),
    }
}

/// Returns the hint for a not-found error on this resource type.
pub(super) fn not_found(kind: &str) -> &'static str {
    match kind {
        "event bus" => "check the name with `bascule bus list`; you may also lack permission to see it",
        "rule" => "check the name with `bascule rule list --bus NAME`; you may also lack permission to see it",
        "target" => "check the id with `bascule target list --rule NAME`; you may also lack permission to see it",
        "connection" => "check the name with `bascule connection list`; you may also lack permission to see it",
        "api destination" => "check the name with `bascule destination list`; you may also lack permission to see it",
        "service destination" => {
            "check the name with `bascule service-destination list`; you may also lack permission to see it"
        }
        "validator" => "check the name with `bascule validator list`; you may also lack permission to see it",
        "detector" => "check the name with `bascule finding detector list`; you may also lack permission to see it",
        "registry" => "check the name with `bascule registry list`; you may also lack permission to see it",
        "schema" => "check the name with `bascule schema list --registry NAME`; you may also lack permission to see it",
        "schedule" => {
            "check the name and `--group` with `bascule schedule list`; it may also have run and deleted itself"
        }
        "pipe" => "check the name with `bascule pipe list`; you may also lack permission to see it",
        "schedule group" => "check the name with `bascule schedule-group list`",
        "discoverer" => "check the id with `bascule discoverer list`; you may also lack permission to see it",
        "webhook source" => "check the name with `bascule webhook list`; you may also lack permission to see it",
        "partner" => "check the name with `bascule partner list`; you may also lack permission to see it",
        "event source" => "check the name with `bascule event-source list`; the offer may also have expired",
        "alarm" => "check the name with `bascule alarm list`; you may also lack permission to see it",
        "region link" | "region acceptance" => "check the region's name with `bascule region link list`",
        "encryption key" => "check the name with `bascule encryption-key list`",
        "queue" => "check the name with `bascule queue list`; you may also lack permission to see it",
        "user" => "check the name with `bascule user list`; you may also lack permission to see it",
        "access key" => "check the id with `bascule key list --user NAME`; you may also lack permission to see it",
        "role" => "check the name with `bascule role list`; you may also lack permission to see it",
        "policy" => {
            "check the name with `bascule policy list` (managed policies), `bascule org policy list` (control \
             policies), or `user show` and `role show` (inline policies); you may also lack permission to see \
             it"
        }
        "policy version" => "`bascule policy show ARN` shows its versions",
        "account" => "check the id with `bascule account list`; you may also lack permission to see it",
        "organization" | "organizational unit" => {
            "check the id with `bascule org tree`; you may also lack permission to see it"
        }
        "event" => "only pending events are stored; `bascule event explain ID` says what became of any recent one",
        _ => reason(Reason::ResourceNotFound),
    }
}

/// Returns the hint for a client certificate rejected with this TLS alert.
pub(super) fn alert(alert: &str) -> &'static str {
    match alert {
        "CertificateExpired" => "get a new certificate and update the context file; also check this machine's clock",
        "CertificateRevoked" => "the certificate was revoked: get a new one and update the context file",
        "CertificateUnknown" => {
            "use a client certificate that is not a CA, such as one from `basculed issue`; the node's log has \
             the exact reason"
        }
        _ => "check that the context's `certificate` was issued by this cluster's CA",
    }
}

/// Chooses the hint for a connection failure from the transport's error message.
pub(super) fn unreachable(why: &str) -> &'static str {
    let says = |word: &str| why.contains(word);
    if says("not valid for name") {
        "set `endpoint` to a host name that is listed in the node's certificate"
    } else if says("invalid peer certificate") {
        "check that the context's `ca` is this cluster's CA, and that this machine's clock is correct"
    } else if says("corrupt message") {
        "the server at `endpoint` does not use TLS: check the port"
    } else if says("dns error") {
        "check the host name in the context's `endpoint`"
    } else {
        "check that the cluster is running and that the context's `endpoint` is correct"
    }
}
