//! Tests the logins to AWS and to brokers over the CLI and in folders, and the claims of AWS accounts.

use std::fs;

use anyhow::ensure;
use bascule_api::v1::TokenAuthorization;
use bascule_api::v1::connection_authorization::Method;
use bascule_tests::binaries::Program;
use bascule_tests::certificates::TestCertificates;
use bascule_tests::client::{Client, secret};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::receiver::Receiver;
use bascule_tests::released::{Release, ReleasedBinaries};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, audit, command};

use super::{AWS, HIDDEN, hook, peer, put_and_see, says, start};

const KEY: &str = "--aws-access-key-id AKIAEXAMPLE --aws-secret-access-key-file ~/secret";
const AT: &str = "arn:aws:events:us-east-1:000000000000";

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_gets_a_token_or_no_login() -> Outcome {
    let daemon = start(&Options::small())?;
    let (receiver, client) = (Receiver::start(&daemon)?, Client::operator(&daemon).await?);
    hook(&client, &receiver, Method::Token(TokenAuthorization { token: secret("t0ken") }), "/ok").await?;
    let record = put_and_see(&client, &receiver, "/ok").await?;
    assert_eq!(record.headers.get("authorization").map(String::as_str), Some("Bearer t0ken"));
    says(&daemon, "connection update hook --no-login", true, "NONE")?;
    assert_eq!(put_and_see(&client, &receiver, "/ok").await?.headers.get("authorization"), None);

    says(&daemon, &format!("connection update hook {AWS} {KEY}"), false, "cannot use a login of type AWS")?;
    says(&daemon, &format!("connection create aws {AWS} {KEY}"), true, "AWS")?;
    let update = format!("destination update hook --connection-arn {AT}:connection/aws");
    says(&daemon, &update, false, "cannot use a login of type AWS")
}

