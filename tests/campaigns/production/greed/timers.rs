//! The greedy account has as many alarms as it may, a bus full of scheduled rules, and many schedules, which are all due
//! together. Another account has one of each.

use std::time::Duration;

use anyhow::ensure;
use bascule_api::v1::{
    CreateAlarmRequest, DeleteAlarmRequest, DeleteRuleRequest, DescribeAlarmRequest, PutRuleRequest, ScheduleTarget,
};
use bascule_tests::chance::now_ms;
use bascule_tests::client::{Client, target};
use bascule_tests::principals::{allow, trust};
use bascule_tests::{Outcome, schedules, wait};

use super::{DELIVERY_TIME, Greedy, Turn, hold, turn};

/// Of the greedy account. Other turns leave some rules on its bus.
const COUNTS: Counts = Counts { alarms: 500, rules: 280, schedules: 500 };
const NAME: &str = "timed";
const ALARM_PERIOD_SECONDS: u32 = 10;

struct Counts {
    alarms: usize,
    rules: usize,
    schedules: usize,
}

fn names(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("{NAME}-{number}"))
}

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    let ([own, other], due_ms) = (greedy.both(), (now_ms() + 30_000).next_multiple_of(60_000));
    let queue = Box::pin(create(other, Counts { alarms: 1, rules: 1, schedules: 1 }, due_ms)).await?;
    other.targets("", &format!("{NAME}-0"), vec![target("t", &queue)]).await?;
    Box::pin(create(own, COUNTS, due_ms)).await?;
    ensure!(now_ms() < due_ms, "the timers were not created in time");
    let check = async {
        let left = Duration::from_millis(due_ms.saturating_sub(now_ms()));
        wait::let_pass(left + DELIVERY_TIME, "both events must have arrived by then").await;
        let arrived = other.drain(NAME).await?.len();
        ensure!(arrived == 2, "another account has {arrived} events from its rule and its schedule");
        let request = DescribeAlarmRequest { name: format!("{NAME}-0"), ..Default::default() };
        let alarm = other.session().alarms().describe_alarm(request).await?.into_inner().alarm;
        ensure!(alarm.as_ref().is_some_and(|it| it.evaluation_time.is_some()), "it was not evaluated: {alarm:?}");
        hold().await;
        Ok(())
    };
    let played = turn("scheduled rules, schedules and alarms", Box::pin(check)).await;
    for name in names(COUNTS.alarms) {
        own.session().alarms().delete_alarm(DeleteAlarmRequest { name, ..Default::default() }).await?;
    }
    for name in names(COUNTS.rules) {
        own.session().rules().delete_rule(DeleteRuleRequest { name, ..Default::default() }).await?;
    }
    played
}

/// Returns the ARN of the queue to which the schedules send.
async fn create(client: &Client, counts: Counts, due_ms: u64) -> Outcome<String> {
    let (session, arn) = (client.session(), client.queue(NAME).await?);
    for name in names(counts.alarms) {
        let (metric_name, period_seconds) = ("EventsPublished".to_owned(), ALARM_PERIOD_SECONDS);
        let request = CreateAlarmRequest { name, metric_name, period_seconds, threshold: 1e9, ..Default::default() };
        session.alarms().create_alarm(request).await?;
    }
    for name in names(counts.rules) {
        let schedule_expression = format!("cron({} * * * ? *)", due_ms / 60_000 % 60);
        session.rules().put_rule(PutRuleRequest { name, schedule_expression, ..Default::default() }).await?;
    }
    let service = trust(r#"{"Service":"scheduler.amazonaws.com"}"#);
    let role_arn = client.role(NAME, &service, &allow("sqs:SendMessage", "*")).await?;
    let target = ScheduleTarget { arn, role_arn, input: "{}".to_owned(), ..Default::default() };
    for name in names(counts.schedules) {
        session.schedules().create_schedule(schedules::once(&name, due_ms, target.clone())).await?;
    }
    Ok(target.arn)
}
