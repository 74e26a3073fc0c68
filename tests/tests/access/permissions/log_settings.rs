//! Permission test rows for log policies, and for log deliveries with their sources and destinations.

use bascule_api::v1;

use super::{Row, full, row, text};

const GROUP: &str = "logs:log-group:delivered";
const POLICY: &str = "logs:resource-policy:n";
const SOURCE: &str = "logs:delivery-source:n";
const DESTINATION: &str = "logs:delivery-destination:n";
const DELIVERY: &str = "logs:delivery:n";
const SEND: (&str, &str) = ("events:AllowVendedLogDeliveryForResource", "events:event-bus/default");
const WRITE: (&str, &str) = ("logs:PutLogEvents", GROUP);

/// The row of an operation on the resource `n`, with its further fields and its permissions.
macro_rules! on_n {
    ($operation:ident { $($field:ident: $value:expr),* }, $($asks:expr),+) => {
        row!($operation { name: text("n"), $($field: $value),* } => [$($asks),+])
    };
}

/// The rows of all their operations.
pub fn rows() -> Vec<Row> {
    let name = || text("delivered");
    let create = v1::CreateLogGroupRequest { name: name(), ..Default::default() };
    let delete = v1::DeleteLogGroupRequest { name: name(), ..Default::default() };
    let create = vec![row(&create, &[("logs:CreateLogGroup", GROUP)])];
    let delete = vec![row(&delete, &[("logs:DeleteLogGroup", GROUP)])];
    [create, policies(), changes(), reads(), deletions(), delete].into_iter().flatten().collect()
}

fn policies() -> Vec<Row> {
    let document = || text(r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"logs:*","Resource":"*"}}"#);
    let (put, list) = (("logs:PutResourcePolicy", POLICY), "logs:DescribeResourcePolicies");
    let of_group = (put.0, GROUP);
    vec![
        on_n!(CreateLogPolicy { policy_document: document(), log_group_arn: full(GROUP) }, put, of_group),
        on_n!(UpdateLogPolicy { policy_document: Some(document()) }, put, of_group),
        on_n!(DescribeLogPolicy {}, (list, POLICY)),
        row!(ListLogPolicies {} => [(list, "*")]),
        on_n!(DeleteLogPolicy {}, ("logs:DeleteResourcePolicy", POLICY)),
    ]
}

fn changes() -> Vec<Row> {
    let (source, destination) = (("logs:PutDeliverySource", SOURCE), ("logs:PutDeliveryDestination", DESTINATION));
    vec![
        on_n!(CreateLogDeliverySource { log_type: text("INFO_LOGS") }, source, SEND),
        on_n!(UpdateLogDeliverySource { description: Some(text("d")) }, source),
        on_n!(CreateLogDeliveryDestination { log_group_arn: full(GROUP) }, destination, WRITE),
        on_n!(
            CreateLogDelivery { delivery_source_arn: full(SOURCE), delivery_destination_arn: full(DESTINATION) },
            ("logs:CreateDelivery", DELIVERY),
            SEND,
            WRITE
        ),
        on_n!(
            UpdateLogDelivery { record_fields: Some(text("error")) },
            ("logs:UpdateDeliveryConfiguration", DELIVERY),
            SEND,
            WRITE
        ),
        on_n!(UpdateLogDeliveryDestination { log_group_arn: Some(full(GROUP)) }, destination, WRITE, SEND),
    ]
}

fn reads() -> Vec<Row> {
    vec![
        on_n!(DescribeLogDeliverySource {}, ("logs:GetDeliverySource", SOURCE)),
        on_n!(DescribeLogDeliveryDestination {}, ("logs:GetDeliveryDestination", DESTINATION)),
        on_n!(DescribeLogDelivery {}, ("logs:GetDelivery", DELIVERY)),
        row!(ListLogDeliverySources {} => [("logs:DescribeDeliverySources", "*")]),
        row!(ListLogDeliveryDestinations {} => [("logs:DescribeDeliveryDestinations", "*")]),
        row!(ListLogDeliveries {} => [("logs:DescribeDeliveries", "*")]),
    ]
}

fn deletions() -> Vec<Row> {
    vec![
        on_n!(DeleteLogDelivery {}, ("logs:DeleteDelivery", DELIVERY)),
        on_n!(DeleteLogDeliverySource {}, ("logs:DeleteDeliverySource", SOURCE)),
        on_n!(DeleteLogDeliveryDestination {}, ("logs:DeleteDeliveryDestination", DESTINATION)),
    ]
}
