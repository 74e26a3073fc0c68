//! Tests a FIFO queue as the target of rules and schedules, with a worker, and in a folder of settings.

use std::fs;

use bascule_api::v1::{ScheduleTarget, SqsParameters};
use bascule_tests::chance::now_ms;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::WAIT_TIMEOUT;
use bascule_tests::{Outcome, command, schedules};
use serde_json::json;

use super::{ALL, keyed, number_of};
use crate::providers::setup::cli;

#[tokio::test(flavor = "multi_thread")]
async fn keys_become_groups_that_stay_locked_and_ordered_through_a_crash() -> Outcome {
    let mut daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("all.fifo", ALL).await?;
    client.put_one(keyed("locked", 0)).await?;
    client.settled("", "all.fifo", WAIT_TIMEOUT).await?;
    let held = client.receive("all.fifo", Some(3_600)).await?;
    for number in 1..=30 {
        client.put(vec![keyed("locked", number), keyed("free", number)]).await?;
    }
    daemon.kill9()?;
    daemon.start_again()?;
    let client = Client::operator(&daemon).await?;
    let expect = async |group: &str| -> Outcome {
        let messages = client.drain_at_least("all.fifo", 30).await?;
        let found: Vec<_> = messages.iter().map(|it| (it.message_group_id.as_str(), number_of(&it.body))).collect();
        assert_eq!(found, (1..=30).map(|number| (group, Some(number))).collect::<Vec<_>>());
        assert!(messages.is_sorted_by(|a, b| a.sequence_number < b.sequence_number));
        Ok(())
    };
    expect("free").await?;
    client.delete("all.fifo", vec![held[0].receipt_handle.clone()]).await?;
    expect("locked").await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_with_keys_at_a_path_reaches_concurrent_workers_in_order() -> Outcome {
    let (daemon, folder) = (Daemon::start(&Options::small())?, tempfile::tempdir()?);
    Client::operator(&daemon).await?.queued("all.fifo", ALL).await?;
    cli(&daemon, "bus update default --ordering-key-path $.detail.key")?;
    let line = |at: u64| {
        json!({"Source": "shop", "DetailType": "Order", "Detail": keyed(&(at % 2).to_string(), at / 2).detail})
            .to_string()
    };
    let file = folder.path().join("events");
    fs::write(&file, Vec::from_iter((0..120).map(line)).join("\n"))?;
    let put = command::run(&daemon, &["event", "put", "--file", &file.to_string_lossy()])?;
    assert_eq!(put.code, Some(0), "{put:?}");
    let script = format!("(cat; echo) >>{}/$BASCULE_MESSAGE_GROUP_ID", folder.path().display());
    let words = ["queue", "consume", "all.fifo", "--concurrency", "8", "--count", "120", "--", "sh", "-c", &script];
    let consumed = command::run(&daemon, &words)?;
    assert_eq!(consumed.code, Some(0), "{consumed:?}");
    for group in ["0", "1"] {
        let bodies = fs::read_to_string(folder.path().join(group))?;
        assert_eq!(Vec::from_iter(bodies.lines().filter_map(number_of)), Vec::from_iter(0..60));
    }
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn schedules_with_the_same_input_each_add_a_message_to_their_group() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let (arn, role_arn) = (client.queue("all.fifo").await?, schedules::role(&daemon, "send", "sqs:SendMessage").await?);
    let sqs_parameters = Some(SqsParameters { message_group_id: "reports".into() });
    let target = ScheduleTarget { arn, role_arn, input: "daily".into(), sqs_parameters, ..Default::default() };
    for name in ["a", "b"] {
        client.session().schedules().create_schedule(schedules::once(name, now_ms() + 2_000, target.clone())).await?;
    }
    let messages = client.drain_at_least("all.fifo", 2).await?;
    assert_eq!(Vec::from_iter(messages.iter().map(|it| (&*it.message_group_id, &*it.body))), [("reports", "daily"); 2]);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn exported_settings_give_a_new_cluster_the_same_order_and_deduplication() -> Outcome {
    let (old, new, folder) =
        (Daemon::start(&Options::small())?, Daemon::start(&Options::small())?, tempfile::tempdir()?);
    let client = Client::operator(&old).await?;
    client.queued("all.fifo", ALL).await?;
    cli(&old, &format!("target put --rule all.fifo --id plain --arn {} --ordered", client.queue("plain").await?))?;
    cli(&old, "queue create jobs.fifo --content-based-deduplication --deduplication-scope messageGroup")?;
    cli(
        &old,
        "bus create shop --ordering-key-path $.detail.a --client-token-path $.detail.b --deduplication-seconds 77",
    )?;
    let path = folder.path().to_string_lossy();
    for (daemon, words) in
        [(&old, &["export", &path][..]), (&new, &["apply", &path]), (&new, &["plan", &path, "--detailed-exitcode"])]
    {
        let done = command::run(daemon, words)?;
        assert_eq!(done.code, Some(0), "{done:?}");
    }
    for (words, parts) in [
        ("bus describe shop", &["$.detail.a", "$.detail.b", r#""DeduplicationSeconds":77"#][..]),
        ("queue describe jobs.fifo", &[r#""ContentBasedDeduplication":true"#, "messageGroup"]),
    ] {
        let shown = cli(&new, words)?.to_string();
        assert!(parts.iter().all(|part| shown.contains(part)), "{shown}");
    }
    assert_eq!(cli(&new, "target list --rule all.fifo")?["Targets"][1]["Ordered"], true);
    old.end().and(new.end())
}
