//! Tests `bascule schedule` and `bascule schedule-group`, and schedules in folders.

use std::fs;

use bascule_api::v1::{CreateScheduleRequest, ScheduleTarget};
use bascule_model::limits::SCHEDULE_INPUT_LIMIT_BYTES;
use bascule_model::time::Millis;
use bascule_statemachine::control::limits::SCHEDULES_DELETED_LIMIT_BYTES;
use bascule_tests::Outcome;
use bascule_tests::chance::now_ms;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::schedules::{once, role};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use serde_json::json;

use super::full_export::terminal;
use super::schemas::{answer, check, steps};

const QUEUE: &str = "arn:aws:sqs:us-east-1:000000000000:jobs";
/// 2100-01-01T00:00:00Z.
const LATE_MS: u64 = 4_102_444_800_000;

#[tokio::test(flavor = "multi_thread")]
async fn commands_manage_schedules_and_their_groups() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (terminal, role_arn) = (terminal(&daemon)?, role(&daemon, "run", "*").await?);
    let create = format!("schedule create s --group g --target-arn {QUEUE} --role-arn {role_arn} --expression");
    let late = format!("{create} at(2100-07-01T09:00:00) --time-zone Europe/Berlin --input hello --window-minutes 5");
    check(
        &terminal,
        &[
            ("schedule-group list", 0, "default"),
            (&late, 3, "schedule group `g` does not exist"),
            ("schedule-group create g --tag team=a", 0, "undo: bascule schedule-group delete g"),
            ("schedule-group update default --description first", 0, "changed"),
            ("schedule create s", 2, "--expression"),
            (&format!("{create} daily"), 3, "SCHEDULE_INVALID"),
            (&format!("{create} at(2020-01-01T00:00:00) --validate-only"), 0, "no due time in the future"),
            (&late, 0, "undo: bascule schedule delete s --group g"),
            ("schedule update s --group g", 2, "--expression"),
            ("schedule update s --group g --max-retry-attempts 2 --end 2101-01-01", 0, "schedule `g/s` changed"),
            ("schedule update s --group g --end=", 0, "changed"),
            ("schedule list", 0, "Europe/Berlin"),
            ("schedule list --recurring", 0, "no schedules"),
            ("schedule describe s", 3, "schedule `default/s` does not exist"),
            ("schedule-group delete default", 3, "cannot be deleted"),
        ],
    )?;
    let it = answer(&terminal, "schedule describe s --group g", 0)?;
    let (target, window) = (&it["Target"], &it["FlexibleTimeWindow"]["MaximumWindowInMinutes"]);
    let found =
        json!([it["NextRuns"], it["EndDate"], window, target["Input"], target["RetryPolicy"]["MaximumRetryAttempts"]]);
    assert_eq!(found, json!([["2100-07-01T07:00:00Z"], null, 5, "hello", 2]), "{it}");
    check(&terminal, &[("schedule delete s --group g", 0, "deleted")])?;

    // One command cannot delete this much, so the leader finishes.
    let client = Client::operator(&daemon).await?;
    let (input, count) =
        ("x".repeat(SCHEDULE_INPUT_LIMIT_BYTES), SCHEDULES_DELETED_LIMIT_BYTES / SCHEDULE_INPUT_LIMIT_BYTES + 2);
    let target = ScheduleTarget { arn: QUEUE.to_owned(), role_arn, input, ..Default::default() };
    for number in 0..count {
        let request = once(&format!("s{number}"), LATE_MS, target.clone());
        let request = CreateScheduleRequest { group_name: "g".to_owned(), ..request };
        client.session().schedules().create_schedule(request).await?;
    }
    assert_eq!(answer(&terminal, "schedule-group describe g", 0)?["ScheduleCount"], count);
    check(&terminal, &[("schedule-group delete g", 0, "deleted")])?;
    wait::until("the group is gone", WAIT_TIMEOUT, async || {
        Ok(terminal.run("schedule-group describe g", "")?.errors.contains("does not exist").then_some(()))
    })
    .await?;
    check(&terminal, &[("schedule-group create g", 0, "created"), ("schedule list", 0, "no schedules")])
}

