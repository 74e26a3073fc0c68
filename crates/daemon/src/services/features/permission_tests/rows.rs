//! Requests that need several permissions, or that name their resource in an unusual way.
//!
//! The table with a row for every operation is in `tests/tests/access/permissions/`.

/// Like [`row`], for the request of an operation with these fields.
macro_rules! row {
    ($operation:ident { $($field:ident $(: $value:expr)?),* $(,)? } => $asks:expr) => {{
        #[allow(clippy::needless_update, reason = "some rows set every field")]
        let request =
            bascule_permissions::operation::requests::$operation { $($field $(: $value)?,)* ..Default::default() };
        row(&request, &$asks)
    }};
}

mod archives;
mod encryption_keys;
mod organizations;
mod principals;
mod replays;
mod sessions;

use std::collections::BTreeMap;

use bascule_api::v1::subscribe_request::Action;
use bascule_api::v1::{
    DeadLetterConfig, ListTagsForResourceRequest, PutEventsRequestEntry, RedrivePolicy, SubscribeStart, Target,
};
use bascule_permissions::operation::Operation;
use bascule_permissions::{Accesses, RequiresPermissions};

use super::asking;

/// The actual and expected permissions of one operation.
pub struct Row {
    pub operation: Operation,
    pub accesses: Accesses,
    pub expected: Vec<(&'static str, String)>,
}

/// Builds a row for a caller in the test account. `expected` lists actions with `service:resource` or `*`.
fn row<F, Q: RequiresPermissions<F>>(request: &Q, expected: &[(&'static str, &str)]) -> Row {
    let expected = expected.iter().map(|(action, resource)| (*action, full(resource))).collect();
    Row { operation: Q::OPERATION, accesses: super::with_targets(request.accesses(&asking())), expected }
}

/// Expands `service:resource` to an ARN in the test account.
pub fn full(resource: &str) -> String {
    match resource.split_once(':') {
        Some(("arn", _)) => resource.to_owned(),
        Some((service @ ("iam" | "organizations"), rest)) => format!("arn:aws:{service}::111122223333:{rest}"),
        Some((service, rest)) => format!("arn:aws:{service}:us-east-1:111122223333:{rest}"),
        None => resource.to_owned(),
    }
}

pub fn entry(bus: &str) -> PutEventsRequestEntry {
    let text = str::to_owned;
    PutEventsRequestEntry {
        source: text("shop"),
        detail_type: text("sold"),
        detail: text("{}"),
        event_bus_name: text(bus),
        ..PutEventsRequestEntry::default()
    }
}

pub fn rows() -> Vec<Row> {
    let mut rows = events_and_buses();
    rows.extend(rules());
    rows.extend(targets());
    rows.extend(destinations_and_connections());
    rows.extend(queues());
    rows.extend(tags_and_operators());
    rows.extend(principals::rows());
    rows.extend(organizations::rows());
    rows.extend(archives::rows());
    rows.extend(sessions::rows());
    rows.extend(encryption_keys::rows());
    rows.extend(replays::rows());
    rows
}

fn text(text: &str) -> String {
    text.to_owned()
}

fn events_and_buses() -> Vec<Row> {
    let name = || text("orders");
    let bus = "events:event-bus/orders";
    vec![
        row!(PutEvents { entries: vec![entry("orders"), entry(""), entry(&full(bus))] } => [
            ("events:PutEvents", bus), ("events:PutEvents", "events:event-bus/default"), ("events:PutEvents", bus),
        ]),
        row(&bascule_api::v1::StreamEventsRequest::default(), &[("events:PutEvents", "events:event-bus/default")]),
        row(
            &bascule_api::v1::ExplainEventRequest { event_bus_name: full(bus), ..Default::default() },
            &[("bascule:ReadEventHistory", bus)],
        ),
        row(
            &bascule_api::v1::SearchEventsRequest { event_bus_name: full(bus), ..Default::default() },
            &[("bascule:ReadEventHistory", bus)],
        ),
        row!(GetEvent { event_bus_name: full(bus) } => [("bascule:GetEvent", bus)]),
        row!(CreateEventBus {
            name: name(), tags: [(text("stage"), text("prod"))].into(),
            dead_letter_config: Some(DeadLetterConfig { arn: full("sqs:letters") }),
        } => [("events:CreateEventBus", bus), ("events:TagResource", bus), ("sqs:SendMessage", "sqs:letters")]),
        row!(UpdateEventBus { dead_letter_config: Some(DeadLetterConfig { arn: full("sqs:letters") }) } => [
            ("events:UpdateEventBus", "events:event-bus/default"), ("sqs:SendMessage", "sqs:letters"),
        ]),
        row!(RemovePermission { event_bus_name: full(bus) } => [("events:RemovePermission", bus)]),
    ]
}

fn rules() -> Vec<Row> {
    let (name, event_bus_name) = (|| text("ship"), || text("orders"));
    let (on_bus, on_default) = ("events:rule/orders/ship", "events:rule/ship");
    let role = "iam:role/carry";
    vec![
        row!(PutRule {
            name: name(), event_bus_name: event_bus_name(), role_arn: full(role),
            tags: [(text("stage"), text("prod"))].into(),
        } => [("events:PutRule", on_bus), ("iam:PassRole", role), ("events:TagResource", on_bus)]),
        row!(DescribeRule { name: name(), event_bus_name: text("default") } => [("events:DescribeRule", on_default)]),
        row!(EnableRule { name: name() } => [("events:EnableRule", on_default)]),
        row!(DisableRule { name: name(), event_bus_name: full("events:event-bus/orders") } => [
            ("events:DisableRule", on_bus),
        ]),
    ]
}

fn targets() -> Vec<Row> {
    let (event_bus_name, rule) = (|| text("orders"), || text("ship"));
    let (on_bus, on_default) = ("events:rule/orders/ship", "events:rule/ship");
    let (role, other) = ("iam:role/carry", "iam:role/team/haul");
    let target =
        |role: &str| Target { id: text("t"), arn: full("sqs:inbox"), role_arn: full(role), ..Target::default() };
    let lent = |arn: &str| Target { id: text("t"), arn: arn.to_owned(), ..Target::default() };
    let letters = DeadLetterConfig { arn: full("sqs:letters") };
    let targets = vec![
        target(role),
        Target { dead_letter_config: Some(letters), ..target(other) },
        target(role),
        Target::default(),
        // For targets in the same account, the caller needs the permission that the service will use.
        lent(&full("sqs:outbox")),
        lent(&full("events:event-bus/b")),
        lent(&full("events:api-destination/crm/8b1c6ee1-0000-4000-8000-9f1e7f2d3c4b")),
        lent(&full("logs:log-group:/shop:*")),
        lent("arn:aws:sqs:us-east-1:999999999999:outbox"),
    ];
    vec![
        row!(PutTargets { rule: rule(), event_bus_name: event_bus_name(), targets } => [
            ("events:PutTargets", on_bus), ("iam:PassRole", role), ("iam:PassRole", other),
            ("sqs:SendMessage", "sqs:letters"), ("sqs:SendMessage", "sqs:outbox"),
            ("events:PutEvents", "events:event-bus/b"), ("events:InvokeApiDestination", "events:api-destination/crm"),
            ("logs:PutLogEvents", "logs:log-group:/shop"),
        ]),
        row!(RemoveTargets { rule: rule() } => [("events:RemoveTargets", on_default)]),
        row!(ListRuleNamesByTarget { target_arn: full("sqs:inbox") } => [
            ("events:ListRuleNamesByTarget", "events:rule/*"),
        ]),
    ]
}

fn destinations_and_connections() -> Vec<Row> {
    let name = || text("crm");
    let (destination, connection) = ("events:api-destination/crm", "events:connection/crm");
    let with_uuid = || full("events:connection/crm/8b1c6ee1-0000-4000-8000-9f1e7f2d3c4b");
    vec![
        row!(CreateApiDestination { name: name(), connection_arn: with_uuid() } => [
            ("events:CreateApiDestination", destination), ("events:CreateApiDestination", connection),
        ]),
        row!(UpdateApiDestination { name: name(), connection_arn: Some(full(connection)) } => [
            ("events:UpdateApiDestination", destination), ("events:UpdateApiDestination", connection),
            ("events:CreateApiDestination", connection),
        ]),
    ]
}

fn queues() -> Vec<Row> {
    let queue_name = || text("inbox");
    let queue = "sqs:inbox";
    let start = SubscribeStart { queue_name: queue_name(), ..SubscribeStart::default() };
    vec![
        row!(CreateQueue {
            name: queue_name(),
            redrive_policy: Some(RedrivePolicy { dead_letter_target_arn: full("sqs:letters"), max_receive_count: 3 }),
        } => [("sqs:CreateQueue", queue), ("sqs:SendMessage", "sqs:letters")]),
        row!(PurgeQueue { queue_name: full(queue) } => [("sqs:PurgeQueue", queue)]),
        row!(DeleteQueuePolicy { queue_name: full(queue) } => [("sqs:SetQueueAttributes", queue)]),
        row!(ChangeMessageVisibility { queue_name: full(queue) } => [("sqs:ChangeMessageVisibility", queue)]),
        row!(Subscribe { action: Some(Action::Start(start)) } => [("sqs:ReceiveMessage", queue)]),
    ]
}

fn tags_and_operators() -> Vec<Row> {
    let (bus, rule) = ("events:event-bus/orders", "events:rule/orders/ship");
    vec![
        row(
            &bascule_api::admin::v1::RedriveDeadLettersRequest { all: true, ..Default::default() },
            &[("bascule:RedriveDeadLetters", "events:event-bus/default")],
        ),
        row(
            &bascule_api::admin::v1::PurgeDeadLettersRequest::default(),
            &[("bascule:PurgeDeadLetters", "events:event-bus/default")],
        ),
        row(
            &bascule_api::admin::v1::RedriveDeadLetterQueueRequest { queue_name: "q".to_owned(), ..Default::default() },
            &[("sqs:StartMessageMoveTask", "sqs:q"), ("sqs:ReceiveMessage", "sqs:q"), ("sqs:DeleteMessage", "sqs:q")],
        ),
        row!(TagResource { resource_arn: full(bus), tags: BTreeMap::from([(text("stage"), text("prod"))]) } => [
            ("events:TagResource", bus),
        ]),
        row!(UntagResource { resource_arn: full(rule), tag_keys: vec![text("stage")] } => [
            ("events:UntagResource", rule),
        ]),
        row(
            // The default bus may be written out.
            &ListTagsForResourceRequest {
                resource_arn: full("events:rule/default/ship"),
                ..ListTagsForResourceRequest::default()
            },
            &[("events:ListTagsForResource", "events:rule/ship")],
        ),
    ]
}
