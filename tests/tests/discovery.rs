//! Tests the discovery of schemas, and the warning about a pattern that matches none.
//!
//! In: the built programs.
//! Out: a failure for each schema that is missing, misses a field or shows a value.
//! Never: a wait for a fixed time.

use anyhow::{Context as _, ensure};
use bascule_api::v1::{
    CreateDiscovererRequest, CreateRegistryRequest, CreateSchemaRequest, CreateValidatorRequest, DescribeSchemaRequest,
    GetDiscoveredSchemaRequest, PutRuleRequest, Schema, SchemaType,
};
use bascule_tests::client::{Client, entry, reason};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::principals::{TestPrincipals, allow};
use bascule_tests::wait::{self, LONG_PAUSE, WAIT_TIMEOUT};
use bascule_tests::{Outcome, audit, command};

const NAME: &str = "events-event-bus-default";
const BUS: &str = "arn:aws:events:us-east-1:000000000000:event-bus/default";

/// Runs a command line, and checks whether it succeeds and that it says `part`.
fn check_command(daemon: &Daemon, line: &str, succeeds: bool, part: &str) -> Outcome {
    let said = command::run(daemon, &line.split(' ').collect::<Vec<_>>())?;
    let has_part = said.output.contains(part) || said.errors.contains(part);
    ensure!((said.code == Some(0)) == succeeds && has_part, "`{line}` should say `{part}`: {said:?}");
    Ok(())
}

async fn describe(client: &Client, name: &str) -> Option<Schema> {
    let (registry_name, name) = ("discovered-schemas".to_owned(), name.to_owned());
    let request = DescribeSchemaRequest { registry_name, name, ..Default::default() };
    client.session().schemas().describe_schema(request).await.ok()?.into_inner().schema
}

