//! Tests of error explanations and exit codes.

use std::collections::BTreeMap;
use std::time::Duration;

use bascule_model::cause::Cause;

use super::*;

fn failed(operation: &str, intent: Intent, repeat: Repeat, request_id: Option<&str>, source: Failure) -> Error {
    let request_id = request_id.map(str::to_owned);
    Error::Call(Box::new(FailedCall { operation: operation.into(), intent, repeat, request_id, broken: None, source }))
}

fn call(intent: Intent, source: Failure) -> Error {
    failed("PutRule", intent, Repeat::Freely, Some("r1"), source)
}

fn text(error: &Error) -> String {
    let mut out = Vec::new();
    explain(error).write(OutputFormat::Table, false, &mut out).unwrap();
    String::from_utf8(out).unwrap()
}

fn refusal(refusal: Refusal) -> Error {
    call(Intent::Write, Failure::Refused(Box::new(refusal)))
}

#[test]
fn only_quotas_are_said_to_be_raised_by_operators() {
    for (operation, limit, expected) in [
        ("SendMessage", None, "raise the queue's limit"),
        ("PutRule", Some("rules per event bus"), "higher quota"),
        ("TagResource", Some("tags per resource"), "is fixed"),
        ("Subscribe", None, "is fixed"),
    ] {
        let mut refusal = Refusal::new(Reason::LimitExceeded, "too many");
        refusal.metadata.extend(limit.map(|limit| ("limit".to_owned(), limit.to_owned())));
        let error = failed(operation, Intent::Write, Repeat::IfRefused, None, Failure::Refused(Box::new(refusal)));
        let hint = explain(&error).hint;
        assert!(hint.contains(expected) && hint.contains("quota") == expected.contains("quota"), "{operation}: {hint}");
    }
}

#[test]
fn errors_say_what_why_and_what_next() {
    let pattern = Refusal::new(Reason::EventPatternInvalid, "the pattern does not compile")
        .with_field("event_pattern", "`source` is a text, and must be a list")
        .with_request_id("9f0c");
    let denied = Refusal::new(Reason::AccessDenied, "no statement allows events:PutRule").with_request_id("9f0d");
    let document = Refusal::new(Reason::PolicyInvalid, "Statement[0]: `Effect` is missing")
        .with_field("policy_document", "Statement[0]: `Effect` is missing");
    let targets = Refusal::new(Reason::RuleHasTargets, "the rule has 2 targets").with_resource("rule", "paid");
    let slow = Refusal::new(Reason::Throttled, "over 100 calls a second")
        .with_quota("calls of account 1", "100 a second")
        .with_retry_after(Duration::from_millis(1_500));
    let rows = [
        (
            refusal(pattern),
            "error: PutRule was refused (EVENT_PATTERN_INVALID, request 9f0c)\n\x20 why: the pattern does not compile\n\x20   `event_pattern`: `source` is a text, and must be a list\n\x20 hint: fix the pattern; you can try it out with `bascule pattern test`\n",
        ),
        (
            refusal(denied),
            "error: PutRule was refused (ACCESS_DENIED, request 9f0d)\n\x20 why: no statement allows \
             events:PutRule\n\x20 hint: ask the account's administrator for this permission; \
             `bascule authz explain` shows the deciding statement\n",
        ),
        (
            refusal(document),
            "error: PutRule was refused (POLICY_INVALID, request r1)\n\x20 why: Statement[0]: `Effect` is missing\n\x20   `policy_document`: Statement[0]: `Effect` is missing\n\x20 hint: fix the document; `bascule policy lint FILE --kind KIND` checks it offline\n",
        ),
        (
            refusal(targets),
            "error: PutRule was refused for the rule `paid` (RULE_HAS_TARGETS, request r1)\n\
             \x20 why: the rule has 2 targets\n\
             \x20 hint: remove its targets first: `bascule target list --rule NAME`, then `bascule target remove`\n",
        ),
        (
            refusal(slow),
            "error: PutRule was refused (THROTTLED, request r1)\n\
             \x20 why: over 100 calls a second\n\
             \x20   `calls of account 1`: 100 a second\n\
             \x20 hint: send more slowly, and try again; wait 1.500 s first\n",
        ),
        (
            refusal(Refusal::new(Reason::OutcomeUnknown, "the leader changed")),
            "error: PutRule was refused; the outcome is unknown (OUTCOME_UNKNOWN, request r1)\n\x20 why: the \
             leader changed\n\x20 hint: retry with `--request-id r1` within 24 hours, so that the change is \
             applied at most once\n",
        ),
        (
            call(Intent::Read, Failure::Deadline { deadline_ms: 30_000 }),
            "error: PutRule timed out (DEADLINE_EXCEEDED, request r1)\n\x20 why: no response within 30 \
             s\n\x20 hint: allow more time with `--timeout SECONDS`, or check `bascule cluster status`\n",
        ),
    ];
    for (error, expected) in rows {
        assert_eq!(text(&error), expected);
    }
}

