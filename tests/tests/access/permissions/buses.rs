//! Permission test rows for events and buses.

use anyhow::ensure;
use bascule_api::v1::{
    ExplainEventRequest, GetEventRequest, GetEventResponse, PutEventsRequest, PutEventsRequestEntry, PutEventsResponse,
    SearchEventsRequest,
};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, signing};
use bascule_tests::wait;
use prost::Message as _;

use super::{DenialForm, Row, row, text};

const BUS: &str = "events:event-bus/orders";
/// An endpoint with no listener, so that deliveries stay pending.
const NOWHERE: &str = "https://127.0.0.1:9/";

/// Puts an event that stays pending throughout the test, and returns its id.
pub async fn set_up(operator: &Client) -> Outcome<String> {
    let destination = operator.destination("nowhere", NOWHERE, signing()).await?;
    operator.rule("", "owed", r#"{"source":["owed"]}"#).await?;
    operator.targets("", "owed", vec![bascule_tests::client::target("t", &destination)]).await?;
    let id = operator.put_one(entry("owed", "t", "{}")).await?;
    wait::until("the event is owed", wait::WAIT_TIMEOUT, async || {
        let request = GetEventRequest { event_id: id.clone(), event_bus_name: String::new() };
        Ok(operator.session().events().get_event(request).await.is_ok().then_some(()))
    })
    .await?;
    Ok(id)
}

/// Rows that create and use the bus `orders`, and read the given pending event.
pub fn create_rows(owed: &str) -> Vec<Row> {
    let mut rows = vec![
        row!(CreateEventBus { name: text("orders"), tags: [(text("stage"), text("prod"))].into() } => [
            ("events:CreateEventBus", BUS), ("events:TagResource", BUS),
        ]),
        row!(DescribeEventBus { name: text("orders") } => [("events:DescribeEventBus", BUS)]),
        row!(UpdateEventBus { name: text("orders"), description: Some(text("what was ordered")) } => [
            ("events:UpdateEventBus", BUS),
        ]),
        row!(ListEventBuses {} => [("events:ListEventBuses", "*")]),
    ];
    rows.extend(permissions());
    rows.extend(events(owed));
    rows.extend(history(owed));
    rows
}

fn history(event_id: &str) -> [Row; 3] {
    let explain = ExplainEventRequest { event_id: text(event_id), event_bus_name: text("orders"), rule: String::new() };
    let search = SearchEventsRequest { event_bus_name: text("orders"), ..SearchEventsRequest::default() };
    let by_content = SearchEventsRequest { event_pattern: text(r#"{"detail":{"id":[1]}}"#), ..search.clone() };
    let read = ("bascule:ReadEventHistory", BUS);
    [row(&explain, &[read]), row(&search, &[read]), row(&by_content, &[read, ("bascule:GetEvent", BUS)])]
}

fn permissions() -> Vec<Row> {
    let event_bus_name = || text("orders");
    vec![
        row!(PutPermission {
            event_bus_name: event_bus_name(), action: text("events:PutEvents"), principal: text("444455556666"),
            statement_id: text("theirs"),
        } => [("events:PutPermission", BUS)]),
        row!(RemovePermission { event_bus_name: event_bus_name(), statement_id: text("theirs") } => [
            ("events:RemovePermission", BUS),
        ]),
    ]
}

fn events(owed: &str) -> Vec<Row> {
    let entry = PutEventsRequestEntry { event_bus_name: text("orders"), ..entry("shop", "sold", "{}") };
    vec![
        row!(StreamEvents {
            sequence: 1, timeout_ms: 10_000,
            put: Some(PutEventsRequest { entries: vec![entry.clone()], ..PutEventsRequest::default() }),
        } => [("events:PutEvents", BUS)]),
        row!(PutEvents { entries: vec![entry] } => [("events:PutEvents", BUS)]).shaped(DenialForm::Entry).good(
            |answer| {
                let answer = PutEventsResponse::decode(answer.clone())?;
                ensure!(answer.failed_entry_count == 0 && !answer.entries[0].event_id.is_empty(), "{answer:?}");
                Ok(())
            },
        ),
        row!(TailEvents { event_bus_name: text("orders") } => [("bascule:TailEvents", BUS)]),
        row!(GetEvent { event_id: text(owed), event_bus_name: String::new() } => [
            ("bascule:GetEvent", "events:event-bus/default"),
        ])
        .good(|answer| {
            let answer = GetEventResponse::decode(answer.clone())?;
            ensure!(answer.event.contains("owed"), "{answer:?}");
            Ok(())
        }),
    ]
}

/// The row that deletes the bus. Runs after its rules are deleted.
pub fn delete_rows() -> Vec<Row> {
    vec![row!(DeleteEventBus { name: text("orders") } => [("events:DeleteEventBus", BUS)])]
}
