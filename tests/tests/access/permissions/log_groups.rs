//! Permission test rows for log groups. Each setting has its own action, and a stream has its own ARN.

use bascule_api::time::timestamp;
use bascule_api::v1;
use bascule_model::time::Millis;

use super::{Row, full, row, text};

const NAME: &str = "/aws/events/kept";
const GROUP: &str = "logs:log-group:/aws/events/kept";
const STREAM: &str = "logs:log-group:/aws/events/kept:log-stream:s";

/// The rows of all operations on log groups.
pub fn rows() -> Vec<Row> {
    let create = v1::CreateLogGroupRequest {
        name: text(NAME),
        retention_days: 7,
        tags: [(text("a"), text("b"))].into(),
        ..Default::default()
    };
    let create = row(
        &create,
        &[("logs:CreateLogGroup", GROUP), ("logs:TagResource", GROUP), ("logs:PutRetentionPolicy", GROUP)],
    );
    let delete = v1::DeleteLogGroupRequest { name: text(NAME), ..Default::default() };
    let delete = row(&delete, &[("logs:DeleteLogGroup", GROUP)]);
    [create].into_iter().chain(settings()).chain(streams()).chain([delete]).collect()
}

fn settings() -> Vec<Row> {
    let none = || v1::UpdateLogGroupRequest { name: text(NAME), ..Default::default() };
    let update = |request: v1::UpdateLogGroupRequest, actions: &[&'static str]| {
        let asks: Vec<_> = actions.iter().map(|action| (*action, GROUP)).collect();
        row(&request, &asks)
    };
    vec![
        update(
            v1::UpdateLogGroupRequest { description: Some(text("d")), retention_days: Some(1), ..none() },
            &["bascule:UpdateLogGroup", "logs:PutRetentionPolicy"],
        ),
        update(
            v1::UpdateLogGroupRequest {
                retention_days: Some(0),
                kms_key_identifier: Some(String::new()),
                deletion_protection_enabled: Some(false),
                ..none()
            },
            &["logs:DeleteRetentionPolicy", "logs:DisassociateKmsKey", "logs:PutLogGroupDeletionProtection"],
        ),
        row!(DescribeLogGroup { name: text(NAME) } => [("logs:DescribeLogGroups", GROUP)]),
        row!(ListLogGroups {} => [("logs:DescribeLogGroups", "logs:log-group::log-stream:")]),
        row!(UntagResource { resource_arn: full(GROUP), tag_keys: vec![text("a")] } => [("logs:UntagResource", GROUP)]),
    ]
}

fn streams() -> Vec<Row> {
    let event = v1::LogEvent { message: text("m"), time: Some(timestamp(Millis(1))), ..Default::default() };
    vec![
        row!(CreateLogStream { log_group_name: text(NAME), log_stream_name: text("s") } => [
            ("logs:CreateLogStream", STREAM),
        ]),
        row!(PutLogEvents { log_group_name: text(NAME), log_stream_name: text("s"), events: vec![event] } => [
            ("logs:PutLogEvents", STREAM),
        ]),
        row!(GetLogEvents { log_group_name: text(NAME), log_stream_name: text("s") } => [
            ("logs:GetLogEvents", STREAM),
        ]),
        row!(FilterLogEvents { log_group_name: text(NAME) } => [("logs:FilterLogEvents", GROUP)]),
        row!(ListLogStreams { log_group_name: text(NAME) } => [("logs:DescribeLogStreams", GROUP)]),
        row!(DeleteLogStream { log_group_name: text(NAME), log_stream_name: text("s") } => [
            ("logs:DeleteLogStream", STREAM),
        ]),
    ]
}
