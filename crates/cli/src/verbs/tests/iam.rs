//! Tests of the requests and results of the user, role, policy and organization commands.

use std::io::Write;

use super::*;

const DOCUMENT: &str = r#"{"Version":"2012-10-17","Statement":[]}"#;

/// As [`check`], with a document as stdin.
async fn check_document(rows: &[(&str, &[&str], &str)]) {
    for (line, asked, response) in rows {
        let (out, exit, seen) = run_line(line, DOCUMENT).await;
        assert_eq!((exit, out.lines().next()), (0, Some(*response)), "{line}: {out}");
        let last = seen.last().unwrap();
        // The document is sent unchanged.
        assert!(last.contains(&format!("{DOCUMENT:?}")), "{line}: {last}");
        assert!(asked.iter().all(|part| last.contains(part)), "{line}: {asked:?} {last}");
        assert!(!last.contains("request_id: \"\""), "{line}: {last}");
    }
}

#[tokio::test]
async fn user_and_role_commands_send_the_expected_requests() {
    check(&[
        ("user create u --path /a/ --description d --identity dns:a --identity dns:b --boundary BasculeAuditor --tag k=v", &["CreateUser", "user_name: \"u\"", "path: \"/a/\"", "description: \"d\"", "permissions_boundary: \"arn:aws:iam::aws:policy/BasculeAuditor\"", "tags: {\"k\": \"v\"}", "identities: [\"dns:a\", \"dns:b\"]"], "user `u` created"),
        ("user create u --attach BasculePublisher --validate-only", &["CreateUser", "validate_only: true"], "user `u` would be created; the policy attachments were not validated, because the user does not \
             exist yet"),
        ("user list --path-prefix /a/ --allow-stale", &["path_prefix: \"/a/\"", "allow_stale: true", "page_token: \"more\"", "page_size: 100"], "NAME  PATH  IDENTITIES            POLICIES  CREATED"),
        ("user show u", &["GetUser", "user_name: \"u\""], "UserName:            u"),
        ("user update u --description=", &["description: Some(\"\")", "permissions_boundary: None"], "user `u` changed"),
        ("user update u --boundary=", &["description: None", "permissions_boundary: Some(\"\")"], "user `u` changed"),
        ("user delete u --request-id r7", &["DeleteUser", "request_id: \"r7\""], "user `u` deleted"),
        ("user identity release dns:a", &["ReleaseIdentity", "dns:a"], "identity `dns:a` released"),
        ("user identity set u --none", &["SetUserIdentities", "identities: []"], "identities of user `u` replaced"),
        ("user attach u arn:p", &["AttachUserPolicy", "policy_arn: \"arn:p\""], "policy `arn:p` attached to user `u`"),
        ("user detach u BasculeConsumer", &["DetachUserPolicy", "policy_arn: \"arn:aws:iam::aws:policy/BasculeConsumer\""], "policy `arn:aws:iam::aws:policy/BasculeConsumer` detached from user `u`"),
        ("user delete-policy u --policy-name p --validate-only", &["DeleteUserPolicy", "policy_name: \"p\"", "validate_only: true"], "inline policy `p` of user `u` would be deleted"),
        ("user tag u --tag a=b --tag c=", &["TagUser", "tags: {\"a\": \"b\", \"c\": \"\"}"], "user `u` tagged"),
        ("user untag u --key a --key c", &["UntagUser", "tag_keys: [\"a\", \"c\"]"], "user `u` untagged"),
        ("role create r --for-rules --max-session-seconds 7200 --path /a/", &["CreateRole", "role_name: \"r\"", "path: \"/a/\"", "events.amazonaws.com", "max_session_duration_seconds: 7200"], "role `r` created"),
        ("role create r --for-rules --source-account 000000000001", &["aws:SourceAccount", "max_session_duration_seconds: 0"], "role `r` created"),
        ("role list --path-prefix /a/", &["ListRoles", "path_prefix: \"/a/\"", "page_token: \"more\""], "NAME  PATH  SESSION S  POLICIES  CREATED"),
        ("role show r", &["GetRole", "role_name: \"r\""], "RoleName:            r"),
        ("role update r --max-session-seconds 3600", &["description: None", "max_session_duration_seconds: Some(3600)", "permissions_boundary: None"], "role `r` changed"),
        ("role delete r", &["DeleteRole"], "role `r` deleted"),
        ("role trust r --for-rules --validate-only", &["UpdateAssumeRolePolicy", "events.amazonaws.com", "validate_only: true"], "trust policy of role `r` would be replaced"),
        ("role attach r arn:p", &["AttachRolePolicy", "policy_arn: \"arn:p\""], "policy `arn:p` attached to role `r`"),
        ("role detach r arn:p", &["DetachRolePolicy", "policy_arn: \"arn:p\""], "policy `arn:p` detached from role `r`"),
        ("role delete-policy r --policy-name p", &["DeleteRolePolicy", "policy_name: \"p\""], "inline policy `p` of role `r` deleted"),
        ("role tag r --tag a=b", &["TagRole", "tags: {\"a\": \"b\"}"], "role `r` tagged"),
        ("role untag r --key a", &["UntagRole", "tag_keys: [\"a\"]"], "role `r` untagged"),
        ("role revoke-sessions r", &["RevokeRoleSessions", "role_name: \"r\""], "sessions of role `r` ended"),
    ])
    .await;
}

