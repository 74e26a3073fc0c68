//! Creates one of everything that the console shows. Each text that may have markup has it.

use bascule_api::v1::{
    CreateEncryptionKeyRequest, CreateEventBusRequest, CreateRegistryRequest, CreateSchemaRequest,
    DisableEncryptionKeyRequest, PutEventsRequestEntry, PutRuleRequest, SchemaType, Target,
};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::principals::{ACCOUNT, trust};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use serde_json::json;

/// It would add an element in text, in an attribute and in a text area, and run a command in a shell.
pub const MARKUP: &str = r#"</textarea>"'><img id=injected src=x>$(exit 9)"#;
/// Only the content of the events has this.
pub const PAYLOAD: &str = "only-in-the-payload";
/// The query that names the target, whose queue does not exist.
pub const TARGET: &str = "bus=shop&rule=orders&target=lost";

/// An event that the rule `orders` matches.
pub fn order() -> PutEventsRequestEntry {
    let detail = json!({"note": MARKUP, "card": PAYLOAD}).to_string();
    PutEventsRequestEntry { event_bus_name: "shop".to_owned(), ..entry("com.example.shop", MARKUP, &detail) }
}

pub async fn put_orders(client: &Client, count: usize) -> Outcome {
    for some in vec![order(); count].chunks(10) {
        client.put(some.to_vec()).await?;
    }
    Ok(())
}

/// Returns the id of an event that has become a dead letter.
pub async fn create(client: &Client) -> Outcome<String> {
    let (session, markup) = (client.session(), || MARKUP.to_owned());
    let bus = CreateEventBusRequest { name: "shop".to_owned(), description: markup(), ..Default::default() };
    session.event_buses().create_event_bus(bus).await?;
    let rule = PutRuleRequest {
        name: "orders".to_owned(),
        event_bus_name: "shop".to_owned(),
        event_pattern: json!({"detail-type": [MARKUP]}).to_string(),
        description: markup(),
        ..Default::default()
    };
    session.rules().put_rule(rule).await?;
    client.archive("kept", "shop", "").await?;
    let key = CreateEncryptionKeyRequest { name: "old".to_owned(), description: markup(), ..Default::default() };
    session.encryption_keys().create_encryption_key(key).await?;
    let key = DisableEncryptionKeyRequest { name: "old".to_owned(), ..Default::default() };
    session.encryption_keys().disable_encryption_key(key).await?;
    let registry = CreateRegistryRequest { name: "shop".to_owned(), description: markup(), ..Default::default() };
    session.schemas().create_registry(registry).await?;
    schema(client, "order").await?;
    let role_arn = client.role("delivery", &trust(r#"{"Service":"events.amazonaws.com"}"#), "").await?;
    let kept = Target { role_arn, ..target("denied", &client.queue("denied").await?) };
    let lost = Target {
        input: Some(json!(MARKUP).to_string()),
        ..target("lost", &format!("arn:aws:sqs:us-east-1:{ACCOUNT}:lost"))
    };
    let id = client.put_after(client.targets("shop", "orders", vec![lost, kept]).await?, order()).await?;
    wait::until("a dead letter", WAIT_TIMEOUT, async || Ok(client.dead_letters("shop").await?.pop())).await?;
    Ok(id)
}

pub async fn schema(client: &Client, name: &str) -> Outcome {
    let schema = CreateSchemaRequest {
        registry_name: "shop".to_owned(),
        name: name.to_owned(),
        description: MARKUP.to_owned(),
        r#type: SchemaType::JsonSchemaDraft4.into(),
        content: json!({"type": "object", "title": MARKUP}).to_string(),
        ..Default::default()
    };
    client.session().schemas().create_schema(schema).await?;
    Ok(())
}
