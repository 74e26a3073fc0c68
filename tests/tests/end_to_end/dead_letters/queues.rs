//! The way from a target's dead-letter queue back to the target.

use bascule_api::admin::v1::{RedriveDeadLetterQueueRequest, RedriveDeadLetterQueueResponse};
use bascule_api::v1::{ScheduleTarget, Target};
use bascule_tests::Outcome;
use bascule_tests::browser::Browser;
use bascule_tests::client::{Client, dead_letters_to, entry, target};
use bascule_tests::command::run;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::ledger::read_event;
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::principals::{TestPrincipals, document};
use bascule_tests::schedules::{once, role};
use bascule_tests::wait::{WAIT_TIMEOUT, until};

use super::{SQS, cli};

fn request(validate_only: bool) -> RedriveDeadLetterQueueRequest {
    RedriveDeadLetterQueueRequest { queue_name: "dlq".to_owned(), all: true, validate_only, ..Default::default() }
}

async fn redrive(client: &Client, validate_only: bool) -> Outcome<RedriveDeadLetterQueueResponse> {
    let mut total = RedriveDeadLetterQueueResponse::default();
    loop {
        let request = RedriveDeadLetterQueueRequest { next_token: total.next_token.clone(), ..request(validate_only) };
        total.include(client.session().dead_letters().redrive_dead_letter_queue(request).await?.into_inner());
        if total.next_token.is_empty() {
            return Ok(total);
        }
    }
}

/// Waits until the queue `dlq` has this many dead letters that can be redriven.
async fn holds(client: &Client, count: u32) -> Outcome {
    let has_all = async || Ok((redrive(client, true).await?.redriven_count == count).then_some(()));
    until("the dead letters", WAIT_TIMEOUT, has_all).await
}