#[tokio::test]
async fn access_key_commands_send_the_expected_requests() {
    check(&[
        (
            "key create --user ci",
            &["CreateAccessKey", "user_name: \"ci\"", "validate_only: false"],
            "access key `AKIA234567ABCDEFGHIJ` of user `ci` created",
        ),
        (
            "key create",
            &["CreateAccessKey", "user_name: \"\""],
            "access key `AKIA234567ABCDEFGHIJ` of user `me` created",
        ),
        (
            "key create --user ci --validate-only",
            &["validate_only: true"],
            "an access key of user `ci` would be created",
        ),
        ("key create --validate-only", &["validate_only: true"], "an access key of the caller would be created"),
        (
            "key list --user ci --allow-stale",
            &["user_name: \"ci\"", "allow_stale: true", "page_token: \"more\"", "page_size: 100"],
            "ID   USER  STATUS  CREATED",
        ),
        (
            "key disable AKIA1 --user ci",
            &["UpdateAccessKey", "user_name: \"ci\"", "access_key_id: \"AKIA1\"", "status: Inactive"],
            "access key `AKIA1` disabled",
        ),
        ("key enable AKIA1 --validate-only", &["status: Active"], "access key `AKIA1` would be enabled"),
        (
            "key delete AKIA1 --user ci --request-id r7",
            &["DeleteAccessKey", "access_key_id: \"AKIA1\"", "request_id: \"r7\""],
            "access key `AKIA1` deleted",
        ),
    ])
    .await;
}

#[tokio::test]
async fn key_secret_is_shown_only_on_creation() {
    const SECRET: &str = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJ/+12";
    for (line, times) in [
        ("key create --user ci", 1),
        ("key create --user ci -o json", 1),
        ("key create --user ci -o yaml", 1),
        ("key create --user ci --validate-only", 0),
        ("key create --user ci --validate-only -o json", 0),
        // The secret was already returned for this request id.
        ("key create --user ci --request-id late", 0),
        ("key create --user ci --request-id late -o json", 0),
        ("key list --user ci -o json", 0),
        ("key list --user ci -o wide", 0),
        ("key disable AKIA1 --user ci -o json", 0),
        ("key delete AKIA1 --user ci -o json", 0),
    ] {
        let (out, exit, seen) = run_line(line, "").await;
        assert_eq!((exit, out.matches(SECRET).count()), (0, times), "{line}: {out}");
        assert!(!seen.concat().contains(SECRET), "{line}");
        assert!(times == 1 || !out.contains("SecretAccessKey"), "{line}: {out}");
    }
    let (out, _, _) = run_line("key create --user ci", "").await;
    assert!(out.contains("the secret is shown only once"), "{out}");
    let (out, _, _) = run_line("key create --user ci --request-id late", "").await;
    assert_eq!(
        out,
        "access key `AKIA234567ABCDEFGHIJ` of user `ci` created by an earlier request; its secret was shown \
         then and is not shown again\n"
    );
}