#[test]
fn context_and_folder_errors_use_the_standard_format() {
    let rows = [
        (
            Error::ContextUnknown {
                name: "prd".into(),
                nearest: Some("prod".into()),
                known: vec!["dev".into(), "prod".into()],
            },
            "error: context `prd` does not exist (CONTEXT_NOT_FOUND)\n\x20 why: saved contexts: `dev` and \
             `prod`\n\x20 hint: did you mean `prod`?\n",
        ),
        (
            Error::Folder {
                path: "a.yaml".into(),
                line: 3,
                problem: "unknown key `Rulez`".into(),
                hint: "did you mean `Rules`?".into(),
            },
            "error: `a.yaml` line 3: unknown key `Rulez` (FOLDER_INVALID)\n\x20 hint: did you mean `Rules`?\n",
        ),
        (
            Error::SecretsMissing { missing: vec![("connection `c`".into(), "C_KEY".into())] },
            "error: required secrets are missing (SECRET_MISSING)\n\x20 why: connection `c` needs \
             `C_KEY`\n\x20 hint: set these variables, or refer to a file with `{File: PATH}`; nothing was \
             changed\n",
        ),
        (
            Error::Pattern { reason: "Empty objects are not allowed".into(), excess: String::new() },
            "error: the pattern is invalid: Empty objects are not allowed (EVENT_PATTERN_INVALID)\n\
             \x20 hint: correct the pattern; each field needs a list of the values to match\n",
        ),
        (
            Error::Pattern { reason: "Rule is too complex".into(), excess: "`a` has 5 stars, the limit is 4".into() },
            "error: the pattern is invalid: Rule is too complex (EVENT_PATTERN_INVALID)\n\
             \x20 why: `a` has 5 stars, the limit is 4\n\
             \x20 hint: simplify the pattern, or split it into two rules\n",
        ),
    ];
    for (error, expected) in rows {
        assert_eq!(text(&error), expected);
    }
}

#[test]
fn local_errors_use_the_standard_format() {
    let rows = [
        (
            Error::NoContext { looked: vec!["/home/me/.config/bascule/context.toml".into()] },
            "error: no context file found, so the cluster's address is unknown (CONTEXT_NOT_FOUND)\n\x20 why: \
             looked for `/home/me/.config/bascule/context.toml`\n\x20 hint: select a context with `--context` \
             or `BASCULE_CONTEXT`, or save one with `bascule context add NAME --file PATH`; `basculed dev` \
             writes a context file\n",
        ),
        (
            Error::ContextKey {
                path: "c.toml".into(),
                line: 3,
                key: "endpont".into(),
                nearest: Some("endpoint"),
                keys: vec!["endpoint", "ca", "certificate", "key"],
            },
            "error: `c.toml` line 3: unknown key `endpont` (CONTEXT_INVALID)\n\x20 why: an unknown key is \
             usually a typo\n\x20 hint: did you mean `endpoint`? the keys are `endpoint`, `ca`, `certificate` \
             and `key`\n",
        ),
        (
            Error::Unreadable { what: "CA file", path: "ca.pem".into(), source: io::ErrorKind::NotFound.into() },
            "error: cannot read the CA file `ca.pem` (FILE_UNREADABLE)\n\x20 why: entity not found\n\x20 \
             hint: check the path and the file's permissions\n",
        ),
        (
            Error::InsecureFileMode { what: "key file", path: "op.key".into(), mode: 0o644 },
            "error: the key file `op.key` must be readable only by its owner (its mode is 0644) \
             (KEY_FILE_OPEN)\n\x20 why: anyone who can read the key has all of its owner's permissions\n\x20 \
             hint: run `chmod 600 op.key`; if someone else may have read the file, get a new certificate\n",
        ),
        (
            Error::CertificateRejected { operation: "PutRule".into(), alert: "CertificateRevoked".into() },
            "error: PutRule was not sent: the cluster rejected your certificate (CERTIFICATE_REFUSED)\n\x20 \
             why: the cluster closed the connection with TLS alert `CertificateRevoked`\n\x20 hint: the \
             certificate was revoked: get a new one and update the context file\n",
        ),
        (
            Error::Connect { source: Failure::Deadline { deadline_ms: 3_000 } },
            "error: cannot connect to the cluster (UNREACHABLE)\n\x20 why: the TLS handshake did not complete \
             within 3 s\n\x20 hint: check that the cluster is running and that the context's `endpoint` is \
             correct\n",
        ),
        (
            Error::Connect { source: Failure::Endpoint { endpoint: "http://a".into() } },
            "error: invalid endpoint `http://a`: expected `https://host:port` (ENDPOINT_INVALID)\n\x20 hint: \
             fix `endpoint` in the context file\n",
        ),
        (
            Error::ContextKeyMissing { path: "c.toml".into(), key: "ca" },
            "error: `c.toml` is missing the key `ca` (CONTEXT_INVALID)\n\x20 why: all four keys are \
             needed\n\x20 hint: add `ca`; the keys are `endpoint`, `ca`, `certificate` and `key`\n",
        ),
    ];
    for (error, expected) in rows {
        assert_eq!(text(&error), expected);
    }
}