/// Waits until the newest version of a discovered schema has all of these fields.
async fn discovered(client: &Client, name: &str, fields: &[&str]) -> Outcome<Schema> {
    let mut last = None;
    let found = wait::until_every(LONG_PAUSE, name, FORM_LIMIT, async || {
        last = describe(client, name).await;
        Ok(last.clone().filter(|schema| fields.iter().all(|field| schema.content.contains(&format!("\"{field}\":")))))
    });
    let found = found.await;
    found.with_context(|| format!("{fields:?} in {last:?}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_discoverer_follows_the_accepted_events_of_its_bus() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    check_command(&daemon, "discoverer create --bus absent", false, "does not exist")?;
    check_command(&daemon, "discoverer create --tag team=shop", true, NAME)?;
    check_command(&daemon, "discoverer create second", false, "already has this event bus")?;
    let (name, event_bus_arn, source) = ("v".to_owned(), BUS.to_owned(), "refused".to_owned());
    let validator = CreateValidatorRequest { name, event_bus_arn, source, ..Default::default() };
    client.session().validators().create_validator(validator).await?;
    ensure!(client.try_put(vec![entry("refused", "Order", "{}")]).await?.failed_entry_count == 1);
    client.put_one(entry("shop", "order placed", r#"{"card":"4111-1111"}"#)).await?;
    let first = discovered(&client, "shop@OrderPlaced", &["card"]).await?;
    ensure!(
        first.schema_version == 1 && first.detail_type == "order placed" && !first.content.contains("4111"),
        "{first:?}"
    );

    check_command(&daemon, &format!("discoverer stop {NAME}"), true, "STOPPED")?;
    client.put_one(entry("shop", "order placed", r#"{"while_stopped":1}"#)).await?;
    check_command(&daemon, &format!("discoverer update {NAME} --skip-other-accounts"), true, "STOPPED")?;
    check_command(&daemon, &format!("discoverer start {NAME}"), true, "STARTED")?;
    client.queued("orders", r#"{"source":["shop"]}"#).await?;
    client.put_one(entry("shop", "order placed", r#"{"card":"5500"}"#)).await?;
    client.put_one(entry("shop", "order placed", r#"{"coupon":null}"#)).await?;
    let second = discovered(&client, "shop@OrderPlaced", &["card", "coupon"]).await?;
    ensure!(second.schema_version == 2 && !second.content.contains("while_stopped"), "{second:?}");
    ensure!(describe(&client, "refused@Order").await.is_none());

    let record = wait::until("the audit record", WAIT_TIMEOUT, async || {
        Ok(audit::lookup(client.session(), &[("EventName", "UpdateSchema")]).await?.pop())
    });
    let record = record.await?;
    ensure!(record["userIdentity"].to_string().contains(NAME) && record.to_string().contains(&second.arn), "{record}");

    let folder = daemon.home().join("folder").display().to_string();
    check_command(&daemon, &format!("export {folder}"), true, "discoverers.yaml")?;
    check_command(&daemon, &format!("discoverer delete {NAME}"), true, "")?;
    check_command(&daemon, &format!("discoverer describe {NAME}"), false, "does not exist")?;
    check_command(&daemon, &format!("apply {folder} --prune"), true, NAME)?;
    check_command(&daemon, &format!("plan {folder} --detailed-exitcode"), true, "")?;
    check_command(&daemon, "discoverer list --bus default", true, NAME)?;
    ensure!(describe(&client, "shop@OrderPlaced").await.is_some(), "the schema was pruned");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_several_nodes_discover_adds_up() -> Outcome {
    let nodes = Nodes::form(&Plan { groups: 2, ways: Ways::Straight, ..Plan::zones(3) }).await?;
    let mut clients = Vec::new();
    for number in nodes.numbers() {
        clients.push(nodes.client(number).await?);
    }
    let request = CreateDiscovererRequest { event_bus_arn: BUS.to_owned(), ..Default::default() };
    let index = clients[0].session().discoverers().create_discoverer(request).await?.into_inner().control_index;
    let fields = ["one", "two", "three"];
    // A write that fails during an election is made up for only by later events.
    let merged = wait::until_every(LONG_PAUSE, "all three fields", FORM_LIMIT, async || {
        for (client, field) in clients.iter().zip(fields) {
            let _ = client.try_put_after(index, vec![entry("shop", "Order", &format!(r#"{{"{field}":1}}"#))]).await;
        }
        let schema = describe(&clients[0], "shop@Order").await;
        Ok(schema.filter(|schema| fields.iter().all(|field| schema.content.contains(&format!("\"{field}\":")))))
    });
    let merged = merged.await?;
    ensure!(merged.version_count <= 3, "{merged:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_is_checked_against_the_schemas_that_its_author_may_read() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let operator = principals.operator();
    let infer = async |events: &[&str]| {
        let request =
            GetDiscoveredSchemaRequest { events: events.iter().map(ToString::to_string).collect(), r#type: 0 };
        operator.session().discoverers().get_discovered_schema(request).await
    };
    let event = r#"{"source":"shop","detail-type":"Order","detail":{"amount":5}}"#;
    for events in [&[][..], &[event; 11], &[event, r#"{"amount":5}"#]] {
        let refused = infer(events).await.err().context("not refused")?;
        ensure!(reason(&refused) == "VALIDATION_FAILED" && refused.message().contains("Events"), "{refused:?}");
    }
    let (content, name) = (infer(&[event]).await?.into_inner().content, || "shop".to_owned());
    let mut schemas = operator.session().schemas();
    schemas.create_registry(CreateRegistryRequest { name: name(), ..Default::default() }).await?;
    let r#type = SchemaType::OpenApi3.into();
    schemas
        .create_schema(CreateSchemaRequest {
            registry_name: name(),
            name: name(),
            r#type,
            content,
            ..Default::default()
        })
        .await?;

    let author = principals.user("author", &allow("events:PutRule", "*")).await?;
    let misspelt = r#"{"source":["shop"],"detail":{"amuont":[5]}}"#;
    for (client, pattern, expected) in [
        (operator, misspelt, Some("did you mean `amount`?")),
        (operator, r#"{"source":["shop"],"detail":{"amount":["5"]}}"#, Some("allows an integer")),
        (operator, r#"{"source":["shop"],"detail":{"amount":[5]}}"#, None),
        (operator, r#"{"source":["billing"],"detail":{"amuont":[5]}}"#, None),
        (operator, r#"{"detail":{"colour":[5]}}"#, None),
        (&author, misspelt, None),
    ] {
        let request = PutRuleRequest { name: "r".to_owned(), event_pattern: pattern.to_owned(), ..Default::default() };
        let warnings = client.session().rules().put_rule(request).await?.into_inner().warnings;
        let found = warnings.first().map(|it| expected.is_some_and(|part| it.warning_message.contains(part)));
        ensure!(found == expected.map(|_| true), "{pattern}: {warnings:?}");
    }
    check_command(&daemon, &format!("rule put r --pattern {misspelt}"), true, "NO_SCHEMA_MATCHES")?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_account_does_not_wait_for_the_many_schemas_of_another() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (busy, quiet) = (principals.operator(), &principals.account("222222222222", "").await?);
    let discover = async |client: &Client, event_bus_arn| {
        let request = CreateDiscovererRequest { event_bus_arn, ..Default::default() };
        client.session().discoverers().create_discoverer(request).await
    };
    discover(busy, BUS.to_owned()).await?;
    discover(quiet, BUS.replace("000000000000", "222222222222")).await?;
    let mut tries = 0;
    let source = wait::until("an event is put while many schemas wait", 4 * WAIT_TIMEOUT, async || {
        tries += 1;
        let source = format!("shop{tries}");
        for tens in 0..10 {
            busy.try_put((0..10).map(|ones| entry(&source, &format!("Kind{tens}{ones}"), "{}")).collect()).await?;
        }
        // This one is in the round that has most of them.
        discovered(busy, &format!("{source}@Kind20"), &[]).await?;
        quiet.put_one(entry(&source, "Order", "{}")).await?;
        Ok(describe(busy, &format!("{source}@Kind60")).await.is_none().then_some(source))
    });
    let source = Box::pin(source).await?;
    let order = discovered(quiet, &format!("{source}@Order"), &[]).await?;
    let last = discovered(busy, &format!("{source}@Kind99"), &[]).await?;
    let [order, last] = [order, last].map(|schema| schema.last_modified_time.map(|time| (time.seconds, time.nanos)));
    ensure!(order < last, "{order:?} {last:?}");
    daemon.end()
}