#[tokio::test]
async fn policy_and_unit_commands_send_the_expected_requests() {
    check(&[
        ("policy list --scope own", &["scope: Own", "page_token: \"more\""], "NAME  SHIPPED  VERSION  ATTACHED  ARN"),
        (
            "policy show BasculeAuditor",
            &["GetPolicy", "policy_arn: \"arn:aws:iam::aws:policy/BasculeAuditor\""],
            "PolicyName:                     BasculeAuditor",
        ),
        ("policy delete arn:p", &["DeletePolicy", "policy_arn: \"arn:p\""], "policy `arn:p` deleted"),
        (
            "policy version delete arn:p v1",
            &["DeletePolicyVersion", "version_id: \"v1\""],
            "version `v1` of policy `arn:p` deleted",
        ),
        (
            "policy version set-default arn:p v1",
            &["SetDefaultPolicyVersion", "version_id: \"v1\""],
            "version `v1` of policy `arn:p` set as default",
        ),
        (
            "org unit create prod --parent r-root",
            &["CreateOrganizationalUnit", "parent_id: \"r-root\"", "name: \"prod\""],
            "unit `prod` created",
        ),
        (
            "org unit list --parent r-root",
            &["parent_id: \"r-root\"", "page_token: \"more\""],
            "ID   NAME      PARENT  UNITS  ACCOUNTS",
        ),
        (
            "org unit rename ou-root-00000001 prod",
            &["UpdateOrganizationalUnit", "organizational_unit_id: \"ou-root-00000001\"", "name: \"prod\""],
            "unit `ou-root-00000001` renamed to `prod`",
        ),
        (
            "org unit delete ou-root-00000001",
            &["DeleteOrganizationalUnit", "organizational_unit_id: \"ou-root-00000001\""],
            "unit `ou-root-00000001` deleted",
        ),
        ("org policy show arn:c", &["DescribeControlPolicy", "policy_arn: \"arn:c\""], "Name:             limits"),
        (
            "org policy list --type rcp",
            &["r#type: ResourceControlPolicy", "page_token: \"more\""],
            "NAME  TYPE                     SHIPPED  ATTACHED  ARN",
        ),
        (
            "org policy delete arn:c",
            &["DeleteControlPolicy", "policy_arn: \"arn:c\""],
            "control policy `arn:c` deleted",
        ),
        (
            "org attach r-root arn:c",
            &["AttachControlPolicy", "policy_arn: \"arn:c\"", "target_id: \"r-root\""],
            "control policy `arn:c` attached to `r-root`",
        ),
        (
            "org detach r-root arn:c",
            &["DetachControlPolicy", "policy_arn: \"arn:c\"", "target_id: \"r-root\""],
            "control policy `arn:c` detached from `r-root`",
        ),
    ])
    .await;
}

