//! Starts, pauses, resumes and cancels replays.

use maud::html;

use bascule_api::status::Refusal;
use bascule_api::v1::{
    CancelReplayRequest, DescribeArchiveRequest, PauseReplayRequest, ReplayDestination, ResumeReplayRequest,
    StartReplayRequest,
};

use crate::actions::rules::stored_rule;
use crate::actions::{Change, outcome};
use crate::html::{format, forms};
use crate::params::invalid;
use crate::visit::{Visit, parse_time};

const REPLAYS_PAGE: &str = "/archives?show=replays";

pub(super) async fn start(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let request = DescribeArchiveRequest { name: visit.param("archive"), allow_stale: false };
    let archive = visit.call(request).await?.archive.unwrap_or_default();
    let name = visit.field("name", &format!("replay-{}", visit.now.0 / 1_000));
    let [from, to, rule, rate] = ["from", "to", "rule", "rate"].map(|name| visit.field(name, "").trim().to_owned());
    let start = async {
        let not_a_number = |_| invalid(format!("Events per second: `{rate:.20}` is not a whole number."));
        let mut destination = ReplayDestination { arn: archive.event_bus_arn.clone(), ..Default::default() };
        if !rule.is_empty() {
            destination.filter_arns.push(stored_rule(visit, &archive.event_bus_arn, &rule).await?.arn);
        }
        let request = StartReplayRequest {
            name: name.clone(),
            event_source_arn: archive.arn.clone(),
            destination: Some(destination),
            event_start_time: parse_time("From", &from)?,
            event_end_time: parse_time("Before", &to)?,
            rate_limit_per_second: if rate.is_empty() { 0 } else { rate.parse().map_err(not_a_number)? },
            validate_only,
            ..Default::default()
        };
        visit.call(request).await?;
        let events =
            if from.is_empty() && to.is_empty() { "all events of the archive" } else { "the events of that time" };
        let rules =
            if rule.is_empty() { "every rule that matches them".to_owned() } else { format!("the rule `{rule}`") };
        Ok(outcome(
            validate_only,
            &format!("The replay `{name}`"),
            "started",
            &format!("It sends {events} to {rules}."),
        ))
    };
    let result = start.await;
    let inputs = html! {
        (forms::line("Name of the replay", "name", &name, ""))
        (forms::line("From (optional)", "from", &from, "2026-11-23T09:30:00Z"))
        (forms::line("Before (optional)", "to", &to, "2026-11-23T10:00:00Z"))
        (forms::line("Only to this rule (optional)", "rule", &rule, ""))
        (forms::line("Events per second (optional)", "rate", &rate, "1000"))
    };
    let verb = if from.is_empty() && to.is_empty() { "replay start --all" } else { "replay start" };
    let flags = [
        ("archive", archive.name.as_str()),
        ("from", &from),
        ("to", &to),
        ("rule", &rule),
        ("rate-limit-per-second", &rate),
    ];
    let title = format!("Replay archive `{}`", archive.name);
    Ok(Change::new(title, format::command(verb, &[&name], &flags), result, REPLAYS_PAGE.to_owned()).with_inputs(inputs))
}

/// `verb` is `pause`, `resume` or `cancel`.
pub(super) async fn control(visit: &Visit<'_>, verb: &str, validate_only: bool) -> Result<Change, Refusal> {
    let replay = visit.param("replay");
    let name = replay.clone();
    let (title, done, result) = match verb {
        "pause" => (
            "Pause",
            "paused",
            visit.call(PauseReplayRequest { name, validate_only, ..Default::default() }).await.map(drop),
        ),
        "resume" => (
            "Resume",
            "resumed",
            visit.call(ResumeReplayRequest { name, validate_only, ..Default::default() }).await.map(drop),
        ),
        _ => (
            "Cancel",
            "cancelled",
            visit.call(CancelReplayRequest { name, validate_only, ..Default::default() }).await.map(drop),
        ),
    };
    let result = result.map(|()| outcome(validate_only, "The replay", done, ""));
    let command = format::command(&format!("replay {verb}"), &[&replay], &[]);
    Ok(Change::new(format!("{title} replay `{replay}`"), command, result, REPLAYS_PAGE.to_owned()))
}
