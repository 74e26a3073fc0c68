//! Permission test rows for rules, targets, tags and delivery status on the bus `orders`.

use anyhow::ensure;
use bascule_api::admin::v1::{
    CheckTargetHealthRequest, ListBlockedKeysRequest, PauseTargetRequest, ResendEventRequest, ResumeTargetRequest,
    TestTargetRequest, UnblockKeyRequest,
};
use bascule_api::v1::{
    DeadLetterConfig, GetMetricDataRequest, PutRuleRequest, PutTargetsRequest, PutTargetsResponse,
    RemoveTargetsResponse, Target,
};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, target};
use bascule_tests::principals::trust;
use bytes::Bytes;
use prost::Message as _;

use super::{Row, full, row, text};

const BUS: &str = "events:event-bus/orders";
const RULE: &str = "events:rule/orders/ship";
const RULES: &str = "events:rule/orders/*";
const ROLE: &str = "iam:role/carry";
const INBOX: &str = "sqs:inbox";
const LETTERS: &str = "sqs:letters";
const PATTERN: &str = r#"{"source":["shop"]}"#;

/// Creates the queues `inbox` and `letters`, and a role `carry` that the service may assume.
pub async fn set_up(operator: &Client) -> Outcome {
    operator.queue("inbox").await?;
    operator.queue("letters").await?;
    operator.role("carry", &trust(r#"{"Service":"events.amazonaws.com"}"#), "").await?;
    Ok(())
}

/// Rows that create the rule `ship`, add targets and tags, and delete it.
pub fn rows() -> Vec<Row> {
    let mut rows = create_rows();
    rows.push(trial());
    rows.extend(targets());
    rows.extend(seen());
    rows.extend(metrics());
    rows.extend(controls());
    rows.extend(tags());
    rows.extend(gone());
    rows
}

fn create_rows() -> Vec<Row> {
    let (name, event_bus_name) = (|| text("ship"), || text("orders"));
    let rule = |role: &str| PutRuleRequest {
        name: name(),
        event_bus_name: event_bus_name(),
        event_pattern: text(PATTERN),
        role_arn: full(role),
        ..PutRuleRequest::default()
    };
    let on_default = PutRuleRequest { name: text("plain"), event_bus_name: String::new(), ..rule("") };
    vec![
        row(&on_default, &[("events:PutRule", "events:rule/plain")]),
        row(&rule(ROLE), &[("events:PutRule", RULE), ("iam:PassRole", ROLE)]),
        row!(DescribeRule { name: name(), event_bus_name: event_bus_name() } => [("events:DescribeRule", RULE)]),
        row!(ListRules { event_bus_name: event_bus_name() } => [("events:ListRules", RULES)]),
        row!(DisableRule { name: name(), event_bus_name: event_bus_name() } => [("events:DisableRule", RULE)]),
        row!(EnableRule { name: name(), event_bus_name: event_bus_name() } => [("events:EnableRule", RULE)]),
        row!(TestEventPattern { event_pattern: text(PATTERN), event: text(EVENT) } => [
            ("events:TestEventPattern", "*"),
        ]),
    ]
}

fn trial() -> Row {
    let (event_pattern, event_bus_name) = (text(PATTERN), text("orders"));
    row!(TryPattern { event_pattern, event_bus_name, rule: text("ship") } => [
        ("events:TestEventPattern", "*"), ("bascule:ReadEventHistory", BUS), ("bascule:GetEvent", BUS),
        ("events:DescribeRule", RULE),
    ])
}

const EVENT: &str = r#"{"id":"1","detail-type":"t","source":"shop","account":"000000000000","time":"2026-01-01T00:00:00Z","region":"us-east-1","resources":[],"detail":{}}"#;

/// Without a role, the caller needs permission to invoke the target. Dead letters never use a role, so they always need
/// the caller's permission.
fn targets() -> Vec<Row> {
    let put = |target: Target| PutTargetsRequest {
        rule: text("ship"),
        event_bus_name: text("orders"),
        targets: vec![target],
        ..PutTargetsRequest::default()
    };
    let inbox = || target("t", &full(INBOX));
    let letters = Some(DeadLetterConfig { arn: full(LETTERS) });
    let all_put = |answer: &Bytes| {
        let answer = PutTargetsResponse::decode(answer.clone())?;
        ensure!(answer.failed_entry_count == 0, "{answer:?}");
        Ok(())
    };
    vec![
        row(
            &put(Target { dead_letter_config: letters.clone(), ..inbox() }),
            // A target without a role uses the rule's role.
            &[
                ("events:PutTargets", RULE),
                ("sqs:SendMessage", INBOX),
                ("sqs:SendMessage", LETTERS),
                ("iam:PassRole", ROLE),
            ],
        )
        .good(all_put),
        row(
            &put(Target { role_arn: full(ROLE), dead_letter_config: letters, ..inbox() }),
            &[("events:PutTargets", RULE), ("iam:PassRole", ROLE), ("sqs:SendMessage", LETTERS)],
        )
        .good(all_put),
        row(
            &put(Target { role_arn: full(ROLE), ..target("bus", &full("events:event-bus/default")) }),
            &[("events:PutTargets", RULE), ("iam:PassRole", ROLE)],
        )
        .good(all_put),
        row(
            &put(target("hook", &full("events:api-destination/nowhere"))),
            &[
                ("events:PutTargets", RULE),
                ("events:InvokeApiDestination", "events:api-destination/nowhere"),
                ("iam:PassRole", ROLE),
            ],
        )
        .good(all_put),
    ]
}

fn seen() -> Vec<Row> {
    let (rule, event_bus_name) = (|| text("ship"), || text("orders"));
    vec![
        row!(ListTargetsByRule { rule: rule(), event_bus_name: event_bus_name() } => [
            ("events:ListTargetsByRule", RULE),
        ]),
        row!(ListRuleNamesByTarget { target_arn: full(INBOX), event_bus_name: event_bus_name() } => [
            ("events:ListRuleNamesByTarget", RULES),
        ]),
        row!(DescribeDelivery { rule: rule(), event_bus_name: event_bus_name() } => [
            ("bascule:DescribeDelivery", RULE),
        ]),
        row!(ListRecordedDeliveries { event_bus_name: event_bus_name() } => [("bascule:TailEvents", BUS)])
            .then_refused("VALIDATION_FAILED"),
        row!(ListDeadLetters { event_bus_name: event_bus_name() } => [("bascule:ListDeadLetters", BUS)]),
    ]
}

fn metrics() -> Vec<Row> {
    let get = |bus: &str, rule: &str, resource: &str| {
        let request = GetMetricDataRequest { event_bus_name: text(bus), rule: text(rule), ..Default::default() };
        row(&request, &[("bascule:GetMetricData", resource)])
    };
    let list = row!(ListMetrics {} => [("bascule:ListMetrics", "*")]);
    let of_queue = GetMetricDataRequest { queue_name: text("inbox"), ..Default::default() };
    let of_queue = row(&of_queue, &[("bascule:GetMetricData", INBOX)]);
    let totals =
        row!(GetMetricTotals { metric_names: vec![text("MatchedEvents")] } => [("bascule:GetMetricData", "*")]);
    vec![list, totals, get("", "", "*"), of_queue, get("orders", "", BUS), get("orders", "ship", RULE)]
}

fn controls() -> Vec<Row> {
    macro_rules! of {
        ($request:ident, $id:literal) => {
            $request { event_bus_name: text("orders"), rule: text("ship"), target_id: text($id), ..Default::default() }
        };
    }
    let resend =
        ResendEventRequest { event_id: text("11111111-1111-4111-8111-111111111111"), ..of!(ResendEventRequest, "t") };
    let unblock = UnblockKeyRequest { event_id: resend.event_id.clone(), ..of!(UnblockKeyRequest, "t") };
    let health = CheckTargetHealthRequest { event_bus_name: text("orders"), rule: text("ship"), target_id: text("t") };
    vec![
        row(&of!(PauseTargetRequest, "t"), &[("bascule:PauseTarget", RULE)]),
        row(&of!(ResumeTargetRequest, "t"), &[("bascule:ResumeTarget", RULE)]),
        row(&of!(ListBlockedKeysRequest, "t"), &[("bascule:ListBlockedKeys", RULE)]),
        row(&unblock, &[("bascule:UnblockKey", RULE)]).then_refused("INVALID_STATE"),
        row(&health, &[("bascule:CheckTargetHealth", RULE)]),
        // A test needs the rights that putting the target needs, except for its dead-letter queue.
        row(&of!(TestTargetRequest, "t"), &[("bascule:TestTarget", RULE), ("iam:PassRole", ROLE)]),
        row(
            &of!(TestTargetRequest, "hook"),
            &[
                ("bascule:TestTarget", RULE),
                ("events:InvokeApiDestination", "events:api-destination/nowhere"),
                ("iam:PassRole", ROLE),
            ],
        ),
        row(&resend, &[("bascule:ResendEvent", RULE), ("bascule:ListDeadLetters", BUS)])
            .then_refused("RESOURCE_NOT_FOUND"),
    ]
}

fn tags() -> Vec<Row> {
    let each = [BUS, RULE].into_iter().map(|on| {
        [
            row!(TagResource { resource_arn: full(on), tags: [(text("team"), text("night"))].into() } => [
                ("events:TagResource", on),
            ]),
            row!(ListTagsForResource { resource_arn: full(on) } => [("events:ListTagsForResource", on)]),
            row!(UntagResource { resource_arn: full(on), tag_keys: vec![text("team")] } => [
                ("events:UntagResource", on),
            ]),
        ]
    });
    each.flatten().collect()
}

fn gone() -> Vec<Row> {
    vec![
        row!(RemoveTargets {
            rule: text("ship"), event_bus_name: text("orders"), ids: vec![text("t"), text("bus"), text("hook")],
        } => [("events:RemoveTargets", RULE)])
        .good(|answer| {
            let answer = RemoveTargetsResponse::decode(answer.clone())?;
            ensure!(answer.failed_entry_count == 0, "{answer:?}");
            Ok(())
        }),
        row!(DeleteRule { name: text("ship"), event_bus_name: text("orders") } => [("events:DeleteRule", RULE)]),
    ]
}