#[tokio::test]
async fn account_and_resource_policy_commands_send_the_expected_requests() {
    check(&[
        (
            "account create 000000000002 --name shop --parent ou-root-00000001 --role-name Admin",
            &[
                "account_id: \"000000000002\"",
                "role_name: \"Admin\"",
                "account_name: \"shop\"",
                "parent_id: \"ou-root-00000001\"",
            ],
            "account `000000000002` created",
        ),
        (
            "account list --parent ou-root-00000001",
            &["ListAccounts", "parent_id: \"ou-root-00000001\"", "page_token: \"more\""],
            "ID   NAME  STATE   PARENT  USERS  ROLES",
        ),
        (
            "account move 000000000002 --parent ou-root-00000001",
            &["MoveAccount", "parent_id: \"ou-root-00000001\""],
            "account `000000000002` moved to `ou-root-00000001`",
        ),
        (
            "account close 000000000002 --validate-only",
            &["CloseAccount", "validate_only: true"],
            "account `000000000002` would be closed",
        ),
        ("account reopen 000000000002", &["ReopenAccount"], "account `000000000002` reopened"),
        (
            "bus permission add b --statement-id s --principal 000000000002",
            &[
                "event_bus_name: \"b\"",
                "action: \"events:PutEvents\"",
                "principal: \"000000000002\"",
                "statement_id: \"s\"",
                "condition: None",
                "policy: \"\"",
            ],
            "statement `s` written to the policy of bus `b`",
        ),
        (
            "bus permission add b --statement-id s --principal * --organization o-abcdefghij",
            &["r#type: \"StringEquals\", key: \"aws:PrincipalOrgID\", value: \"o-abcdefghij\""],
            "statement `s` written to the policy of bus `b`",
        ),
        (
            "bus permission remove b --statement-id s",
            &["statement_id: \"s\"", "remove_all_permissions: false"],
            "statement `s` removed from the policy of bus `b`",
        ),
        ("bus policy delete b", &["statement_id: \"\"", "remove_all_permissions: true"], "policy of bus `b` deleted"),
        ("queue policy delete q", &["DeleteQueuePolicy", "queue_name: \"q\""], "policy of queue `q` deleted"),
    ])
    .await;
}

#[tokio::test]
async fn documents_are_sent_unchanged() {
    check_document(&[
        (
            "user put-policy u --policy-name p --document -",
            &["PutUserPolicy", "policy_name: \"p\""],
            "inline policy `p` of user `u` written",
        ),
        (
            "role put-policy r --policy-name p --document -",
            &["PutRolePolicy", "policy_name: \"p\""],
            "inline policy `p` of role `r` written",
        ),
        ("role create r --trust -", &["CreateRole"], "role `r` created"),
        ("role trust r --trust -", &["UpdateAssumeRolePolicy"], "trust policy of role `r` replaced"),
        (
            "policy create P --document - --description d",
            &["policy_name: \"P\"", "description: \"d\""],
            "policy `P` created",
        ),
        (
            "policy version create arn:p --document - --set-default",
            &["set_as_default: true"],
            "version `v3` of policy `arn:p` created and set as default",
        ),
        (
            "policy version create arn:p --document - --validate-only",
            &["set_as_default: false"],
            "a version of policy `arn:p` would be created",
        ),
        (
            "org policy create P --type scp --document -",
            &["r#type: ServiceControlPolicy", "name: \"P\""],
            "control policy `P` created",
        ),
        ("org policy update arn:c --document -", &["policy_arn: \"arn:c\""], "control policy `arn:c` changed"),
        (
            "bus policy put b --document -",
            &["event_bus_name: \"b\"", "statement_id: \"\"", "condition: None"],
            "policy of bus `b` written",
        ),
        ("queue policy put q --document -", &["queue_name: \"q\""], "policy of queue `q` written"),
    ])
    .await;
}

#[tokio::test]
async fn both_types_of_control_policies_are_listed_unless_one_is_named() {
    let (out, exit, seen) = run_line("org policy list", "").await;
    assert_eq!((exit, out.lines().count(), seen.len()), (0, 5, 4), "{out}");
    assert!(seen[0].contains("ServiceControlPolicy") && seen[3].contains("ResourceControlPolicy"), "{seen:?}");
}

