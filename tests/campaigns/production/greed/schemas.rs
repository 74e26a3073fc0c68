//! The greedy account enforces more schemas than a node keeps compiled for it. Another account's schema is still kept.

use anyhow::{Context as _, ensure};
use bascule_api::v1::{CreateRegistryRequest, CreateSchemaRequest, CreateValidatorRequest, SchemaType, ValidationMode};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::Daemon;
use serde_json::{Map, json};

use super::{GREEDY, Greedy, OTHER, PAUSE, Turn, repeat, turn};

/// Together they need more than the node's whole memory for schemas.
const SCHEMAS: usize = 200;
/// Each counts as at least 2 KiB.
const PROPERTIES: usize = 30;

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    for (client, (account, count)) in greedy.both().into_iter().zip([(GREEDY, SCHEMAS), (OTHER, 1)]) {
        let registry = CreateRegistryRequest { name: "shops".to_owned(), ..Default::default() };
        client.session().schemas().create_registry(registry).await?;
        for number in 0..count {
            Box::pin(enforce(client, account, number)).await?;
        }
    }
    greedy.world.cluster.await_views().await?;
    let event = |number| entry(&format!("shop-{number}"), "order", r#"{"p0":"a"}"#);
    // The memory is full after the first round.
    let take_all =
        repeat(2 * SCHEMAS, PAUSE, async |number| greedy.clients[0].put_one(event(number % SCHEMAS)).await.map(drop));
    let played = turn("the memory for compiled schemas", Box::pin(take_all)).await?;
    let not_kept = async || {
        let metrics = greedy.world.cluster.of_first_node(Daemon::metrics).await?;
        Outcome::Ok(*metrics.get("bascule_schemas_not_kept_total").context("the node has no such metric")? as u64)
    };
    let before = not_kept().await?;
    ensure!(before > 0, "all {SCHEMAS} schemas were kept");
    greedy.other.put_one(event(0)).await?;
    ensure!(not_kept().await? == before, "another account's schema was not kept");
    Ok(played)
}

async fn enforce(client: &Client, account: &str, number: usize) -> Outcome {
    let name = format!("shop-{number}");
    let properties: Map<_, _> = (0..PROPERTIES).map(|nth| (format!("p{nth}"), json!({"type": "string"}))).collect();
    let schema = CreateSchemaRequest {
        registry_name: "shops".to_owned(),
        name: name.clone(),
        r#type: SchemaType::JsonSchema202012.into(),
        content: json!({"properties": properties}).to_string(),
        ..Default::default()
    };
    let schema = client.session().schemas().create_schema(schema).await?.into_inner().schema.unwrap_or_default();
    let validator = CreateValidatorRequest {
        name: name.clone(),
        event_bus_arn: format!("arn:aws:events:us-east-1:{account}:event-bus/default"),
        source: name,
        schema_arn: schema.arn,
        mode: ValidationMode::Reject.into(),
        ..Default::default()
    };
    client.session().validators().create_validator(validator).await?;
    Ok(())
}