#[test]
fn exit_codes_distinguish_refused_unreachable_and_unknown() {
    let refused = |reason| Failure::Refused(Box::new(Refusal::new(reason, "no")));
    let foreign = |code| Failure::Foreign { code, message: String::new() };
    let rows = [
        (Reason::ResourceNotFound, Exit::Refused, Exit::Refused),
        (Reason::NoLeader, Exit::Refused, Exit::Refused),
        (Reason::OutcomeUnknown, Exit::Unreachable, Exit::Unknown),
        (Reason::DeadlineExceeded, Exit::Unreachable, Exit::Unknown),
        (Reason::Cancelled, Exit::Unreachable, Exit::Unknown),
    ];
    for (reason, read, write) in rows {
        assert_eq!(explain(&call(Intent::Read, refused(reason))).exit, read, "{reason:?}");
        assert_eq!(explain(&call(Intent::Write, refused(reason))).exit, write, "{reason:?}");
    }
    let rows = [
        (Code::Unavailable, Exit::Unreachable, Exit::Unknown),
        (Code::Unknown, Exit::Unreachable, Exit::Unknown),
        (Code::Unimplemented, Exit::Refused, Exit::Refused),
        (Code::PermissionDenied, Exit::Refused, Exit::Refused),
    ];
    for (code, read, write) in rows {
        assert_eq!(explain(&call(Intent::Read, foreign(code))).exit, read, "{code:?}");
        assert_eq!(explain(&call(Intent::Write, foreign(code))).exit, write, "{code:?}");
    }
    let codes = [Exit::Done, Exit::Negative, Exit::Usage, Exit::Refused, Exit::Unreachable, Exit::Unknown];
    assert_eq!(codes.map(|exit| exit as u8), [0, 1, 2, 3, 4, 5]);
}

#[test]
fn unknown_put_outcome_is_not_reported_as_safe_to_retry() {
    let source = Failure::Deadline { deadline_ms: 1 };
    let error = failed("PutEvents", Intent::Write, Repeat::IfRefused, None, source);
    let report = explain(&error);
    assert_eq!(report.what, "PutEvents timed out; the outcome is unknown");
    assert_eq!(report.hint, "check whether the command took effect before you retry");
}

#[test]
fn every_reason_has_a_hint_for_people() {
    for reason in Reason::ALL {
        let report = explain(&refusal(Refusal::new(*reason, "no")));
        assert!(report.hint.len() > 8 && !report.hint.ends_with('.'), "{reason:?}: {}", report.hint);
        assert_eq!(report.code, reason.name());
    }
}

#[test]
fn a_second_claim_is_not_told_to_delete_resources() {
    let taken = Refusal::new(Reason::ResourceInUse, "no").because(Cause::ClaimTaken);
    assert!(explain(&refusal(taken)).hint.contains("--aws-service"));
}