#[tokio::test]
async fn failed_attachment_after_creation_is_reported() {
    let line = "user create u --attach BasculePublisher --attach BasculeAdministrator --attach BasculeConsumer -o json";
    let (out, exit, seen) = run_line(line, "").await;
    let changes = |seen: &[String]| seen.iter().filter(|it| !it.starts_with("List")).count();
    assert_eq!((exit, seen.len()), (3, 3), "what comes after a refusal is not tried: {seen:?}");
    // The output lists the policies attached so far, and the index of the last change.
    assert!(
        out.contains("\"arn:aws:iam::aws:policy/BasculePublisher\"") && out.contains("\"ControlIndex\": 8"),
        "{out}"
    );
    let hint = "user `u` was created without the policy; attach it with `bascule user attach u \
         arn:aws:iam::aws:policy/BasculeAdministrator`; ask the account's";
    assert!(out.contains(hint) && out.contains("\"ACCESS_DENIED\""), "{out}");
    // An invalid policy name is rejected before anything is created.
    let (out, exit, seen) = run_line("user create u --attach Administrator", "").await;
    assert_eq!((exit, changes(&seen)), (2, 0), "{out}");
}

#[tokio::test]
async fn documents_have_a_limit_and_must_be_text() {
    let long = " ".repeat(1_048_577);
    let rows = [
        (
            "policy lint -",
            long.as_str(),
            "error: the policy document `-` is larger than `1048576` bytes (FILE_UNUSABLE)",
        ),
        (
            "policy create P --document -",
            long.as_str(),
            "error: the policy document `-` is larger than `1048576` bytes (FILE_UNUSABLE)",
        ),
        ("policy create P --document /nowhere/p", "", "error: cannot read the file `/nowhere/p` (FILE_UNREADABLE)"),
        (
            "bus policy put b --document -",
            "",
            "error: `--document`: the document is empty; `bascule bus policy delete` deletes a policy (ARGUMENT_INVALID)",
        ),
    ];
    for (line, stdin, expected) in rows {
        let (out, exit, seen) = run_line(line, stdin).await;
        assert_eq!((exit, out.lines().next(), seen.len()), (2, Some(expected), 0), "{line}");
    }
}

#[tokio::test]
async fn local_policy_check_reports_location_value_and_limit() {
    let wide = format!(
        r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"Allow","Action":"a:{}","Resource":"*"}}]}}"#,
        "x".repeat(1_500)
    );
    let twice = r#"{"Version":"2012-10-17","Version":"2012-10-17"}"#;
    let rows = [
        (
            r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#,
            "identity",
            0,
            "\"Result\":true,\"Kind\":\"identity\",\"StatementCount\":1}",
        ),
        (
            r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#,
            "trust",
            2,
            "\"Kind\":\"role trust\"",
        ),
        ("{\n  oops", "scp", 2, "\"Place\":\"line 2, column 3 (byte 4)\",\"Value\":\"o\",\"Limit\":\""),
        (twice, "rcp", 2, "\"Value\":\"Version\",\"Limit\":\"once\",\"Line\":1,\"Column\":35}"),
        (
            r#"{"Version":"2012-10-17","Statement":{"Effect":"Maybe","Action":"*","Resource":"*"}}"#,
            "boundary",
            2,
            "\"Value\":\"Maybe\",\"Limit\":\"",
        ),
        (
            r#"{"Version":"2012-10-17","Statement":{"Action":"*","Resource":"*"}}"#,
            "session",
            2,
            "\"Limit\":\"`Effect` is required\",\"Line\":1,\"Column\":37}",
        ),
        (
            r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Efect":1}}"#,
            "resource",
            2,
            "\"Value\":\"Efect\",\"Limit\":\"one of ",
        ),
    ];
    for (document, kind, expected, part) in rows {
        let (out, exit, seen) = run_line(&format!("policy lint - --kind {kind} -o jsonl"), document).await;
        assert_eq!((exit, seen.len()), (expected, 0), "{document}: {out}");
        assert!(out.contains(part), "{document}: {out}");
    }
    let (out, exit, _) = run_line("policy lint - --kind trust", &wide.repeat(2)).await;
    assert_eq!(exit, 2, "{out}");
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(wide.replace('x', "xx").as_bytes()).unwrap();
    let (out, exit, _) = run_line(&format!("policy lint {} --kind session", file.path().display()), "").await;
    assert_eq!(exit, 2, "{out}");
    assert!(out.ends_with("Limit:  2048 characters\n"), "{out}");
}

