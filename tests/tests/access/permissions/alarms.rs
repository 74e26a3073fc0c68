//! Permission test rows for alarms. Creating and changing one also needs the right to read its metric.

use bascule_api::v1::UpdateAlarmRequest;

use super::{Row, row, text};

const ALARM: &str = "events:alarm/failed";
const READ: &str = "bascule:GetMetricData";

/// The rows of all alarm operations.
pub fn rows() -> Vec<Row> {
    let update = |event_bus_name: Option<&str>, rule: Option<&str>, metric| {
        let (event_bus_name, rule) = (event_bus_name.map(text), rule.map(text));
        let request = UpdateAlarmRequest { name: text("failed"), event_bus_name, rule, ..Default::default() };
        row(&request, &[("bascule:UpdateAlarm", ALARM), (READ, metric)])
    };
    vec![
        row!(CreateAlarm {
            name: text("failed"), metric_name: text("FailedInvocations"), event_bus_name: text("orders"),
            tags: [(text("a"), text("b"))].into(),
        } => [("bascule:CreateAlarm", ALARM), ("events:TagResource", ALARM), (READ, "events:event-bus/orders")]),
        update(None, None, "events:event-bus/orders"),
        update(None, Some("ship"), "events:rule/orders/ship"),
        update(Some("returns"), None, "events:rule/returns/ship"),
        update(Some(""), Some(""), "*"),
        row!(UpdateAlarm {
            name: text("failed"), metric_name: Some(text("ApproximateAgeOfOldestMessage")),
            queue_name: Some(text("inbox")),
        } => [("bascule:UpdateAlarm", ALARM), (READ, "sqs:inbox")]),
        update(None, None, "sqs:inbox"),
        row!(DescribeAlarm { name: text("failed") } => [("bascule:DescribeAlarm", ALARM)]),
        row!(ListAlarms {} => [("bascule:ListAlarms", "*")]),
        row!(DeleteAlarm { name: text("failed") } => [("bascule:DeleteAlarm", ALARM)]),
    ]
}
