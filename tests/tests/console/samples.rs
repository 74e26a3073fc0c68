//! Creates one of everything that the console shows. Each text that may have markup has it.

use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{
    ComparisonOperator, CreateAlarmRequest, CreateEncryptionKeyRequest, CreateEventBusRequest, CreatePipeRequest,
    CreateRegistryRequest, CreateScheduleRequest, CreateSchemaRequest, CreateServiceDestinationRequest,
    CreateValidatorRequest, CreateWebhookSourceRequest, DisableEncryptionKeyRequest, NoAuthorization, PipeFilter,
    PipeFilterCriteria, PutEventsRequestEntry, PutRuleRequest, ScheduleTarget, SchemaType, SendMessageEntry,
    SendMessageRequest, Target, TreatMissingData, ValidationMode, WebhookPreset,
};
use bascule_tests::Outcome;
use bascule_tests::browser::{Browser, Page};
use bascule_tests::client::{Client, entry, secret, signing, target};
use bascule_tests::principals::{ACCOUNT, allow, trust};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use serde_json::json;

/// It would add an element in text, in an attribute and in a text area, and run a command in a shell.
pub const MARKUP: &str = r#"</textarea>"'><img id=injected src=x>$(exit 9)"#;
/// Only the content of the events has this.
pub const PAYLOAD: &str = "only-in-the-payload";
/// No page may show this.
pub const SECRET: &str = "a-secret-of-enough-bytes";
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

pub fn arn(service: &str, resource: &str) -> String {
    format!("arn:aws:{service}:us-east-1:{ACCOUNT}:{resource}")
}

pub async fn send(client: &Client, queue: &str, count: usize) -> Outcome {
    for some in vec![SendMessageEntry { body: order().detail, ..Default::default() }; count].chunks(10) {
        let request = SendMessageRequest { queue_name: queue.to_owned(), entries: some.to_vec(), ..Default::default() };
        client.session().queues().send_message(request).await?;
    }
    Ok(())
}

/// Puts events that go into quarantine, and returns the id of the last.
pub async fn put_invalid(client: &Client, count: usize) -> Outcome<String> {
    let mut id = String::new();
    for some in vec![PutEventsRequestEntry { event_bus_name: "strict".to_owned(), ..order() }; count].chunks(10) {
        id = client.put(some.to_vec()).await?.pop().unwrap_or_default();
    }
    Ok(id)
}