#[tokio::test]
async fn policy_writes_return_warnings() {
    let arn = "arn:aws:iam::000000000001:policy/P";
    let control = "arn:aws:organizations::000000000001:policy/o-abcdefghij/service_control_policy/P";
    for line in [
        "policy create P --document -",
        &format!("policy version create {arn} --document -"),
        "user put-policy u --policy-name P --document -",
        "role create r --trust -",
        "role trust r --trust -",
        "role put-policy r --policy-name P --document -",
        "role assume r --policy -",
        "role assume r --policy - --export",
        "org policy create P --type scp --document -",
        &format!("org policy update {control} --document -"),
        "bus policy put b --document -",
        "queue policy put q --document -",
    ] {
        for (document, count) in [("in vain", 2), ("well", 0)] {
            let run = async |format: &str| {
                let arguments = CliArgs::try_parse_from(format!("bascule {line}{format}").split(' ')).unwrap();
                let (out, stderr) = (OutputCapture::default(), OutputCapture::default());
                let shown = arguments.output;
                let (ended, _) = run_on((&out, &stderr), arguments, document, Arc::new(|_| None)).await;
                (render_result(ended, shown), stderr.text())
            };
            let ((_, exit), stderr) = run("").await;
            assert_eq!((exit, stderr.lines().count()), (0, count), "{line}: {stderr}");
            if count > 0 {
                let expected =
                    "warning: Statement[0].Action: there is no action `events:PutEvent`\nnote: Statement[1].Action: ";
                assert!(stderr.starts_with(expected), "{line}: {stderr}");
            }
            if !line.ends_with("--export") {
                let ((out, exit), stderr) = run(" -o json").await;
                assert_eq!((exit, stderr.as_str()), (0, ""), "{line}");
                assert_eq!(out.matches("\"Code\": ").count(), count, "{line}: {out}");
            }
        }
    }
}

#[tokio::test]
async fn lint_reports_ineffective_policy_parts() {
    let statement = |rest: &str| {
        let allow = r#"{"Effect":"Allow","Action":"*","Resource":"*"}"#;
        format!(r#"{{"Version":"2012-10-17","Statement":[{allow},{{"Effect":"Deny",{rest}}}]}}"#)
    };
    let (bus, event) = ("arn:aws:events:eu-west-1:000000000001:event-bus/orders", r#""Action":"events:PutEvents""#);
    for (rest, strict, code, part) in [
        (format!(r#"{event},"Resource":"{bus}""#), 0, "", "is valid: identity policy, 2 statements"),
        (
            format!(r#"{event},"Resource":"{bus} ""#),
            1,
            "BLANK_AT_END",
            "warning: Statement[1].Resource: no resource can have",
        ),
        (
            r#""Action":"events:PutEvnt","Resource":"*""#.to_owned(),
            1,
            "ACTION_UNKNOWN",
            "did you mean `events:PutEvents`?",
        ),
        (
            r#""Action":"s3:*","Resource":"*""#.to_owned(),
            0,
            "SERVICE_UNKNOWN",
            "note: Statement[1].Action: Bascule has no",
        ),
    ] {
        let document = statement(&rest);
        let (out, exit, seen) = run_line("policy lint -", &document).await;
        assert_eq!((exit, seen.len()), (0, 0), "{out}");
        assert!(out.contains(part), "{out}");
        let (out, exit, _) = run_line("policy lint - --strict -o jsonl", &document).await;
        assert_eq!(exit, strict, "{out}");
        assert!(out.starts_with(r#"{"Result":true,"#), "{out}");
        assert_eq!(out.contains("\"Warnings\""), !code.is_empty(), "{out}");
        assert!(out.contains(code), "{out}");
    }
}