#[tokio::test(flavor = "multi_thread")]
async fn claims_are_unique_and_keep_their_targets() -> Outcome {
    let daemon = start(&Options::small())?;
    let with = |from: &str, to: &str| format!("{} {KEY}", AWS.replace(from, to));
    let (create, update) = ("connection create new", "connection update all");
    let topic = "arn:aws:sns:eu-west-1:111122223333:t";
    for (line, succeeds, part) in [
        (format!("{create} {}", with("eu-west-1", "eu-west-1.example.com")), false, "an AWS region"),
        (format!("{create} {}", with("111122223333", "1111")), false, "12 digits"),
        (format!("{create} {}", with("//", "//u:s3cret@")), false, "without a user"),
        (format!("{create} {AWS} {KEY} --aws-service s3"), false, "execute-api"),
        (format!("{create} {AWS} {KEY} --parameter header:a=b"), false, "sends no parameters"),
        (format!("{create} {AWS}"), false, "--aws-access-key-id"),
        (format!("{create} --no-login --aws-region eu-west-1"), false, "--aws-region"),
        (format!("{create} {AWS} --aws-role-arn arn:aws:iam::999999999999:role/r"), false, "a role of the AWS account"),
        (format!("{create} {AWS} --aws-node-credentials"), false, "delivery.lend_aws_credentials"),
        (format!("connection create all {AWS} {KEY} --allow-all-rules"), true, "AKIAEXAMPLE"),
        (format!("{create} {AWS} {KEY}"), false, "as connection `all`"),
        (format!("connection create some {AWS} {KEY} --aws-service sqs,lambda"), true, "lambda"),
        (format!("{create} {AWS} {KEY} --aws-service lambda"), false, "as connection `some`"),
        (format!("connection update some {AWS} {KEY}"), false, "as connection `all`"),
        (r#"rule put r --pattern {"source":["none"]}"#.to_owned(), true, ""),
        (format!("target put --rule r --id t --arn {topic}"), true, ""),
        (format!("{update} {}", with("eu-west-1", "eu-west-2")), false, topic),
        (format!("{update} {}", with("1111", "4444")), false, topic),
        (format!("{update} {AWS} {KEY} --aws-service kinesis"), false, topic),
        (format!("{update} --no-login"), false, topic),
        ("connection delete all".to_owned(), false, "target `t` of rule `r`"),
        ("connection deauthorize all".to_owned(), true, "111122223333"),
        (format!("{create} {AWS} {KEY}"), false, "as connection `all`"),
        (format!("{update} {AWS} {KEY} --aws-service sns"), true, "sns"),
        ("target remove --rule r --id t".to_owned(), true, ""),
        (format!("{update} {}", with("eu-west-1", "eu-west-2")), true, "eu-west-2"),
        ("connection delete all".to_owned(), true, ""),
    ] {
        says(&daemon, &line, succeeds, part)?;
    }
    daemon.end()
}

/// Creates one connection of each login. Returns their secrets by the variables that an export names.
fn create_all(daemon: &Daemon) -> Outcome<Vec<(&'static str, String)>> {
    let (client, seed) = (TestCertificates::of(daemon)?.known("client")?, format!("{:A<58}", "SU"));
    fs::write(daemon.home().join("user.creds"), format!("eyJ.{HIDDEN}.c\n\n{seed}\n"))?;
    fs::write(daemon.home().join("client.pem"), [client.cert, client.key.clone()].concat())?;
    let role = "--aws-role-arn arn:aws:iam::111122223333:role/r";
    let tls = "--tls-ca-file ~/pki/authority.pem --tls-certificate-file ~/client.pem --tls-key-file ~/client.pem";
    for line in [
        format!("key {AWS} {KEY} --aws-session-token-file ~/secret --allow-rule orders/*"),
        format!("role {AWS}/ {role} --aws-service sqs,lambda"),
        format!("node {AWS} --aws-node-credentials --aws-service sns"),
        "token --token-file ~/secret".to_owned(),
        "own --role-token-audience https://hook.test".to_owned(),
        "nats --nkey-file ~/user.creds".to_owned(),
        format!("tls --no-login {tls} --tls-server-name hook.test"),
    ] {
        says(daemon, &format!("connection create {line}"), true, "AUTHORIZED")?;
    }
    let hidden = || HIDDEN.to_owned();
    Ok(vec![
        ("KEY_SECRET_ACCESS_KEY", hidden()),
        ("KEY_SESSION_TOKEN", hidden()),
        ("TOKEN_TOKEN", hidden()),
        ("NATS_NKEY_SEED", seed),
        ("NATS_USER_JWT", format!("eyJ.{HIDDEN}.c")),
        ("TLS_TLS_KEY", String::from_utf8(client.key)?),
    ])
}

#[tokio::test(flavor = "multi_thread")]
async fn every_login_survives_an_export_and_shows_no_secret() -> Outcome {
    // A node that lends its credentials needs a source for them. This one is never asked.
    let options = Options::small()
        .set("delivery.lend_aws_credentials=000000000000")
        .environment("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("http://{}/", peer()));
    let daemon = start(&options)?;
    let secrets = create_all(&daemon)?;
    says(&daemon, "connection list", true, "WEB_IDENTITY")?;
    says(&daemon, "export ~/folder", true, "BASCULE_SECRET_TLS_TLS_KEY")?;
    let client = Client::operator(&daemon).await?;
    let records = until("the records", WAIT_TIMEOUT, async || {
        let records = audit::lookup(client.session(), &[("EventName", "CreateConnection")]).await?;
        Ok((records.len() == 7).then(|| format!("{records:?}")))
    });
    let records = records.await?;
    ensure!(records.contains("111122223333"), "{records}");
    ensure!([HIDDEN, "SUAAAA", "BEGIN"].iter().all(|secret| !records.contains(secret)), "{records}");

    let file = daemon.home().join("folder/connections.yaml");
    let exported = fs::read_to_string(&file)?;
    ensure!(!exported.contains(HIDDEN) && !exported.contains("PRIVATE"), "{exported}");
    let folder = daemon.home().join("folder").to_string_lossy().into_owned();
    let steps = || anyhow::Ok(command::run_json(&daemon, &["plan", &folder])?["Steps"].as_array().map_or(0, Vec::len));
    ensure!(steps()? == 0, "{exported}");
    for name in ["key", "role", "node", "token", "own", "nats", "tls"] {
        says(&daemon, &format!("connection delete {name}"), true, "")?;
    }
    let plan = command::run(&daemon, &["plan", &folder])?;
    ensure!(plan.output.contains("the node's own AWS credentials") && !plan.output.contains("INVALID"), "{plan:?}");
    let mut with_files = exported.clone();
    for (name, value) in secrets {
        fs::write(daemon.home().join(name), value)?;
        with_files = with_files.replace(&format!("Env: BASCULE_SECRET_{name}\n"), &format!("File: ../{name}\n"));
    }
    fs::write(&file, with_files)?;
    says(&daemon, "apply ~/folder", true, "")?;
    says(&daemon, "export ~/again", true, "")?;
    assert_eq!(fs::read_to_string(daemon.home().join("again/connections.yaml"))?, exported);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_knows_which_connection_a_target_needs() -> Outcome {
    let daemon = start(&Options::small())?;
    let folder = daemon.home().join("folder");
    fs::create_dir(&folder)?;
    says(&daemon, r#"rule put r --pattern {"source":["none"]}"#, true, "")?;
    let rule =
        "{Name: r, EventPattern: {source: [none]}, Targets: [{Id: t, Arn: 'arn:aws:sns:eu-west-1:111122223333:t'}]}";
    fs::write(folder.join("bus.yaml"), format!("EventBus: {{Name: default, Rules: [{rule}]}}"))?;
    says(&daemon, "plan ~/folder", false, "No connection reaches")?;
    says(&daemon, "plan ~/folder", false, "Add `--allow-all-rules`")?;
    let key = "AccessKey: {AccessKeyId: id, SecretAccessKey: {File: ../secret}}";
    let aws = format!("{{AccountId: '111122223333', Region: eu-west-1, Endpoint: 'http://{}', {key}}}", peer());
    fs::write(folder.join("aws.yaml"), format!("Connections: [{{Name: aws, AuthParameters: {{Aws: {aws}}}}}]"))?;
    says(&daemon, "plan ~/folder", true, "depends on earlier steps")?;
    says(&daemon, "apply ~/folder", true, "")?;
    fs::remove_file(folder.join("aws.yaml"))?;
    says(&daemon, "apply ~/folder --prune", true, "")?;
    says(&daemon, "connection describe aws", true, "111122223333")
}

#[tokio::test(flavor = "multi_thread")]
async fn new_settings_wait_for_the_end_of_an_upgrade() -> Outcome {
    let name = "targets::connections::logins::new_settings_wait_for_the_end_of_an_upgrade";
    for release in [Release::V0_1, Release::V0_2] {
        let Some(released) = ReleasedBinaries::of(release, name)? else { return Ok(()) };
        let mut daemon = start(&Options::small().binary(&released.basculed))?;
        daemon.run_program(&Program::Daemon.find()?);
        daemon.restart()?;
        only_level_2_takes_new_settings(&daemon)?;
        daemon.end()?;
    }
    Ok(())
}

fn only_level_2_takes_new_settings(daemon: &Daemon) -> Outcome {
    let old = "--basic-user u --basic-password-file ~/secret";
    let hook = format!("--connection-arn {AT}:connection/c --endpoint https://PEER/ --method POST");
    let put = "target put --rule r --id";
    says(daemon, &format!("connection create c {old}"), true, "BASIC")?;
    says(daemon, "connection update c --policy= --kms-key-identifier=", true, "BASIC")?;
    says(daemon, &format!("destination create d {hook}"), true, "")?;
    says(daemon, "destination update d --cloud-events off", true, "")?;
    says(daemon, r#"rule put r --pattern {"source":["none"]}"#, true, "")?;
    says(daemon, &format!("{put} t --arn {AT}:api-destination/d"), true, "")?;
    // Each line, whether it succeeds at level 2, and what it says then.
    let new = [
        (format!("connection update c {old} --tls-server-name hook.test"), true, "hook.test"),
        ("connection update c --no-login".to_owned(), true, "NONE"),
        ("connection update c --allow-all-rules".to_owned(), true, ""),
        ("connection update c --kms-key-identifier absent-key".to_owned(), false, "absent-key"),
        (format!("connection create aws {AWS} {KEY}"), true, "AWS"),
        ("target pause --rule r --id t".to_owned(), true, ""),
        ("target resume --rule r --id t".to_owned(), true, ""),
        ("target resend 00000000-0000-4000-8000-000000000000 --rule r --id t".to_owned(), false, "no readable copy"),
        ("target test --rule r --id t --validate-only".to_owned(), true, ""),
        (format!("{put} t --arn {AT}:api-destination/d --call-timeout-ms 200"), true, ""),
        (format!("service-destination create grpc/g --connection-arn {AT}:connection/c --address PEER"), true, ""),
        (format!("{put} g --arn arn:aws:bascule:us-east-1:000000000000:target/grpc/g"), true, ""),
        ("region link create eu-west-1 --endpoint PEER --validate-only".to_owned(), true, ""),
        ("bus update default --log-level error".to_owned(), true, "ERROR"),
        ("destination update d --cloud-events binary".to_owned(), true, "BINARY"),
        (format!("destination create e {hook} --cloud-events structured"), true, "STRUCTURED"),
    ];
    for (line, ..) in &new {
        says(daemon, line, false, "FEATURE_NOT_READY")?;
    }
    says(daemon, "bus update default --log-level off", true, "")?;
    says(daemon, "cluster upgrade finish", true, "")?;
    new.iter().try_for_each(|(line, succeeds, part)| says(daemon, line, *succeeds, part))
}