#[tokio::test(flavor = "multi_thread")]
async fn folders_hold_schedules_and_leave_other_one_time_schedules_alone() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let terminal = terminal(&daemon)?;
    let (folder, exported) = (terminal.path("folder"), terminal.path("exported"));
    let (at, out, role_arn) = (folder.display(), exported.display(), "arn:aws:iam::000000000000:role/run");
    fs::create_dir(&folder)?;
    let write = |settings: &str| {
        let trust = "{Effect: Allow, Action: 'sts:AssumeRole', Principal: {Service: scheduler.amazonaws.com}, \
                     Condition: {ArnLike: {'aws:SourceArn': 'arn:aws:scheduler:*:000000000000:schedule-group/*'}}}";
        let target =
            format!("Target: {{Arn: '{QUEUE}', RoleArn: '{role_arn}', RetryPolicy: {{MaximumRetryAttempts: 185}}}}");
        let text = format!(
            "Roles: [{{RoleName: run, AssumeRolePolicyDocument: {{Statement: {trust}}}}}]\nQueues: [{{Name: jobs}}]\n\
             ScheduleGroups: [{{Name: g}}]\nSchedules:\n\
             - {{Name: daily, GroupName: default, ScheduleExpression: 'cron(0 0 1 1 ? 2100)', {target}, {settings}}}\n\
             - {{Name: once, GroupName: g, ScheduleExpression: 'at(2100-01-01T00:00:00)', {target}}}\n"
        );
        fs::write(folder.join("all.yaml"), text)
    };
    write("StartDate: '2099-01-01T00:00:00Z', State: ENABLED, FlexibleTimeWindow: {MaximumWindowInMinutes: 5}")?;
    let planned = terminal.expect_exit(&format!("plan {at}"), 0)?;
    assert!(!(planned.output + &planned.errors).contains("no request matches"), "the trust policy is called useless");
    for verb in ["plan", "apply"] {
        let expected = ["create run", "create jobs", "create g", "create default/daily", "create g/once"];
        assert_eq!(steps(&terminal, &format!("{verb} {at}"))?, expected);
    }
    check(&terminal, &[(&format!("plan {at}"), 0, "nothing to do")])?;
    write("FlexibleTimeWindow: {Mode: OFF}, ScheduleExpressionTimezone: UTC")?;
    assert_eq!(steps(&terminal, &format!("apply {at}"))?, ["update default/daily"]);

    let create = format!("--target-arn {QUEUE} --role-arn {role_arn} --expression");
    terminal.expect_exit(&format!("schedule create reminder {create} at(2100-01-01T00:00:00)"), 0)?;
    let mut words: Vec<&str> = "schedule create stray".split(' ').chain(create.split(' ')).collect();
    words.push("cron(0 0 1 1 ? 2100)");
    assert_eq!(terminal.run_words(&words, "")?.code, Some(0));
    assert_eq!(steps(&terminal, &format!("apply {at} --prune"))?, ["delete default/stray"]);
    check(
        &terminal,
        &[
            ("schedule describe reminder", 0, "2100-01-01"),
            (&format!("export {out}"), 0, "schedule groups: 1, schedules: 1"),
            (&format!("plan {out} --prune"), 0, "nothing to do"),
        ],
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn dates_are_local_and_a_schedule_that_cannot_work_is_refused() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (terminal, role_arn) = (terminal(&daemon)?, role(&daemon, "run", "*").await?);
    let create = |name: &str, more: &str| {
        let line = format!("schedule create {name} --target-arn {QUEUE} --role-arn {role_arn} {more} --expression");
        terminal.run_words(&line.split(' ').chain(["rate(1 DAY)"]).collect::<Vec<_>>(), "")
    };
    assert_eq!(create("s", "--time-zone America/Los_Angeles --start 2100-03-01")?.code, Some(0));
    assert_eq!(answer(&terminal, "schedule describe s", 0)?["NextRuns"][0], "2100-03-01T08:00:00Z");
    check(
        &terminal,
        &[
            ("schedule update s --end 2100-04-01T12:00", 0, "changed"),
            ("schedule describe s", 0, "2100-04-01T19:00:00Z"),
            ("schedule update s --time-zone UTC+05:30 --start 2100-03-01", 0, "changed"),
            ("schedule describe s", 0, "2100-02-28T18:30:00Z"),
            ("schedule update s --start tomorrow", 2, "expected a date"),
            ("schedule update s --start 2100-03-01 --time-zone Mars", 2, "IANA"),
            ("schedule update s --start= --end 2020-01-01", 3, "would never run"),
            ("schedule update s --start= --end 2020-01-01 --state disabled", 0, "changed"),
            ("schedule update s --state enabled", 3, "would never run"),
            (
                "schedule update s --target-arn arn:aws:lambda:us-east-1:000000000000:function:f --input a",
                3,
                "only JSON",
            ),
        ],
    )?;

    // A new cluster would refuse a schedule that has ended, so an export leaves it out.
    let (folder, end) = (terminal.path("exported"), Millis(now_ms() + 3_600_000));
    assert_eq!(create("ended", &format!("--end {end}"))?.code, Some(0));
    let (export, plan) = (format!("export {}", folder.display()), format!("plan {} --prune", folder.display()));
    check(&terminal, &[(&export, 0, "schedules: 1"), (&plan, 0, "nothing to do")])
}
