//! Tests `bascule pipe`, pipes in folders, and what `event explain` says about their records.

use std::fs;

use anyhow::Context as _;
use bascule_tests::Outcome;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::receiver::{Receiver, SECRET, SignatureCheck};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use serde_json::{Value, json};

use super::full_export::terminal;
use super::schemas::{answer, check, steps};
use super::terminal::Terminal;

const SQS: &str = "arn:aws:sqs:us-east-1:000000000000";

async fn status_when(terminal: &Terminal, pipe: &str, health: &str) -> Outcome<Value> {
    let line = format!("pipe status {pipe} -o json");
    until("the pipe has that health", WAIT_TIMEOUT, async || {
        let status: Value = serde_json::from_str(&terminal.run(&line, "")?.output)?;
        Ok((status["Health"] == health).then_some(status))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_manage_pipes() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let terminal = terminal(&daemon)?;
    let create = r#"pipe create p --source in --target out --create-role --filter {"body":{"n":[1]}} --tag a=b"#;
    check(
        &terminal,
        &[
            ("queue create in", 0, "created"),
            ("queue create out", 0, "created"),
            ("pipe create p --source in --target out", 2, "--role-arn"),
            ("pipe create p --source postgres://me:secret@localhost/d --target out --create-role", 2, "no login"),
            ("pipe create * --source in --target out --create-role", 2, "not a name"),
            (&format!("{create} --batch-size 99999"), 3, "99999"),
            ("role list", 0, "no roles"),
            (&format!("{create} --input-template <$.body.n>"), 0, "role `pipes-out-"),
            (create, 3, "exists"),
            ("pipe list", 0, &format!("{SQS}:in")),
            ("pipe describe none", 3, "bascule pipe list"),
            ("pipe update p", 2, "--target"),
            ("pipe update p --source out", 2, "--source"),
            (r#"queue send in --body {"n":2}"#, 0, ""),
            (r#"queue send in --body {"n":1}"#, 0, ""),
        ],
    )?;
    assert_eq!(answer(&terminal, "queue receive out --wait 20", 0)?["Messages"][0]["Body"], "1");
    check(
        &terminal,
        &[
            ("pipe status p", 0, "Delivered:"),
            ("pipe stop p", 0, "pipe `p` stopped"),
            ("pipe status p", 0, "pipe `p`: STOPPED"),
            ("pipe update p --filter= --input-template= --max-concurrency 2", 0, "changed"),
            ("pipe update p --target bus/default --create-role", 0, "role `pipes-default-"),
            ("pipe start p", 0, "started"),
        ],
    )?;
    let repeated = r#"pipe update p --validate-only --filter {"body":[1],"body":[2]}"#;
    let warnings = answer(&terminal, repeated, 0)?["Warnings"].to_string();
    assert!(warnings.contains("FIELD_REPLACED") && !warnings.contains("IMPOSSIBLE"), "{warnings}");
    let it = answer(&terminal, "pipe describe p", 0)?;
    let found =
        json!([it["FilterCriteria"]["Filters"][0], it["InputTemplate"], it["MaxConcurrency"], it["DesiredState"]]);
    assert_eq!(found, json!([null, null, 2, "RUNNING"]), "{it}");
    let role = it["RoleArn"].as_str().and_then(|arn| arn.rsplit('/').next()).context("no role")?;
    let shown = answer(&terminal, &format!("role show {role}"), 0)?.to_string();
    assert!(
        shown.contains(":pipe/p") && shown.contains("sqs:DeleteMessage") && shown.contains("kms:ViaService"),
        "{shown}"
    );
    assert!(!shown.replace(":key/*", "").contains('*'), "{shown}");
    check(&terminal, &[(&format!("role delete-policy {role} --policy-name invoke"), 0, "")])?;
    status_when(&terminal, "p", "BLOCKED").await?;
    check(&terminal, &[("pipe status p", 1, "why:"), ("pipe delete p", 0, "deleted"), ("pipe list", 0, "no pipes")])
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_pushes_a_queue_to_a_url_and_a_failing_record_is_explained() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (terminal, receiver) = (terminal(&daemon)?, Receiver::start(&daemon)?);
    let push = |path: &str| format!("pipe push jobs --url {}", receiver.url(path));
    fs::write(terminal.path("secret"), SECRET)?;
    let signed = |path: &str| format!("{} --signing-secret-file {}", push(path), terminal.path("secret").display());
    check(
        &terminal,
        &[
            ("encryption-key create k", 0, "created"),
            ("queue create jobs --kms-key-identifier k", 0, "created"),
            ("pipe push jobs --url ftp://localhost", 3, "InvocationEndpoint"),
            (&format!("{} --max-concurrency 999", push("/ok/plain")), 3, "999"),
            ("connection list", 0, "no connections"),
            ("role list", 0, "no roles"),
            (&push("/ok/plain"), 0, "destination `pipe-push-jobs` created"),
            (&push("/ok/plain"), 0, "already has these settings"),
            ("destination list", 0, "100000"),
            ("pipe push other --name push-jobs --url https://localhost/", 2, "another source"),
            ("connection create pipe-theirs --no-login", 0, "created"),
            (&format!("{} --name theirs", push("/ok/plain")), 2, "did not create it"),
            ("queue send jobs --body hello", 0, ""),
        ],
    )?;
    let arrival =
        async |path: &str| until("the message arrives", WAIT_TIMEOUT, async || Ok(receiver.at(path)?.pop())).await;
    assert_eq!(arrival("/ok/plain").await?.body, "hello");
    check(
        &terminal,
        &[
            (&signed("/ok/signed"), 0, "login of connection"),
            (&push("/ok/signed"), 0, "already has these settings"),
            (&push("/ok/elsewhere"), 2, "has a login for another URL"),
            (r#"queue send jobs --body {"n":1}"#, 0, ""),
        ],
    )?;
    let request = arrival("/ok/signed").await?;
    assert_eq!((request.body.as_str(), request.signature), (r#"{"n":1}"#, SignatureCheck::Valid));

    check(&terminal, &[(&signed("/status/500"), 0, "changed"), ("queue send jobs --body late", 0, "")])?;
    let status = status_when(&terminal, "push-jobs", "RETRYING").await?;
    let [name, id] = ["Name", "EventId"].map(|key| status["FailingRecords"][0][key].as_str().unwrap_or("none"));
    check(
        &terminal,
        &[
            ("pipe status push-jobs", 0, name),
            (&format!("event explain {id}"), 0, "in the pipe `push-jobs`"),
            (&format!("event explain {name}"), 0, "500"),
            (&format!("event explain {name} --pipe push-jobs -o json"), 0, "HELD_BY_PIPE"),
            ("event explain other --pipe push-jobs", 1, "none of its failing records"),
            ("event explain 00000000-0000-4000-8000-000000000000", 1, "These buses were asked"),
        ],
    )
}

/// The pipe stays stopped, so no database is needed.
#[test]
fn one_command_sets_up_an_outbox() -> Outcome {
    check(
        &Terminal::open()?,
        &[
            ("pipe outbox-sql", 0, r#"GRANT SELECT, DELETE ON "bascule_outbox" TO "bascule";"#),
            ("pipe outbox-sql --table shop.sent --user relay -o json", 0, "GRANT USAGE ON SCHEMA"),
            ("pipe outbox-sql --table a;b", 2, "--table"),
        ],
    )?;
    let daemon = Daemon::start(&Options::small())?;
    let terminal = terminal(&daemon)?;
    fs::write(terminal.path("password"), "hunter2\n")?;
    let source = "--source postgres://localhost:5432/shop --stopped";
    let outbox = format!("pipe outbox o {source} --user relay --password-file {}", terminal.path("password").display());
    check(
        &terminal,
        &[
            (&format!("pipe outbox o {source}"), 2, "--connection"),
            (&outbox.replace("/shop", ""), 3, "Source"),
            ("connection list", 0, "no connections"),
            (&outbox, 0, "connection `pipe-o` created"),
            (&outbox, 0, "already has these settings"),
            (&format!("{outbox} --table other"), 2, "cannot be changed"),
            ("bus create shop", 0, "created"),
            (&format!("{outbox} --bus shop"), 0, "role `pipes-shop-"),
            (&format!("pipe outbox second {source} --table other --connection pipe-o"), 0, "pipe `second` created"),
            ("pipe list --connection-arn pipe-o", 0, "second"),
            ("pipe status o", 0, "STOPPED"),
        ],
    )?;
    let said = terminal.expect_exit(&outbox, 0)?.output;
    assert!(!said.contains("hunter2") && !said.contains("until"), "{said}");
    Ok(())
}

const FOLDER: &str = "
Queues: [{Name: in.fifo}, {Name: failed}]
Connections: [{Name: c, AuthParameters: {NoLogin: true}}]
Roles:
- RoleName: r
  AssumeRolePolicyDocument: {Statement: {Effect: Allow, Action: 'sts:AssumeRole', Principal: {Service: pipes.amazonaws.com}}}
EventBus: {Name: b, Rules: [{Name: all, EventPattern: {source: [shop]}}]}
Pipes:
- {Name: p, Source: 'SQS:in.fifo', COMMON, FilterCriteria: {Filters: [{Pattern: {body: {n: [1]}}}]}}
- {Name: t, Source: 'postgres://localhost:5432/d', COMMON, ConnectionArn: 'EVENTS:connection/c', DeadLetterQueueArn: 'SQS:failed'}
";

#[test]
fn a_folder_holds_pipes() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let terminal = terminal(&daemon)?;
    let (folder, export) = (terminal.path("folder"), terminal.path("export"));
    fs::create_dir(&folder)?;
    let write = |from: &str, to: &str| {
        let common = "Target: 'EVENTS:event-bus/b', RoleArn: 'arn:aws:iam::000000000000:role/r', DesiredState: STOPPED";
        let text = FOLDER.replace(from, to).replace("COMMON", common).replace("SQS:", &format!("{SQS}:"));
        fs::write(folder.join("all.yaml"), text.replace("EVENTS:", "arn:aws:events:us-east-1:000000000000:"))
    };
    let (plan, apply) = (format!("plan {}", folder.display()), format!("apply {}", folder.display()));
    write("pipes.amazonaws", "events.amazonaws")?;
    check(&terminal, &[(&plan, 3, "does not let pipes.amazonaws.com")])?;
    write("", "")?;
    let planned = steps(&terminal, &plan)?;
    assert!(planned.ends_with(&["create b/all", "create p", "create t"].map(str::to_owned)), "{planned:?}");
    assert_eq!(steps(&terminal, &apply)?, planned);
    for (from, to, expected) in [
        ("{body: {n: [1]}}", r#"'{ "body": { "n": [1] } }'"#, &[][..]),
        ("Name: t,", "Name: t, Table: bascule_outbox, MaximumRetryAttempts: 185,", &[]),
        ("Name: t,", "Name: t, MaximumRetryAttempts: 0,", &["update t"]),
        (", FilterCriteria: {Filters: [{Pattern: {body: {n: [1]}}}]}", "", &["update p", "update t"]),
        (", DeadLetterQueueArn: 'SQS:failed'", "", &["update p", "update t"]),
    ] {
        write(from, to)?;
        assert_eq!(steps(&terminal, &apply)?, expected, "{from} {to}");
        assert!(steps(&terminal, &plan)?.is_empty(), "{from} {to}");
    }
    for (from, to, expected) in [
        ("Name: t,", "Name: t, Table: other,", "Table"),
        ("localhost", "me:secret@localhost", "no login"),
        ("Name: p,", "Name: p, MaximumRetryAttempts: 1,", "needs `DeadLetterQueueArn`"),
        ("n: [1]", "n: 1", "`Pattern`"),
    ] {
        write(from, to)?;
        check(&terminal, &[(&plan, 2, expected)])?;
    }
    check(&terminal, &[(&format!("export {}", export.display()), 0, "pipes.yaml")])?;
    assert!(steps(&terminal, &format!("plan {} --prune", export.display()))?.is_empty());
    Ok(())
}

const TEMPLATE: &str = "Transform: AWS::Serverless-2016-10-31
Resources:
  Jobs: {Type: AWS::SQS::Queue}
  Worker:
    Type: AWS::Serverless::Function
    Properties:
      FunctionName: worker
      Events: {Job: {Type: SQS, Properties: {Queue: !GetAtt Jobs.Arn, BatchSize: 5, Enabled: false}}}
";

/// The pipe stays stopped, so nothing is sent to AWS.
#[test]
fn an_imported_mapping_can_be_applied() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let terminal = terminal(&daemon)?;
    let (template, folder) = (terminal.path("template.yaml"), terminal.path("folder"));
    fs::write(&template, TEMPLATE)?;
    let aws =
        "--source-account 111122223333 --aws-access-key-id AKIAIOSFODNN7EXAMPLE --aws-endpoint https://localhost:1";
    let import = format!("import aws {} {aws} --out {}", template.display(), folder.display());
    check(&terminal, &[(&import, 0, "it becomes the pipe `WorkerJob`")])?;
    let connections = fs::read_to_string(folder.join("connections.yaml"))?;
    let variable = connections.split_once("Env: ").and_then(|(_, rest)| rest.split(['\n', '}']).next());
    let variable = variable.with_context(|| connections.clone())?;
    let terminal = terminal.with(variable, "a-secret-access-key");
    let planned = steps(&terminal, &format!("plan {}", folder.display()))?;
    assert_eq!(steps(&terminal, &format!("apply {}", folder.display()))?, planned);
    assert!(steps(&terminal, &format!("plan {}", folder.display()))?.is_empty());
    check(&terminal, &[("pipe describe WorkerJob", 0, "function:worker")])
}
