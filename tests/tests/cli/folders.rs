//! Tests `plan`, `apply` and `export`. Applying an export to an empty node and exporting again must give identical
//! files.

use std::fs;

use anyhow::ensure;
use bascule_api::v1::{CreateEventBusRequest, CreateQueueRequest, RedrivePolicy};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, dead_letters_to, signing, target};
use bascule_tests::daemon::{Daemon, Options};

use super::terminal::{Terminal, files};

fn terminal(daemon: &Daemon) -> Outcome<Terminal> {
    Ok(Terminal::open()?.with("BASCULE_CONTEXT", &daemon.context_path().display().to_string()))
}

/// Creates buses, rules, targets of each kind, and connections with secrets.
async fn fill(client: &Client) -> Outcome {
    let dead = client.queue("dead").await?;
    let inbox = client.queue("inbox").await?;
    let bus = CreateEventBusRequest {
        name: "orders".to_owned(),
        description: "all: # orders".to_owned(),
        dead_letter_config: dead_letters_to(&dead),
        tags: [("team".to_owned(), "a: b".to_owned())].into(),
        ..CreateEventBusRequest::default()
    };
    client.session().event_buses().create_event_bus(bus).await?;
    let hook = client.destination("hook", "https://localhost:1/in/*", signing()).await?;
    for at in 0..20 {
        let name = format!("rule-{at}");
        let pattern = format!(r#"{{"detail":{{"n":[{{"numeric":["=",{at}]}}]}},"source":["a\u00fc \"q\""]}}"#);
        client.rule("orders", &name, &pattern).await?;
        let mut last = target("hook", &hook);
        last.http_parameters.get_or_insert_default().path_parameter_values = vec!["*".to_owned()];
        last.dead_letter_config = dead_letters_to(&dead);
        client.targets("orders", &name, vec![target("q", &inbox), last]).await?;
    }
    client.rule("", "on-default", r#"{"source":["shop"]}"#).await?;
    // This queue sorts before the dead-letter queue that it depends on.
    let redrive = RedrivePolicy { dead_letter_target_arn: dead, max_receive_count: 3 };
    let again =
        CreateQueueRequest { name: "again".to_owned(), redrive_policy: Some(redrive), ..CreateQueueRequest::default() };
    client.session().queues().create_queue(again).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn export_round_trips_through_another_node() -> Outcome {
    let busy = Daemon::start(&Options::small())?;
    fill(&Client::operator(&busy).await?).await?;
    let from = terminal(&busy)?;
    let first = from.path("first");
    let exported = from.expect_exit(&format!("export {}", first.display()), 0)?;
    ensure!(exported.output.contains("BASCULE_SECRET_HOOK_SIGNING_1"), "{}", exported.output);
    let written = files(&first)?;
    let names: Vec<&str> = written.iter().map(|(name, _)| name.as_str()).collect();
    let expected = ["buses/default.yaml", "buses/orders.yaml", "connections.yaml", "destinations.yaml"];
    assert!(names.starts_with(&expected) && names.contains(&"queues.yaml"), "{names:?}");
    ensure!(!written.iter().any(|(_, text)| text.contains("whsec_")), "a secret was exported");
    // The plan for the source node is empty.
    let same = from.expect_exit(&format!("plan {} --detailed-exitcode", first.display()), 0)?;
    assert_eq!(same.output, "nothing to do\n");

    let empty = Daemon::start(&Options::small())?;
    let to = terminal(&empty)?;
    let plan = to.expect_exit(&format!("plan {} --detailed-exitcode -o json", first.display()), 2)?;
    ensure!(plan.output.contains("\"CreateCount\": 67"), "{}", plan.output);
    let missing = to.expect_exit(&format!("apply {}", first.display()), 2)?;
    ensure!(missing.errors.contains("`BASCULE_SECRET_HOOK_SIGNING_1`"), "{}", missing.errors);
    to.expect_exit("queue describe inbox", 3)?;
    let to = to.with("BASCULE_SECRET_HOOK_SIGNING_1", "whsec_bm90IGEgc2VjcmV0IGF0IGFsbCwganVzdCBieXRlcw==");
    let applied = to.expect_exit(&format!("apply {}", first.display()), 0)?;
    ensure!(applied.errors.starts_with("1/67 created queue `dead`\n"), "{}", applied.errors);
    let again = to.expect_exit(&format!("apply {}", first.display()), 0)?;
    assert_eq!((again.output.as_str(), again.errors.as_str()), ("nothing to do\n", ""));
    let second = to.path("second");
    to.expect_exit(&format!("export {}", second.display()), 0)?;
    assert_eq!(files(&second)?, written);
    // A change to only the tags is applied too.
    let orders = first.join("buses/orders.yaml");
    fs::write(&orders, fs::read_to_string(&orders)?.replace("team:", "owner:"))?;
    let changed = to.expect_exit(&format!("apply {} -o jsonl", first.display()), 0)?.output;
    ensure!(changed.contains(r#""Name":"orders","Changes":["Tags"],"State":"done""#), "{changed}");
    to.expect_exit(&format!("plan {} --detailed-exitcode", first.display()), 0)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_deletions_and_failures_are_reported() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("old", r#"{"source":["old"]}"#).await?;
    let terminal = terminal(&daemon)?;
    let dir = terminal.path("setup");
    fs::create_dir(&dir)?;
    let at = dir.display();
    let typo = "EventBus:\n  Name: default\n  Rules:\n    - Name: r\n      EventPatern: {source: [a]}\n";
    fs::write(dir.join("bus.yaml"), typo)?;
    let said = terminal.expect_exit(&format!("plan {at}"), 2)?;
    ensure!(said.errors.contains("line 5: unknown key `EventPatern`"), "{}", said.errors);
    ensure!(said.errors.contains("did you mean `EventPattern`?"), "{}", said.errors);
    terminal.expect_exit(&format!("plan {at} --detailed-exitcode"), 1)?;
    // An invalid pattern is refused before anything is sent.
    let invalid = typo.replace("EventPatern", "EventPattern") + "    - Name: s\n      EventPattern: {source: a}\n";
    fs::write(dir.join("bus.yaml"), &invalid)?;
    let said = terminal.expect_exit(&format!("apply {at}"), 2)?;
    ensure!(said.errors.contains("line 7: `EventPattern`"), "{}", said.errors);
    // One valid rule and one that the cluster rejects: the earlier steps are still reported.
    let half = invalid.replace("EventPattern: {source: a}", "ScheduleExpression: never");
    fs::write(dir.join("bus.yaml"), &half)?;
    let plan = terminal.expect_exit(&format!("plan {at}"), 3)?;
    ensure!(plan.output.contains("refused") && plan.output.contains("planned"), "{}", plan.output);
    let applied = terminal.expect_exit(&format!("apply {at}"), 3)?;
    ensure!(applied.errors.starts_with("1/2 created rule `default/r`\n"), "{}", applied.errors);
    ensure!(applied.output.contains("done") && applied.output.contains("refused"), "{}", applied.output);
    fs::write(
        dir.join("bus.yaml"),
        invalid.replace("{source: a}", "{source: [a]}").replace("[a]}\n    - Name: s", "[b]}\n    - Name: s"),
    )?;
    let plan = terminal.expect_exit(&format!("plan {at} -o jsonl"), 0)?.output;
    ensure!(
        plan.contains(r#""Action":"update","Kind":"rule","Name":"default/r","Changes":["EventPattern"]"#),
        "{plan}"
    );
    ensure!(!plan.contains("delete"), "{plan}");
    let left = terminal.expect_exit(&format!("plan {at}"), 0)?.output;
    ensure!(left.contains("resources kept that are not in the folder: 3;"), "{left}");
    let pruned = terminal.expect_exit(&format!("apply {at} --prune"), 0)?;
    ensure!(pruned.errors.ends_with("deleted queue `old`\n"), "{}", pruned.errors);
    terminal.expect_exit("queue describe old", 3)?;
    assert_eq!(terminal.expect_exit(&format!("plan {at} --prune"), 0)?.output, "nothing to do\n");
    Ok(())
}

/// A queue and its rule may be declared in any order. A queue that is never created causes a warning in text and JSON
/// output.
#[tokio::test(flavor = "multi_thread")]
async fn plan_and_apply_warn_about_missing_targets() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let terminal = terminal(&daemon)?;
    let dir = terminal.path("setup");
    fs::create_dir(&dir)?;
    let at = dir.display();
    let rule = |region: &str| {
        format!(
            "EventBus:\n  Name: orders\n  Rules:\n    - Name: r\n      EventPattern: {{source: [a]}}\n      Targets:\n        - Id: t\n          Arn: arn:aws:sqs:{region}:000000000000:inbox\n"
        )
    };
    // The queue's file sorts after the rule's.
    fs::write(dir.join("a.yaml"), rule("us-east-1"))?;
    fs::write(dir.join("b.yaml"), "Queues:\n  - Name: inbox\n")?;
    let plan = terminal.expect_exit(&format!("plan {at}"), 0)?.output;
    ensure!(!plan.contains("warning"), "{plan}");
    fs::remove_file(dir.join("b.yaml"))?;
    let plan = terminal.expect_exit(&format!("plan {at}"), 0)?.output;
    ensure!(plan.contains("warning: target `orders/r/t`: queue `inbox` is neither in the folder nor"), "{plan}");
    let plan = terminal.expect_exit(&format!("plan {at} -o json"), 0)?.output;
    ensure!(plan.contains("\"Warnings\": [") && plan.contains("queue `inbox` is neither"), "{plan}");
    // An impossible target is reported before any change, even though its rule does not exist yet.
    fs::write(dir.join("a.yaml"), rule("eu-west-1"))?;
    let plan = terminal.expect_exit(&format!("plan {at} -o json"), 3)?.output;
    ensure!(plan.contains("says eu-west-1, but this cluster is us-east-1. Correct the ARN."), "{plan}");
    fs::write(dir.join("a.yaml"), rule("us-east-1"))?;
    let applied = terminal.expect_exit(&format!("apply {at}"), 0)?.output;
    ensure!(applied.contains("warning: target `orders/r/t`: Queue `inbox` does not exist"), "{applied}");
    let arn = "arn:aws:sqs:us-east-1:000000000000:inbox";
    let put = terminal.expect_exit(&format!("target put --bus orders --rule r --id t --arn {arn}"), 0)?.output;
    ensure!(put.starts_with("target `t` written\nwarning: Queue `inbox` does not exist"), "{put}");
    let put = terminal.expect_exit(&format!("target put --bus orders --rule r --id t --arn {arn} -o json"), 0)?.output;
    let put: serde_json::Value = serde_json::from_str(&put)?;
    assert_eq!(
        (&put["FailedEntryCount"], &put["Warnings"][0]["WarningCode"]),
        (&0.into(), &"RESOURCE_NOT_FOUND".into())
    );
    terminal.expect_exit("queue create inbox", 0)?;
    let put = terminal.expect_exit(&format!("target put --bus orders --rule r --id t --arn {arn} -o json"), 0)?.output;
    ensure!(!put.contains("Warnings"), "{put}");
    let gone = terminal.expect_exit("queue delete inbox", 0)?.output;
    ensure!(gone.contains("warning: Queue `inbox` is still used by target `t` of rule `orders/r`"), "{gone}");
    Ok(())
}
