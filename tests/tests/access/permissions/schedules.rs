//! Permission test rows for schedules and their groups. The schedules are disabled, so that no run changes anything.

use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{self, CreateScheduleRequest, ScheduleTarget, UpdateScheduleRequest};
use bascule_tests::Outcome;
use bascule_tests::daemon::Daemon;
use bascule_tests::peers::aws::access_key;
use bascule_tests::principals::{ACCOUNT, TestPrincipals};
use bascule_tests::schedules::role;

use super::{Row, full, row, text};

const GROUP: &str = "scheduler:schedule-group/g";
const SCHEDULE: &str = "scheduler:schedule/g/s";
const PASS: (&str, &str) = ("iam:PassRole", "iam:role/run");
const CONNECTION: (&str, &str) = ("bascule:UseConnection", "events:connection/aws");

/// Creates the role, and a connection that reaches functions.
pub async fn set_up(daemon: &Daemon, principals: &TestPrincipals) -> Outcome {
    role(daemon, "run", "*").await?;
    let aws = v1::AwsAuthorization {
        account_id: text(ACCOUNT),
        region: text("us-east-1"),
        services: vec![text("lambda")],
        endpoint: text("https://127.0.0.1:9"),
        credentials: Some(access_key(None)),
    };
    principals.operator().connection("aws", Method::Aws(aws)).await.map(drop)
}

fn target(arn: String, input: &str) -> Option<ScheduleTarget> {
    Some(ScheduleTarget { arn, role_arn: full(PASS.1), input: text(input), ..Default::default() })
}

fn schedule_rows() -> Vec<Row> {
    let (name, group_name, state) = (|| text("s"), || text("g"), v1::ScheduleState::Disabled.into());
    let update = |target| UpdateScheduleRequest {
        name: name(),
        group_name: group_name(),
        schedule_expression: text("rate(2 days)"),
        state,
        target,
        ..Default::default()
    };
    let create = CreateScheduleRequest {
        name: name(),
        group_name: group_name(),
        schedule_expression: text("rate(1 day)"),
        state,
        target: target(full("lambda:function:f"), ""),
        ..Default::default()
    };
    let universal = target(text("arn:aws:scheduler:::aws-sdk:lambda:invoke"), r#"{"FunctionName":"other"}"#);
    vec![
        row(&create, &[("scheduler:CreateSchedule", SCHEDULE), PASS, CONNECTION]),
        row(&update(target(full("sqs:inbox"), "")), &[("scheduler:UpdateSchedule", SCHEDULE), PASS]),
        row(&update(universal), &[("scheduler:UpdateSchedule", SCHEDULE), PASS, CONNECTION]),
        row!(DescribeSchedule { name: name(), group_name: group_name(), allow_stale: false } => [
            ("scheduler:GetSchedule", SCHEDULE),
        ]),
        row!(ListSchedules {} => [("scheduler:ListSchedules", "*")]),
        row!(DeleteSchedule { name: name(), group_name: group_name() } => [("scheduler:DeleteSchedule", SCHEDULE)]),
    ]
}

/// The rows of all operations on schedules and groups.
pub fn rows() -> Vec<Row> {
    let (name, tags) = (|| text("g"), || [(text("team"), text("shop"))].into());
    let mut rows = vec![
        row!(CreateScheduleGroup { name: name(), tags: tags() } => [
            ("scheduler:CreateScheduleGroup", GROUP), ("scheduler:TagResource", GROUP),
        ]),
        row!(DescribeScheduleGroup { name: name(), allow_stale: false } => [("scheduler:GetScheduleGroup", GROUP)]),
        row!(UpdateScheduleGroup { name: name(), description: Some(text("d")) } => [
            ("bascule:UpdateScheduleGroup", GROUP),
        ]),
        row!(ListScheduleGroups {} => [("scheduler:ListScheduleGroups", "*")]),
    ];
    rows.extend(schedule_rows());
    rows.push(row!(DeleteScheduleGroup { name: name() } => [
        ("scheduler:DeleteScheduleGroup", GROUP), ("scheduler:DeleteSchedule", "scheduler:schedule/g/*"),
    ]));
    rows
}
