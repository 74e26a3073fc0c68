//! Tests that a caller without rights cannot flood the daemon's log.

use std::fs;
use std::time::Duration;

use anyhow::ensure;
use bascule_api::v1::ListRulesRequest;
use bascule_tests::client::{Client, reason};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::TestPrincipals;
use bascule_tests::{Outcome, wait};
use serde_json::Value;

const PATIENCE: Duration = Duration::from_secs(90);

/// Returns the number of denials that have a line, and of those that were only counted.
fn denials(node: &Daemon) -> Outcome<(u64, u64)> {
    let log = fs::read_to_string(node.log_path())?;
    let lines: Vec<Value> = log.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    let with = |field: &'static str| lines.iter().filter(move |line| line[field] == "access denied");
    Ok((with("msg").count() as u64, with("first_message").filter_map(|line| line["count"].as_u64()).sum()))
}

/// Makes denied calls until one of them gets no line, and returns their number.
async fn flood(node: &Daemon, user: &Client) -> Outcome<u64> {
    let ((before, _), mut calls) = (denials(node)?, 0);
    let more = async || {
        for _ in 0..100 {
            let result = user.session().rules().list_rules(ListRulesRequest::default()).await;
            ensure!(result.as_ref().is_err_and(|it| reason(it) == "ACCESS_DENIED"), "{result:?}");
            calls += 1;
        }
        Ok((denials(node)?.0 < before + calls).then_some(calls))
    };
    wait::until("a denial without a line", PATIENCE, more).await
}

#[tokio::test(flavor = "multi_thread")]
async fn each_denial_of_a_flood_is_logged_or_counted() -> Outcome {
    let mut node = Daemon::start(&Options::small().set("log.format=json"))?;
    let user = TestPrincipals::of(&node).await?.user("nobody", "").await?;
    let mut calls = flood(&node, &user).await?;
    let all = async || denials(&node).map(|(logged, counted)| (logged + counted == calls).then_some(()));
    wait::until_every(wait::LONG_PAUSE, "the count of the omitted lines", PATIENCE, all).await?;

    calls += flood(&node, &user).await?;
    node.terminate()?;
    let (logged, counted) = denials(&node)?;
    ensure!(counted > 0 && logged + counted == calls, "after a stop: {logged} logged and {counted} counted of {calls}");
    Ok(())
}
