//! Tests `bascule top` and `bascule debug bundle`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use bascule_tests::command::{run, run_json, run_with_context};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::principals::{TestPrincipals, allow};
use bascule_tests::wait::until_every;
use serde_json::{Value, json};

use super::full_export::settings_of;
use super::terminal::Terminal;

/// Stands in every place whose content a bundle must not have.
const CANARY: &str = "canary7f3a";

/// Starts a daemon with the rule `ship` and a queue as its target.
async fn shop() -> Outcome<(Daemon, Client)> {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let (queue, pattern) = (client.queue("inbox").await?, json!({"source": [CANARY]}).to_string());
    run_json(&daemon, &["bus", "create", "other", "--description", CANARY])?;
    run_json(&daemon, &["rule", "put", "ship", "--pattern", &pattern, "--description", CANARY])?;
    let input = json!({"text": CANARY}).to_string();
    run_json(&daemon, &["target", "put", "--rule", "ship", "--id", "q", "--arn", &queue, "--input", &input])?;
    Ok((daemon, client))
}

#[tokio::test(flavor = "multi_thread")]
async fn top_shows_the_rates_of_buses_and_rules() -> Outcome {
    let (daemon, client) = shop().await?;
    let is_positive = |value: &Value| value.as_f64().is_some_and(|it| it > 0.0);
    let rules = until_every(Duration::from_millis(500), "a period is complete", Duration::from_secs(90), async || {
        client.put_one(entry(CANARY, "sold", "{}")).await?;
        let screen = run_json(&daemon, &["top", "--count", "1", "--bus", "default"])?;
        Ok(is_positive(&screen["Rules"][0]["DeliveredPerSecond"]).then_some(screen))
    })
    .await?;
    ensure!(rules["Rules"][0]["Name"] == "ship" && rules["Problems"] == json!([]), "{rules}");
    let buses = run_json(&daemon, &["top", "--count", "1", "--limit", "1"])?;
    ensure!(
        buses["EventBuses"][0]["Name"] == "default" && buses["EventBuses"][0]["PublishedPerSecond"].is_number(),
        "{buses}"
    );
    ensure!(buses["Notes"].to_string().contains("there are more buses"), "{buses}");

    let terminal = Terminal::open()?.with("BASCULE_CONTEXT", &daemon.context_path().display().to_string());
    let text = terminal.expect_exit("top --count 2 --interval 1", 0)?.output;
    ensure!(text.matches("DELIVERED").count() == 2 && !text.contains('\u{1b}'), "{text}");
    ensure!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    let text = terminal.expect_exit("top --count 1 --bus absent", 3)?.output;
    ensure!(text.contains("cannot read rules: ") && text.contains("RESOURCE_NOT_FOUND"), "{text}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn top_names_a_node_that_is_down() -> Outcome {
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    nodes.node_mut(3)?.kill9()?;
    until_every(Duration::from_millis(500), "node 3 is reported", Duration::from_secs(60), async || {
        let screen: Value = serde_json::from_str(&run(nodes.node(1)?, &["top", "--count", "1"])?.output)?;
        let is_down = screen["Nodes"][2]["Reachable"] == false && screen["Problems"].to_string().contains("node 3");
        Ok((is_down && screen["Nodes"][0]["Reachable"] == true).then_some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bundle_has_the_state_of_deliveries_and_no_content() -> Outcome {
    let (daemon, client) = shop().await?;
    client.put_one(entry(CANARY, CANARY, &json!({"text": CANARY}).to_string())).await?;
    client.drain_at_least("inbox", 1).await?;
    let file = daemon.home().join("bundle.json").display().to_string();
    run_json(&daemon, &["debug", "bundle", &file])?;
    let text = fs::read_to_string(&file)?;
    ensure!(!text.contains(CANARY) && fs::metadata(&file)?.permissions().mode() & 0o077 == 0, "{text}");
    let bundle: Value = serde_json::from_str(&text)?;
    let target = &bundle["EventBuses"][0]["Rules"][0]["Targets"][0];
    ensure!(target["TargetId"] == "q" && target["Pending"].is_number() && target["State"].is_string(), "{text}");
    ensure!(bundle["Cluster"]["Groups"][0]["Name"] == "control" && bundle["Metrics"]["Results"].is_array(), "{text}");

    for (file, problem) in [(&*file, "already exists"), ("-", "stdout"), ("/absent/bundle.json", "cannot write")] {
        let refused = run(&daemon, &["debug", "bundle", file])?;
        ensure!(refused.code == Some(2) && refused.errors.contains(problem), "{refused:?}");
    }
    ensure!(fs::read_to_string(&file)? == text);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn both_leave_out_what_the_caller_may_not_read() -> Outcome {
    let ((daemon, client), terminal) = (shop().await?, Terminal::open()?);
    let user =
        TestPrincipals::of(&daemon).await?.user_by(&client, "viewer", &allow("events:ListEventBuses", "*")).await?;
    let context = settings_of(&terminal, &user)?;
    let top = run_with_context(context.as_ref(), &["top", "--count", "1"])?;
    let screen: Value = serde_json::from_str(&top.output)?;
    ensure!(top.code == Some(3) && screen["Nodes"].is_null(), "{top:?}");
    ensure!(screen["EventBuses"] == json!([{"Name": "default"}, {"Name": "other"}]), "{screen}");
    ensure!(screen["Notes"].to_string().matches("ACCESS_DENIED").count() == 3, "{screen}");

    let file = terminal.path("bundle.json").display().to_string();
    let result = run_with_context(context.as_ref(), &["debug", "bundle", &file])?;
    let bundle: Value = serde_json::from_str(&fs::read_to_string(&file)?)?;
    ensure!(result.code == Some(1) && bundle["Cluster"].is_null() && !bundle.to_string().contains("ship"), "{bundle}");
    ensure!(bundle["Missing"].to_string().matches("ACCESS_DENIED").count() == 6, "{bundle}");
    Ok(())
}