/// A schedule that sends to a queue with a role. It runs once, at the start of `year`.
pub async fn schedule(client: &Client, name: &str, year: u32, (queue, role): (&str, &str)) -> Outcome {
    let role_arn = format!("arn:aws:iam::{ACCOUNT}:role/{role}");
    let schedule = CreateScheduleRequest {
        name: name.to_owned(),
        description: MARKUP.to_owned(),
        schedule_expression: format!("at({year}-01-01T00:00:00)"),
        target: Some(ScheduleTarget {
            arn: arn("sqs", queue),
            role_arn,
            input: MARKUP.to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    };
    client.session().schedules().create_schedule(schedule).await?;
    Ok(())
}

pub async fn webhook_source(client: &Client, name: &str) -> Outcome {
    let source = CreateWebhookSourceRequest {
        name: name.to_owned(),
        description: MARKUP.to_owned(),
        event_bus_arn: arn("events", "event-bus/shop"),
        source: MARKUP.to_owned(),
        preset: WebhookPreset::Github.into(),
        secret: secret(SECRET),
        ..Default::default()
    };
    client.session().webhook_sources().create_webhook_source(source).await?;
    Ok(())
}

/// It has no schema, so it quarantines every event of this source.
pub async fn validator(client: &Client, name: &str, source: &str) -> Outcome {
    let validator = CreateValidatorRequest {
        name: name.to_owned(),
        description: MARKUP.to_owned(),
        event_bus_arn: arn("events", "event-bus/strict"),
        source: source.to_owned(),
        detail_type: MARKUP.to_owned(),
        mode: ValidationMode::Quarantine.into(),
        ..Default::default()
    };
    client.session().validators().create_validator(validator).await?;
    Ok(())
}

/// A pipe between two queues, with a role of its own that has `rights`.
pub async fn pipe(client: &Client, name: &str, (from, to): (&str, &str), rights: &str) -> Outcome {
    let trusted = trust(r#"{"Service":"pipes.amazonaws.com"}"#);
    let pattern = json!({"body": {"note": [MARKUP]}}).to_string();
    let pipe = CreatePipeRequest {
        name: name.to_owned(),
        description: MARKUP.to_owned(),
        role_arn: client.role(&format!("pipe-{name}"), &trusted, rights).await?,
        source: arn("sqs", from),
        target: arn("sqs", to),
        filter_criteria: Some(PipeFilterCriteria { filters: vec![PipeFilter { pattern }] }),
        ..Default::default()
    };
    client.session().pipes().create_pipe(pipe).await?;
    Ok(())
}

/// Nothing sends to it.
pub async fn broker(client: &Client, name: &str) -> Outcome {
    let broker = CreateServiceDestinationRequest {
        name: format!("rabbitmq/{name}"),
        description: MARKUP.to_owned(),
        connection_arn: arn("events", "connection/open"),
        addresses: vec!["127.0.0.1:1".to_owned()],
        routing_key: "orders".to_owned(),
        ..Default::default()
    };
    client.session().service_destinations().create_service_destination(broker).await?;
    Ok(())
}

/// Adds to [`create`] one of each other resource, and trouble for the overview. Returns the id of a quarantined event.
pub async fn create_managed(client: &Client) -> Outcome<String> {
    client.queue("jobs").await?;
    send(client, "jobs", 2).await?;
    let trusted = trust(r#"{"Service":"scheduler.amazonaws.com"}"#);
    client.role("runs", &trusted, &allow("sqs:SendMessage", "*")).await?;
    client.role("powerless", &trusted, "").await?;
    schedule(client, "later", 2199, ("jobs", "runs")).await?;
    schedule(client, "failed", 2020, ("missing", "runs")).await?;
    schedule(client, "stuck", 2020, ("jobs", "powerless")).await?;
    pipe(client, "forbidden", ("jobs", "denied"), "").await?;
    client.destination("hook", "https://127.0.0.1:1/orders/a-rather-long-path/with-several-parts", signing()).await?;
    client.connection("open", Method::None(NoAuthorization {})).await?;
    broker(client, "orders").await?;
    webhook_source(client, "pushes").await?;
    client.bus("strict").await?;
    validator(client, "nothing", "*").await?;
    let alarm = CreateAlarmRequest {
        name: "few-events".to_owned(),
        metric_name: "EventsPublished".to_owned(),
        period_seconds: 10,
        comparison_operator: ComparisonOperator::LessThanThreshold.into(),
        threshold: 1e9,
        treat_missing_data: TreatMissingData::Breaching.into(),
        ..Default::default()
    };
    client.session().alarms().create_alarm(alarm).await?;
    let failed = async || Ok(client.dead_letters("schedule-group/default").await?.pop());
    wait::until("a failed run", WAIT_TIMEOUT, failed).await?;
    put_invalid(client, 1).await
}

/// Returns the overview when it shows the trouble that takes time.
pub async fn await_trouble(browser: &Browser) -> Outcome<Page> {
    let shows = async || {
        let page = browser.get("/").await?;
        Ok(["few-events is firing", "about 1 run of schedules", "forbidden is blocked"]
            .iter()
            .all(|it| page.text().contains(it))
            .then_some(page))
    };
    wait::until_every(wait::LONG_PAUSE, "the overview shows the alarm, the run and the pipe", WAIT_TIMEOUT * 2, shows)
        .await
}
