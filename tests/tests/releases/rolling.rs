//! Tests a rolling upgrade of three nodes under load, including one rollback, and that new features wait for the last
//! node.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::v1::PutEventsRequestEntry;
use bascule_statemachine::level::{self, Feature};
use bascule_storage::raftlog::format::{self, LogFormat};
use bascule_tests::binaries::Program;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::load::Load;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::released::{Release, ReleasedBinaries};
use bascule_tests::{Outcome, command, is_long, wait};
use serde_json::Value;

const SOURCE: &str = "test.upgrade";
/// The CLI's exit code when the cluster rejects a request.
const REFUSED: i32 = 3;
/// How long an outdated build may take to detect that it is too old.
const END_LIMIT: Duration = Duration::from_secs(30);

/// Gracefully restarts a node with `program` and waits until the cluster is healthy.
pub async fn replace(nodes: &mut Nodes, number: u64, program: &Path) -> Outcome {
    let node = nodes.node_mut(number)?;
    ensure!(node.terminate()?.success(), "node {number} did not end well:\n{}", node.log_tail());
    node.run_program(program);
    node.start_again().with_context(|| format!("node {number} as `{}`", program.display()))?;
    nodes.whole(FORM_LIMIT).await
}

/// Sends control calls, puts and receives to every node to exercise forwarding. `when` makes resource names unique.
pub async fn everybody_works(nodes: &Nodes, when: &str) -> Outcome {
    let mut control_index = 0;
    for number in nodes.numbers() {
        let client = nodes.client(number).await?;
        let name = format!("{when}-{number}");
        client.bus(&name).await.with_context(|| format!("node {number}, {when}"))?;
        let arn = client.queue(&name).await?;
        client.rule(&name, "kept", &format!(r#"{{"source":["{SOURCE}"]}}"#)).await?;
        control_index = client.targets(&name, "kept", vec![target("kept", &arn)]).await?;
    }
    for number in nodes.numbers() {
        let client = nodes.client(number).await?;
        for other in nodes.numbers() {
            let name = format!("{when}-{other}");
            let entry = PutEventsRequestEntry { event_bus_name: name.clone(), ..entry(SOURCE, "put", "{}") };
            client.put_after(control_index, entry).await?;
            take_one(&client, &name).await.with_context(|| format!("node {number}, {when}"))?;
        }
    }
    Ok(())
}

async fn take_one(client: &Client, queue: &str) -> Outcome {
    let messages = wait::until("the message comes", wait::WAIT_TIMEOUT, async || {
        Ok(Some(client.receive(queue, None).await?).filter(|messages| !messages.is_empty()))
    });
    let receipts = messages.await?.into_iter().map(|message| message.receipt_handle).collect();
    client.delete(queue, receipts).await
}

/// Below level 2, a trace context is stored in X-Ray's form, which has no state. `name` is a bus and its queue.
async fn trace_context_arrives(client: &Client, name: &str, expected_state: &str) -> Outcome {
    const TRACEPARENT: &str = "00-0123456789abcdef0123456789abcdef-00112233445566aa-01";
    let (traceparent, tracestate, event_bus_name) = (TRACEPARENT.to_owned(), "a=1".to_owned(), name.to_owned());
    let put = PutEventsRequestEntry { traceparent, tracestate, event_bus_name, ..entry(SOURCE, "put", "{}") };
    let id = client.put_one(put).await?;
    let arrived = async || Ok(client.receive(name, Some(600)).await?.into_iter().find(|it| it.body.contains(&id)));
    let message = wait::until("the traced message comes", wait::WAIT_TIMEOUT, arrived).await?;
    let found = (message.traceparent.as_str(), message.tracestate.as_str());
    ensure!(found == (TRACEPARENT, expected_state), "the trace context is {found:?}");
    Ok(())
}

/// Runs a `bascule cluster` subcommand against a node. Returns the exit code and the JSON result or error.
fn cluster(nodes: &Nodes, number: u64, program: &Path, words: &[&str]) -> Outcome<(Option<i32>, Value)> {
    run(nodes, number, program, &[&["cluster"][..], words].concat())
}

/// Gives a queue a limit, which version 0.1.0 does not know.
fn limit_queue(nodes: &Nodes, number: u64, queue: &str) -> Outcome<(Option<i32>, Value)> {
    run(nodes, number, &Program::Command.find()?, &["queue", "update", queue, "--max-messages", "100000"])
}

fn run(nodes: &Nodes, number: u64, program: &Path, words: &[&str]) -> Outcome<(Option<i32>, Value)> {
    let said = command::run_program(program, &nodes.node(number)?.context_path(), words)?;
    let text = if said.output.is_empty() { &said.errors } else { &said.output };
    Ok((said.code, serde_json::from_str(text).with_context(|| text.clone())?))
}

fn log_format(nodes: &Nodes, number: u64) -> Outcome<Option<LogFormat>> {
    Ok(format::of(&nodes.node(number)?.data().join("log"))?)
}

/// Rolls back after the upgrade is finished. The released build must refuse to serve and leave the data usable by the
/// current build.
async fn too_late(nodes: &mut Nodes, number: u64, released: &Path, today: &Path) -> Outcome {
    let node = nodes.node_mut(number)?;
    ensure!(node.terminate()?.success(), "node {number} did not end well:\n{}", node.log_tail());
    node.run_program(released);
    let _starting = node.launch(&[])?;
    wait::until("a build that is too old ends", END_LIMIT, async || Ok((!node.is_running()?).then_some(()))).await?;
    ensure!(!node.await_exit()?.success(), "a build that is too old ended well");
    let said = node.log_tail();
    ensure!(!said.contains("Corruption"), "a build that is too old calls the data corrupt:\n{said}");
    node.run_program(today);
    node.start_again()?;
    nodes.whole(FORM_LIMIT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_upgrade_from_0_1_under_load_with_one_rollback() -> Outcome {
    upgrade(Release::V0_1, "releases::rolling::three_nodes_upgrade_from_0_1_under_load_with_one_rollback").await
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_upgrade_from_0_2_under_load_with_one_rollback() -> Outcome {
    upgrade(Release::V0_2, "releases::rolling::three_nodes_upgrade_from_0_2_under_load_with_one_rollback").await
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_upgrade_from_0_3_under_load_with_one_rollback() -> Outcome {
    upgrade(Release::V0_3, "releases::rolling::three_nodes_upgrade_from_0_3_under_load_with_one_rollback").await
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_upgrade_from_0_4_under_load_with_one_rollback() -> Outcome {
    upgrade(Release::V0_4, "releases::rolling::three_nodes_upgrade_from_0_4_under_load_with_one_rollback").await
}

async fn upgrade(release: Release, name: &str) -> Outcome {
    let Some(released) = ReleasedBinaries::of(release, name)? else { return Ok(()) };
    let (today, bascule) = (Program::Daemon.find()?, Program::Command.find()?);
    let plan = Plan { binary: Some(released.basculed.clone()), ..Plan::zones(3) };
    let mut nodes = Nodes::form(&plan).await?;
    // The pause limits the number of events to verify.
    let pause = Duration::from_millis(if is_long() { 200 } else { 800 });
    let load = Load::paced(&nodes, nodes.planned_contexts()?, pause).await?;
    load.await_progress("by the released build").await?;

    let control = nodes.leader(0, &nodes.numbers()).await?;
    let [first, second] = nodes.others(control)[..] else { anyhow::bail!("three nodes") };
    replace(&mut nodes, first, &today).await?;
    everybody_works(&nodes, "one-new").await?;
    replace(&mut nodes, first, &released.basculed).await?;
    everybody_works(&nodes, "gone-back").await?;
    replace(&mut nodes, first, &today).await?;
    replace(&mut nodes, control, &today).await?;
    // Drain the old node, so that the current build leads every group.
    let (code, said) = cluster(&nodes, first, &released.bascule, &["drain", &second.to_string()])?;
    ensure!(code == Some(0), "node {second} is not drained: {said}");
    everybody_works(&nodes, "one-old").await?;
    let (code, said) = cluster(&nodes, first, &bascule, &["upgrade", "finish"])?;
    let raises_level = release.level < level::HIGHEST;
    let expected = if raises_level { REFUSED } else { 0 };
    ensure!(code == Some(expected), "finishing the upgrade while node {second} is an old one: {said}");
    let queue = format!("one-old-{first}");
    let (code, said) = limit_queue(&nodes, first, &queue)?;
    if Feature::QueueSettings.is_enabled_at(release.level) {
        ensure!(code == Some(0), "a command of the cluster's level is refused: {said}");
        if !Feature::OidcSettings.is_enabled_at(release.level) {
            tags_of_providers_wait(&nodes, first)?;
        }
    } else {
        let waits = said.to_string().contains("FEATURE_NOT_READY");
        ensure!(code == Some(REFUSED) && waits, "a new command was taken: {said}");
        new_features_wait(&nodes, first, &queue)?;
    }
    refusal_is_repeated(&nodes, &queue, "mixed")?;
    let trace_state = if Feature::TraceContext.is_enabled_at(release.level) { "a=1" } else { "" };
    trace_context_arrives(&nodes.client(first).await?, &queue, trace_state).await?;
    let (code, said) = cluster(&nodes, first, &released.bascule, &["resume", &second.to_string()])?;
    ensure!(code == Some(0), "node {second} does not lead again: {said}");
    replace(&mut nodes, second, &today).await?;
    everybody_works(&nodes, "all-new").await?;

    let (_, said) = cluster(&nodes, second, &bascule, &["upgrade", "status"])?;
    ensure!(
        said["Level"] == release.level && said["NextLevel"] == level::HIGHEST,
        "the level rose before the day was over: {said}"
    );
    let (code, said) = cluster(&nodes, second, &bascule, &["upgrade", "finish"])?;
    ensure!(code == Some(0) && said["Level"] == level::HIGHEST, "the upgrade cannot be finished: {said}");
    let (code, said) = limit_queue(&nodes, first, &queue)?;
    ensure!(code == Some(0), "a new command is refused after the upgrade: {said}");
    everybody_works(&nodes, "finished").await?;
    trace_context_arrives(&nodes.client(first).await?, &queue, "a=1").await?;
    refusal_is_repeated(&nodes, &queue, "mixed")?;
    refusal_is_repeated(&nodes, &queue, "finished")?;
    if !Feature::SegmentLog.is_enabled_at(release.level) {
        ensure!(log_format(&nodes, first)? == Some(LogFormat::RocksDb), "the log was converted at level 0");
        too_late(&mut nodes, first, &released.basculed, &today).await?;
    }
    ensure!(log_format(&nodes, first)? == Some(LogFormat::Segments), "the log does not have the format of level 1");
    if raises_level {
        too_late(&mut nodes, first, &released.basculed, &today).await?;
    } else {
        replace(&mut nodes, first, &released.basculed).await?;
        everybody_works(&nodes, "back-after-finishing").await?;
    }
    for number in nodes.numbers() {
        ensure!(nodes.node_mut(number)?.is_running()?, "node {number} has stopped");
    }
    load.end(&nodes.client(first).await?).await?.ensure_acknowledged()
}

/// Sends the same request, to delete a bus that has a rule, to every node. All but the first get the stored refusal.
fn refusal_is_repeated(nodes: &Nodes, bus: &str, request_id: &str) -> Outcome {
    for number in nodes.numbers() {
        let words = ["bus", "delete", bus, "--request-id", request_id];
        let (_, said) = run(nodes, number, &Program::Command.find()?, &words)?;
        ensure!(said.to_string().contains("can't be deleted since it has rules."), "node {number}: {said}");
    }
    Ok(())
}

/// Checks that nothing which version 0.1.0 cannot read is accepted before the upgrade is finished.
fn new_features_wait(nodes: &Nodes, number: u64, queue: &str) -> Outcome {
    for words in [
        &["queue", "send", queue, "--body", "x"][..],
        &["queue", "create", "delayed", "--delay", "1"],
        &["queue", "create", "tagged", "--tag", "a=b"],
        &["user", "create", "bounded", "--boundary", "arn:aws:iam::aws:policy/AmazonSQSFullAccess"],
        &["archive", "create", "early"],
        &["dead-letter", "redrive", "--all"],
        &["backup", "create", &nodes.home().join("early.backup").to_string_lossy()],
        &["cluster", "rotation", "start", "root-key"],
        &["rule", "put", "night", "--schedule", "cron(0 20-2 * * ? *)"],
        &["oidc-provider", "create", "id.example", "--client-id", "app"],
    ] {
        let (_, output) = run(nodes, number, &Program::Command.find()?, words)?;
        ensure!(output.to_string().contains("FEATURE_NOT_READY"), "{words:?}: {output}");
    }
    Ok(())
}

/// Version 0.2.0 would not see these tags, so a policy that tests them would apply only on some nodes.
fn tags_of_providers_wait(nodes: &Nodes, number: u64) -> Outcome {
    let bascule = Program::Command.find()?;
    let (_, said) = run(nodes, number, &bascule, &["oidc-provider", "create", "id.example", "--client-id", "app"])?;
    let said = said.to_string();
    let arn = said.split('"').find(|text| text.contains(":oidc-provider/")).with_context(|| said.clone())?;
    let (_, said) = run(nodes, number, &bascule, &["tag", "set", arn, "--tag", "a=b"])?;
    ensure!(said.to_string().contains("FEATURE_NOT_READY"), "{said}");
    Ok(())
}
