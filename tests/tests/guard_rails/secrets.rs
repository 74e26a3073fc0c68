//! Tests that secrets in names, tags and descriptions are refused and never repeated.

use std::fs;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::CreateJoinTokenRequest;
use bascule_api::iam::v1::AssumeRoleRequest;
use bascule_api::status::Refusal;
use bascule_api::v1::{CreateEventBusRequest, DescribeEventBusRequest};
use bascule_tests::Outcome;
use bascule_tests::binaries::Program;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{TestPrincipals, allow, trust};
use bascule_tests::released::ReleasedBinaries;

use crate::operator::shell::{contains, sh};

const PART: &str = "q7XkZ2mWv";
const PATTERN: &str = r#"{"source":["shop"]}"#;

fn token() -> String {
    format!("ghp_{}", PART.repeat(4))
}

/// Runs the CLI with the token in `$S`, a pattern in `$P` and a queue's ARN in `$Q`.
fn bascule(node: &Daemon, line: &str, exit: i32) -> Outcome<String> {
    sh(node, &format!("S={} P='{PATTERN}' Q=arn:aws:sqs:us-east-1:000000000000:q; bascule {line}", token()), exit)
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_are_refused_and_appear_in_no_error_log_or_audit_record() -> Outcome {
    let node = Daemon::start(&Options::default().set("log.level=debug"))?;
    let principals = TestPrincipals::of(&node).await?;
    principals.operator().queued("q", PATTERN).await?;
    for (line, field) in [
        ("bus create ci-$S", "Name"),
        ("bus create b --description \"use $S\" -o json", "Description"),
        ("bus create b --tag $S=x --validate-only", "Tags.Key"),
        ("bus update default --description $S", "Description"),
        ("rule put $S --pattern $P", "Name"),
        ("rule put q --pattern $P --tag k=$S", "Tags.Value"),
        ("target put --rule q --id $S --arn $Q", "Targets.Id"),
        ("queue create $S", "Name"),
        ("user create $S", "UserName"),
        ("encryption-key create k --description $S", "Description"),
    ] {
        let output = bascule(&node, line, 3)?;
        contains(&output, &format!("{field} seems to contain a GitHub token"))?;
        ensure!(!output.contains(PART), "{line}: {output}");
    }
    let stranger = principals.user("stranger", &allow("events:ListRules", "*")).await?;
    let create = CreateEventBusRequest { name: token(), ..Default::default() };
    let denied = stranger.session().event_buses().create_event_bus(create).await.err();
    let describe = DescribeEventBusRequest { name: token(), ..Default::default() };
    let missing = principals.operator().session().event_buses().describe_event_bus(describe).await.err();
    let mut texts = vec![fs::read_to_string(node.log_path())?, bascule(&node, "audit lookup -o json", 0)?];
    for status in [denied, missing] {
        texts.push(format!("{:?}", Refusal::from_status(&status.context("the call succeeded")?)?));
    }
    for text in texts {
        ensure!(text.contains("[REDACTED]") && !text.contains(PART), "{text}");
    }
    bascule(&node, "export exported && ! grep -r $S exported", 0)?;
    principals.operator().put_one(entry("shop", "t", &format!(r#"{{"name":"{}"}}"#, token()))).await?;
    contains(&principals.operator().drain_at_least("q", 1).await?[0].body, &token())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clusters_own_keys_and_tokens_are_recognized() -> Outcome {
    let node = Daemon::start(&Options::default().set("listen.peer=127.0.0.1:0"))?;
    let client = Client::operator(&node).await?;
    let role_arn = client.role("r", &trust(r#"{"AWS":"000000000000"}"#), &allow("events:ListRules", "*")).await?;
    let assume = AssumeRoleRequest { role_arn, role_session_name: "me".to_owned(), ..Default::default() };
    let join = CreateJoinTokenRequest { zone: "b".to_owned(), ..Default::default() };
    for (description, kind) in [
        (fs::read_to_string(node.home().join("keys/root.key"))?, "a Bascule key"),
        (fs::read_to_string(node.pki().join("server.key"))?, "a private key"),
        (client.session().sessions().assume_role(assume).await?.into_inner().session_token, "a session token"),
        (client.session().cluster().create_join_token(join).await?.into_inner().token, "a Bascule join token"),
    ] {
        let request = CreateEventBusRequest { name: "b".to_owned(), description, ..Default::default() };
        contains(client.session().event_buses().create_event_bus(request).await.err().context(kind)?.message(), kind)?;
    }
    Ok(())
}

#[test]
fn resources_that_already_hold_a_secret_stay_usable() -> Outcome {
    let name = "guard_rails::secrets::resources_that_already_hold_a_secret_stay_usable";
    let Some(released) = ReleasedBinaries::find(name)? else { return Ok(()) };
    let mut node = Daemon::start(&Options::default().binary(&released.basculed))?;
    let run = |node: &Daemon, lines: &[&str]| lines.iter().try_for_each(|line| bascule(node, line, 0).map(drop));
    let repeatable = [
        "bus update $S --description a-$S",
        "rule put $S --bus $S --pattern $P --description b-$S",
        "target put --rule $S --bus $S --id c-$S --arn $Q",
        "user update $S --description d-$S",
    ];
    run(&node, &["bus create $S", "user create $S"])?;
    run(&node, &repeatable)?;
    node.run_program(&Program::Daemon.find()?);
    node.restart()?;
    run(&node, &repeatable)?;
    contains(&bascule(&node, "bus update $S --description new-$S", 3)?, "a GitHub token")?;
    run(
        &node,
        &["target remove --rule $S --bus $S --id c-$S", "rule delete $S --bus $S", "bus delete $S", "user delete $S"],
    )
}
