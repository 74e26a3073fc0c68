//! Creates, edits, enables and disables schedules.

use bascule_api::status::Refusal;
use bascule_api::v1::{
    CreateScheduleRequest, DescribeScheduleRequest, Schedule, ScheduleEventParameters, ScheduleState, ScheduleTarget,
    UpdateScheduleRequest,
};

use crate::actions::choices::Choices;
use crate::actions::form::{Form, Saving};
use crate::actions::{Change, outcome, warnings};
use crate::html::{format, links};
use crate::visit::Visit;

const EXPRESSION_HINT: &str = "`at(2027-01-31T09:00:00)`, `rate(5 minutes)` or `cron(0 8 ? * MON-FRI *)`";
const ROLE_HINT: &str = "The role must trust `scheduler.amazonaws.com`, and may need a policy for the target. One that \
                         Bascule created for another schedule or for reminders works only for those. With \
                         `--create-role` in place of `--role-arn`, the CLI creates a role.";
const NO_ROLE: &str = "Pick a role, or let the CLI create one: `bascule schedule create` with `--create-role`.";

pub(crate) async fn stored_schedule(visit: &Visit<'_>) -> Result<Schedule, Refusal> {
    let request =
        DescribeScheduleRequest { name: visit.param("name"), group_name: visit.param("group"), allow_stale: false };
    Ok(visit.call(request).await?.schedule.unwrap_or_default())
}

/// Sends the whole definition, because an update replaces it. Returns the next run and the warnings.
async fn store(visit: &Visit<'_>, it: Schedule, is_new: bool, validate_only: bool) -> Result<String, Refusal> {
    macro_rules! request {
        ($request:ident) => {
            $request {
                name: it.name,
                group_name: it.group_name,
                description: it.description,
                schedule_expression: it.schedule_expression,
                schedule_expression_timezone: it.schedule_expression_timezone,
                start_date: it.start_date,
                end_date: it.end_date,
                flexible_time_window: it.flexible_time_window,
                state: it.state,
                action_after_completion: it.action_after_completion,
                target: it.target,
                request_id: String::new(),
                validate_only,
            }
        };
    }
    let (stored, found) = match is_new {
        true => visit.call(request!(CreateScheduleRequest)).await.map(|it| (it.schedule, it.warnings))?,
        false => visit.call(request!(UpdateScheduleRequest)).await.map(|it| (it.schedule, it.warnings))?,
    };
    // The dry run of an update may return the schedule as it is stored.
    let next =
        stored.filter(|_| is_new || !validate_only).and_then(|it| bascule_api::time::millis(it.next_runs.first()?));
    Ok(next.map(|time| format!("It is next due at {}.", time.rfc3339_seconds())).unwrap_or_default()
        + &warnings(&found))
}

async fn read_target(visit: &Visit<'_>, form: &mut Form<'_>, stored: ScheduleTarget) -> ScheduleTarget {
    let (targets, roles) = tokio::join!(Choices::targets(visit), Choices::roles(visit));
    let arn = form.pick("Target", "target-arn", &stored.arn, &targets);
    form.require(!arn.is_empty(), "Pick a target.");
    let role_arn = form.pick("Role", "role-arn", &stored.role_arn, &roles);
    form.require(!role_arn.is_empty(), NO_ROLE);
    form.hint(ROLE_HINT);
    let input = form.document("Input (optional)", "input", &stored.input);
    let event = stored.event_bridge_parameters.clone().unwrap_or_default();
    let source = form.line("Source of the event (only for a bus)", "source", &event.source, "");
    let detail_type = form.line("Detail type of the event (only for a bus)", "detail-type", &event.detail_type, "");
    let event_bridge_parameters = (!source.is_empty()).then_some(ScheduleEventParameters { detail_type, source });
    ScheduleTarget { arn, role_arn, input, event_bridge_parameters, ..stored }
}

pub(super) async fn put(visit: &Visit<'_>, dry_run: bool) -> Result<Change, Refusal> {
    let saving = Saving::of(visit, "schedule", dry_run);
    let mut it = if saving.is_new() { Schedule::default() } else { stored_schedule(visit).await? };
    let mut form = Form::new(visit);
    it.name = form.name(&it.name);
    match saving.is_new() {
        true => it.group_name = form.line("Group", "group", "", "default"),
        false => form.flag("group", &it.group_name),
    }
    it.schedule_expression = form.line("When", "expression", &it.schedule_expression, "");
    form.require(!it.schedule_expression.is_empty(), "Say when the schedule is due.");
    form.hint(EXPRESSION_HINT);
    it.schedule_expression_timezone = form.line("Time zone", "time-zone", &it.schedule_expression_timezone, "UTC");
    it.target = Some(read_target(visit, &mut form, it.target.take().unwrap_or_default()).await);
    it.description = form.line("Description", "description", &it.description, "");
    let (name, own) = (it.name.clone(), links::schedule(&it.group_name, &it.name));
    let save = async {
        form.check()?;
        store(visit, it, saving.is_new(), dry_run).await
    };
    let result = save.await;
    Ok(saving.change(form, ("schedule", &name), result, ("/schedules", own)))
}

pub(super) async fn switch(visit: &Visit<'_>, state: ScheduleState, dry_run: bool) -> Result<Change, Refusal> {
    let stored = stored_schedule(visit).await?;
    let (verb, done, consequence) = match state {
        ScheduleState::Disabled => ("Disable", "disabled", "A recurring one does not make up for the runs it misses."),
        _ => ("Enable", "enabled", ""),
    };
    let command =
        format::command("schedule update", &[&stored.name], &[("group", &stored.group_name), ("state", done)]);
    let (title, back) =
        (format!("{verb} schedule `{}`", stored.name), links::schedule(&stored.group_name, &stored.name));
    let result = store(visit, Schedule { state: state.into(), ..stored }, false, dry_run).await;
    let result = result.map(|more| outcome(dry_run, "The schedule", done, &format!("{consequence}{more}")));
    Ok(Change::new(title, command, result, back))
}
