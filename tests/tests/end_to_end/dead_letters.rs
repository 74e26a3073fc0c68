//! Keeping, redriving and purging dead letters, and who may read their events.
//!
//! In: targets that fail.
//! Out: what they get after a redrive, and what stays behind.
//! Never: reads the daemon's tables.

mod many;
mod queues;

use bascule_api::admin::v1::ListDeadLettersRequest;
use bascule_api::iam::v1::AttachUserPolicyRequest;
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, reason, signing, target};
use bascule_tests::command::{run, run_json};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::TestPrincipals;
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::WAIT_TIMEOUT;
use serde_json::Value;

/// The start of a queue's ARN. A delivery to a queue that does not exist becomes a dead letter at once.
const SQS: &str = "arn:aws:sqs:us-east-1:000000000000";

/// Runs commands that are separated by `; `, and returns the output of the last.
fn cli(daemon: &Daemon, lines: &str) -> Outcome<Value> {
    lines.split("; ").try_fold(Value::Null, |_, line| run_json(daemon, &line.split(' ').collect::<Vec<_>>()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redrive_reaches_only_the_target_that_failed() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let receiver = Receiver::start(&daemon)?;
    receiver.behave("/ok", "/status/400")?;
    let hook = client.destination("hook", &receiver.url("/ok"), signing()).await?;
    client.rule("", "r", r#"{"source":["test"]}"#).await?;
    client.targets("", "r", vec![target("hook", &hook), target("other", &client.queue("other").await?)]).await?;
    let mut ids = Vec::new();
    for _ in 0..4 {
        ids.extend(client.put(vec![entry("test", "t", "{}"); 10]).await?);
    }
    client.settled("", "r", WAIT_TIMEOUT).await?;
    // Returns how many were redriven, and how many dead letters exist afterwards.
    let redrive = async |args: &[&str]| -> Outcome<(u64, usize)> {
        let report = run_json(&daemon, &[&["dead-letter", "redrive"], args].concat())?;
        client.settled("", "r", WAIT_TIMEOUT).await?;
        Ok((report["RedrivenCount"].as_u64().unwrap(), client.dead_letters("").await?.len()))
    };
    assert_eq!(redrive(&["--all"]).await?, (40, 40), "the target still fails");
    receiver.behave("/ok", "/ok")?;
    assert_eq!(redrive(&["--all", "--validate-only"]).await?, (40, 40));
    assert_eq!(redrive(&["--reason", "TIMEOUT"]).await?, (0, 40));
    assert_eq!(redrive(&[&ids[0], &ids[39]]).await?, (2, 38));
    let calls: Vec<_> = receiver.records()?.into_iter().filter(|call| call.event_id == ids[0]).collect();
    assert_eq!(calls.len(), 3);
    assert_eq!((&calls[0].body, &calls[0].headers["webhook-id"]), (&calls[2].body, &calls[2].headers["webhook-id"]));
    assert_eq!(run(&daemon, &["dead-letter", "redrive", &ids[0]])?.code, Some(1), "it was already delivered");
    let new = client.queue("new").await?;
    client.targets("", "r", vec![target("hook", &new)]).await?;
    assert_eq!(redrive(&[&ids[1]]).await?, (1, 37), "dead letters follow their target to another ARN");
    cli(&daemon, "target remove --rule r --id hook")?;
    client.targets("", "r", vec![target("hook", &new)]).await?;
    assert_eq!(run(&daemon, &["dead-letter", "redrive", "--all"])?.code, Some(1), "the target was replaced");
    assert_eq!(redrive(&["--reason", "SDK_CLIENT_ERROR", "--fallback-target", "hook"]).await?, (37, 0));
    assert_eq!((client.drain("new").await?.len(), client.drain("other").await?.len()), (38, 40));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_auditor_lists_dead_letters_only_without_events() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let auditor = TestPrincipals::of(&daemon).await?.user("auditor", "").await?;
    let attach = AttachUserPolicyRequest {
        user_name: "auditor".to_owned(),
        policy_arn: "arn:aws:iam::aws:policy/BasculeAuditor".to_owned(),
        ..Default::default()
    };
    client.session().users().attach_user_policy(attach).await?;
    let mut stub = auditor.session().dead_letters();
    stub.list_dead_letters(ListDeadLettersRequest { omit_event: true, ..Default::default() }).await?;
    assert_eq!(reason(&stub.list_dead_letters(ListDeadLettersRequest::default()).await.unwrap_err()), "ACCESS_DENIED");
    Ok(())
}