/// Gives the rule `r` the target `late`, whose queue is missing, with the dead-letter queue `dlq`.
async fn failing_target(client: &Client) -> Outcome {
    let dlq = client.queue("dlq").await?;
    client.rule("", "r", r#"{"source":["test"]}"#).await?;
    let late = Target { dead_letter_config: dead_letters_to(&dlq), ..target("late", &dlq.replace(":dlq", ":late")) };
    client.targets("", "r", vec![late]).await.map(drop)
}

async fn bodies(client: &Client, queue: &str, count: usize) -> Outcome<Vec<String>> {
    Ok(client.drain_at_least(queue, count).await?.into_iter().map(|message| message.body).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_real_dead_letters_return_and_only_to_the_target_that_failed() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    failing_target(&client).await?;
    let put = format!("target put --rule r --dead-letter-arn {SQS}:dlq --input-path $.detail --id late --arn {SQS}");
    cli(&daemon, &format!("{put}:late"))?;
    client.targets("", "r", vec![target("other", &client.queue("other").await?)]).await?;
    let ids = client.put(vec![entry("test", "t", r#"{"n":1}"#); 4]).await?;
    holds(&client, 4).await?;
    assert_eq!(redrive(&client, false).await?.redriven_count, 4, "it ends although the target fails again");
    holds(&client, 4).await?;
    assert!(run(&daemon, &["queue", "move", "start", "dlq"])?.errors.contains("dead-letter redrive --queue dlq"));

    let real = client.receive("dlq", Some(0)).await?.remove(0);
    let copied = ["RULE_ARN", "TARGET_ARN", "ERROR_CODE"].map(|it| format!("--attribute {it}={}", real.attributes[it]));
    cli(&daemon, &format!("queue create late; queue send dlq --body {} {}", real.body, copied.join(" ")))?;
    assert_eq!(cli(&daemon, &format!("dead-letter redrive {}", ids[0]))?["RedrivenCount"], 1);
    assert_eq!(bodies(&client, "late", 1).await?, [r#"{"n":1}"#]);

    cli(&daemon, &format!("queue create new; target remove --rule r --id late; {put}:new"))?;
    let kept = redrive(&client, false).await?;
    assert_eq!((kept.redriven_count, kept.missing_target_count, kept.other_message_count), (0, 3, 1));
    let ran = run(&daemon, &["dead-letter", "redrive", "--queue", "dlq", "--all", "--fallback-target", "late"])?;
    assert_eq!(ran.code, Some(1), "the forged message stays: {ran:?}");
    assert_eq!((bodies(&client, "new", 3).await?.len(), bodies(&client, "other", 4).await?.len()), (3, 4));
    assert_eq!(client.drain("dlq").await?.iter().map(|it| it.receive_count).collect::<Vec<_>>(), [1]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redrive_needs_the_rights_on_each_target_and_key() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    failing_target(&client).await?;
    cli(&daemon, "encryption-key create bus; bus update default --kms-key-identifier bus")?;
    cli(&daemon, "encryption-key create queue; queue update dlq --kms-key-identifier queue")?;
    client.put_one(entry("test", "t", "{}")).await?;
    let run = ScheduleTarget {
        arn: format!("{SQS}:runs"),
        role_arn: role(&daemon, "runner", "sqs:SendMessage").await?,
        input: "due".to_owned(),
        dead_letter_config: dead_letters_to(&format!("{SQS}:dlq")),
        ..Default::default()
    };
    client.session().schedules().create_schedule(once("s", 1_577_836_800_000, run)).await?;
    holds(&client, 2).await?;
    let ada = TestPrincipals::of(&daemon).await?.user("ada", "").await?;
    let deny = |action: &str, resource: &str| document(&[("Allow", "*", "*"), ("Deny", action, resource)]);
    for (action, resource) in [
        ("bascule:RedriveDeadLetters", "arn:aws:events:*:*:event-bus/default"),
        ("bascule:RedriveDeadLetters", "arn:aws:scheduler:*:*:schedule-group/default"),
        ("bascule:ListDeadLetters", "arn:aws:events:*:*:event-bus/default"),
        ("kms:Decrypt", "arn:aws:kms:*:*:key/bus"),
        ("iam:PassRole", "*"),
        ("sqs:SendMessage", "arn:aws:sqs:*:*:late"),
    ] {
        client.allow("ada", &deny(action, resource)).await?;
        let counted = redrive(&ada, true).await?;
        assert_eq!((counted.redriven_count, counted.denied_count), (1, 1), "{action} on {resource}");
        assert!(counted.denied_message.contains(action), "{counted:?}");
    }
    cli(&daemon, "queue create late; queue create runs")?;
    assert_eq!(redrive(&ada, false).await?.redriven_count, 1);
    assert_eq!(bodies(&client, "runs", 1).await?, ["due"]);
    client.allow("ada", &deny("kms:Decrypt", "arn:aws:kms:*:*:key/queue")).await?;
    assert!(redrive(&ada, false).await.is_err_and(|error| error.to_string().contains("kms:Decrypt")));
    cli(&daemon, "encryption-key disable queue")?;
    assert!(redrive(&client, false).await.is_err_and(|error| error.to_string().contains("is disabled")));
    cli(&daemon, "encryption-key enable queue; encryption-key disable bus")?;
    assert_eq!(redrive(&client, false).await?.undecryptable_count, 1);
    cli(&daemon, "encryption-key enable bus")?;
    assert_eq!(client.receive("dlq", Some(600)).await?.len(), 1);
    let held = redrive(&client, false).await?;
    assert_eq!((held.redriven_count, held.in_flight_count), (0, 1));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_explanation_and_the_console_lead_back() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    failing_target(&client).await?;
    let id = client.put_one(entry("test", "t", "{}")).await?;
    let advice = format!("bascule dead-letter redrive {id} --queue {SQS}:dlq");
    let is_advised = async || Ok(run(&daemon, &["event", "explain", &id])?.output.contains(&advice).then_some(()));
    until("the advice", WAIT_TIMEOUT, is_advised).await?;
    client.queue("late").await?;
    let browser = Browser::of(&client).await?;
    let event = browser.get(&format!("/event?bus=default&event={id}")).await?;
    let counted = browser.click(&event, "Redrive this event").await?;
    counted.ensure_shows("1 dead letter will be sent again")?;
    browser.confirm(&counted, &[]).await?.ensure_shows("Redrove 1 dead letter")?;
    assert!(bodies(&client, "late", 1).await?[0].contains(&id));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_event_arrives_once_although_the_leader_is_killed_during_the_redrive() -> Outcome {
    let mut nodes = Nodes::form(&Plan { groups: 2, ..Plan::zones(3) }).await?;
    let leader = nodes.leader(1, &nodes.numbers()).await?;
    let client = nodes.client(nodes.others(leader)[0]).await?;
    failing_target(&client).await?;
    let mut ids = Vec::new();
    for _ in 0..15 {
        ids.extend(client.put(vec![entry("test", "t", "{}"); 10]).await?);
    }
    holds(&client, 150).await?;
    client.queue("late").await?;
    let first = client.session().dead_letters().redrive_dead_letter_queue(request(false)).await?.into_inner();
    assert!((1..150).contains(&first.redriven_count), "{first:?}");
    nodes.node_mut(leader)?.kill9()?;
    until("the repeated redrive", WAIT_TIMEOUT, async || Ok(redrive(&client, false).await.ok())).await?;
    let arrived = bodies(&client, "late", 150).await?;
    let mut arrived: Vec<String> = arrived.iter().filter_map(|body| read_event(body).map(|event| event.id)).collect();
    arrived.sort();
    ids.sort();
    assert_eq!((arrived, client.drain("dlq").await?.len()), (ids, 0));
    Ok(())
}