#[test]
fn hints_fit_the_cause_of_a_refusal() {
    for (operation, reason, cause, expected) in [
        ("CreateDiscoverer", Reason::ResourceAlreadyExists, None, "only one discoverer"),
        ("CreateQueue", Reason::ResourceAlreadyExists, None, "another name"),
        ("DeleteEventBus", Reason::BusHasRules, Some(Cause::BusHasArchive), "named above"),
        ("DeleteEventBus", Reason::ResourceInUse, Some(Cause::BusInUse), "named above"),
        ("DeleteEventBus", Reason::BusHasRules, Some(Cause::BusHasRules), "rule list"),
        ("CreateValidator", Reason::ResourceInUse, Some(Cause::UniqueKeyTaken), "the existing one"),
        ("CreateSchema", Reason::ValidationFailed, Some(Cause::SchemaNotJson), "--content @FILE"),
        ("CreatePartner", Reason::ValidationFailed, Some(Cause::PartnerKeyForm), "--signing-key @FILE"),
    ] {
        let source = Failure::Refused(Box::new(Refusal::new(reason, "no").because(cause)));
        let hint = explain(&failed(operation, Intent::Write, Repeat::Freely, None, source)).hint;
        assert!(hint.contains(expected), "{operation}: {hint}");
    }
}

#[test]
fn an_exposed_signing_key_is_not_called_a_token() {
    let report = explain(&Error::InsecureFileMode { what: "signing key", path: "k".into(), mode: 0o644 });
    assert_eq!(report.code, "KEY_FILE_OPEN");
    assert!(report.hint.contains("register a new key"), "{}", report.hint);
}

#[test]
fn errors_can_be_printed_as_json() {
    let pattern = Refusal::new(Reason::ValidationFailed, "the name is too long")
        .with_field("name", "70 characters, at most 64")
        .with_request_id("9f0c");
    let mut out = Vec::new();
    explain(&refusal(pattern)).write(OutputFormat::Json, true, &mut out).unwrap();
    let written: serde_json::Value = serde_json::from_slice(&out).unwrap();
    let expected = serde_json::json!({"Error": {
        "Code": "VALIDATION_FAILED",
        "Message": "PutRule was refused",
        "Reason": "the name is too long",
        "Hint": "fix the invalid value and try again; `--help` describes each argument",
        "Violations": [{"Field": "name", "Description": "70 characters, at most 64"}],
        "RequestId": "9f0c",
        "ExitCode": 3,
    }});
    assert_eq!(written, expected);
}

#[test]
fn untrusted_text_cannot_control_the_terminal() {
    let report = text(&refusal(Refusal::new(Reason::ValidationFailed, "a\u{1b}[2Jb\nc")));
    assert!(report.contains("a\\u{1b}[2Jb\\nc"), "{report}");
    let mut out = Vec::new();
    explain(&Error::SecretEmpty { path: "s".into() }).write(OutputFormat::Table, true, &mut out).unwrap();
    assert!(String::from_utf8(out).unwrap().starts_with("\u{1b}[1;31merror:\u{1b}[0m the secret file `s` is empty"));
}

#[test]
fn denials_name_the_command_that_explains_them() {
    let map = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    };
    let user = ("principal", "arn:aws:iam::000000000001:user/shop");
    let rule = "arn:aws:events:eu-central-1:000000000001:rule/*";
    let explained = |words: &str| format!("`bascule authz explain {words}` shows the deciding statement");
    let plain = "`bascule authz explain` shows the deciding statement".to_owned();
    let rows = [
        (
            map(&[user, ("action", "events:PutRule"), ("resource", rule)]),
            explained(&format!("arn:aws:iam::000000000001:user/shop events:PutRule '{rule}'")),
        ),
        (
            map(&[user, ("action", "events:ListRules"), ("resource", "*")]),
            explained("arn:aws:iam::000000000001:user/shop events:ListRules"),
        ),
        (map(&[user]), plain.clone()),
        (map(&[("principal", "spiffe://shop/orders"), ("action", "events:PutRule")]), plain.clone()),
        (map(&[]), plain),
    ];
    for (metadata, expected) in rows {
        let mut refusal = Refusal::new(Reason::AccessDenied, "no");
        refusal.metadata = metadata;
        let report = explain(&self::refusal(refusal));
        assert!(report.hint.ends_with(&expected), "{}", report.hint);
    }
    for operation in ["AssumeRole", "SimulatePrincipalPolicy"] {
        // `authz explain` would not help with these operations.
        let denied = Refusal::new(Reason::AccessDenied, "no").with_metadata("principal", user.1);
        let denied = denied.with_metadata("action", "a:b").with_metadata("resource", "*");
        let source = Failure::Refused(Box::new(denied));
        let report = explain(&failed(operation, Intent::Read, Repeat::Freely, None, source));
        assert!(!report.hint.contains("authz explain"), "{}", report.hint);
    }
}
