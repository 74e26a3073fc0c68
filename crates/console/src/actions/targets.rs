//! Adds, edits, pauses, resumes and tests targets, and frees their ordering keys.

use std::collections::BTreeMap;

use maud::html;

use bascule_api::admin::v1::{
    PauseTargetRequest, ResumeTargetRequest, TestOutcome, TestTargetRequest, UnblockKeyRequest,
};
use bascule_api::json::{self, Style};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{InputTransformer, ListTargetsByRuleRequest, PutEventsRequestEntry, PutTargetsRequest, Target};

use crate::actions::choices::Choices;
use crate::actions::{Change, back_to, outcome, warnings};
use crate::html::links::{self, TargetPath};
use crate::html::{format, forms, parts};
use crate::params::invalid;
use crate::visit::Visit;

pub(super) async fn stored_targets(visit: &Visit<'_>, bus: &str, rule: &str) -> Result<Vec<Target>, Refusal> {
    let (event_bus_name, rule) = (bus.to_owned(), rule.to_owned());
    let request = ListTargetsByRuleRequest { event_bus_name, rule, omit_retry_defaults: true, ..Default::default() };
    Ok(visit.call(request).await?.targets)
}

pub(crate) async fn stored_target(visit: &Visit<'_>, path: &TargetPath) -> Result<Target, Refusal> {
    let found = stored_targets(visit, &path.bus, &path.rule).await?.into_iter().find(|it| it.id == path.id);
    let missing = format!("The rule `{}` has no target `{}`.", path.rule, path.id);
    found.ok_or_else(|| Refusal::new(Reason::ResourceNotFound, missing))
}

fn without_output_fields(target: Target) -> Target {
    Target { connection_arn: String::new(), paused: false, ..target }
}

/// Returns the warnings.
pub(super) async fn store(
    visit: &Visit<'_>,
    bus: &str,
    rule: &str,
    targets: Vec<Target>,
    validate_only: bool,
) -> Result<String, Refusal> {
    let (event_bus_name, rule) = (bus.to_owned(), rule.to_owned());
    let targets = targets.into_iter().map(without_output_fields).collect();
    let response =
        visit.call(PutTargetsRequest { event_bus_name, rule, targets, validate_only, ..Default::default() }).await?;
    let failed = response.failed_entries.iter().map(|it| format!("Target `{}`: {}", it.target_id, it.error_message));
    let failed = failed.collect::<Vec<_>>().join(" ");
    if failed.is_empty() { Ok(warnings(&response.warnings)) } else { Err(invalid(failed)) }
}

pub(super) fn put_command(bus: &str, rule: &str, targets: &[Target]) -> String {
    let targets: Vec<_> =
        targets.iter().map(|it| json::encode(&without_output_fields(it.clone()), Style::EXACT)).collect();
    let command = format::command("target put", &[], &[("bus", bus), ("rule", rule), ("file", "-")]);
    format::piped(&serde_json::to_string(&targets).unwrap_or_default(), &command)
}

/// Reads lines of the form `NAME=PATH`.
fn parse_variables(text: &str) -> Result<BTreeMap<String, String>, Refusal> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let pair = |line: &str| {
        let (name, path) = line.split_once('=').ok_or_else(|| invalid(format!("`{line:.80}` is not `NAME=PATH`.")))?;
        Ok((name.trim().to_owned(), path.trim().to_owned()))
    };
    lines.map(pair).collect()
}

pub(super) async fn put(visit: &Visit<'_>, dry_run: bool) -> Result<Change, Refusal> {
    let path = TargetPath::of(visit);
    let is_new = path.id.is_empty();
    let stored = if is_new { Target::default() } else { stored_target(visit, &path).await? };
    let transformer = stored.input_transformer.clone().unwrap_or_default();
    let variables: String = transformer.input_paths_map.iter().map(|(name, path)| format!("{name}={path}\n")).collect();
    let (variables, template) =
        (visit.field("variables", &variables), visit.field("template", &transformer.input_template));
    let parsed = parse_variables(&variables);
    let input_paths_map = parsed.clone().unwrap_or_default();
    let has_transformer = !template.is_empty() || !input_paths_map.is_empty();
    let stored_arn = stored.arn.clone();
    let (targets, roles) = tokio::join!(Choices::targets(visit), Choices::roles(visit));
    let (arn, arn_input) = targets.pick(visit, "Queue, destination or bus", "arn", &stored.arn);
    let (role_arn, role_input) = roles.pick(visit, "Role (optional)", "role", &stored.role_arn);
    let target = Target {
        id: if is_new { visit.field("id", "").trim().to_owned() } else { path.id.clone() },
        arn,
        role_arn,
        input_transformer: has_transformer
            .then(|| InputTransformer { input_paths_map, input_template: template.clone() }),
        ..stored
    };
    let save = async {
        parsed?;
        if target.id.is_empty() || target.arn.is_empty() {
            return Err(invalid("Enter an id, and pick what gets the events."));
        } else if is_new && stored_targets(visit, &path.bus, &path.rule).await?.iter().any(|it| it.id == target.id) {
            return Err(invalid(format!("The rule already has a target `{}`.", target.id)));
        }
        let warnings = store(visit, &path.bus, &path.rule, vec![target.clone()], dry_run).await?;
        let consequence = match (is_new, target.arn == stored_arn) {
            (true, _) => "",
            (false, true) => "Its other settings stay. Dead letters need a redrive.",
            (false, false) => NEW_ARN_NOTE,
        };
        Ok(outcome(dry_run, &format!("The target `{}`", target.id), "saved", consequence) + &warnings)
    };
    let result = save.await;
    let inputs = html! {
        @if is_new { (forms::line("Id", "id", &target.id, "")) }
        (arn_input)
        (role_input)
        (forms::lines("Variables (optional), one on each line, such as item=$.detail.item", "variables", &variables))
        (forms::lines("Template (optional)", "template", &template))
        p.muted { (parts::prose(TEMPLATE_HINT)) }
    };
    let (title, back) = match is_new {
        true => (format!("New target of `{}`", path.rule), links::rule(&path.bus, &path.rule)),
        false => (format!("Edit target `{}`", path.id), path.url()),
    };
    let command = put_command(&path.bus, &path.rule, std::slice::from_ref(&target));
    Ok(Change::new(title, command, result, back_to(visit, back)).with_inputs(inputs))
}

const NEW_ARN_NOTE: &str = "The events that still wait go to the new ARN, unless a warning says that they are dropped.";
const TEMPLATE_HINT: &str = "Write `{\"item\": <item>}` to get valid JSON for any value. Inside quotes, as in \
                             `\"sold: <item>\"`, a value is not escaped, so a quote in it breaks the JSON. Only the \
                             syntax is checked here: after saving, the dry run of a test event shows the output.";

pub(super) async fn pause(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let TargetPath { bus: event_bus_name, rule, id: target_id } = TargetPath::of(visit);
    let result =
        visit.call(PauseTargetRequest { event_bus_name, rule, target_id, validate_only, ..Default::default() }).await;
    let consequence = "Its events wait, and do not expire, until it is resumed.";
    Ok(switched(visit, "Pause", result.map(|_| outcome(validate_only, "The target", "paused", consequence))))
}

pub(super) async fn resume(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let TargetPath { bus: event_bus_name, rule, id: target_id } = TargetPath::of(visit);
    let result =
        visit.call(ResumeTargetRequest { event_bus_name, rule, target_id, validate_only, ..Default::default() }).await;
    let consequence = "It then gets the events that have waited.";
    Ok(switched(visit, "Resume", result.map(|_| outcome(validate_only, "The target", "resumed", consequence))))
}

pub(super) async fn unblock(visit: &Visit<'_>, dead_letter: bool, validate_only: bool) -> Result<Change, Refusal> {
    let (path, event_id) = (TargetPath::of(visit), visit.param("event"));
    let (verb, done, flag, consequence) = match dead_letter {
        true => ("Give up", "made a dead letter", " --dead-letter", "The later events of its key go on without it."),
        false => ("Retry", "scheduled for a retry now", "", "If that fails, it goes on blocking its key."),
    };
    let (title, command) = (
        format!("{verb} event `{event_id}`"),
        format::command(&format!("target unblock{flag}"), &[&event_id], &path.flags()),
    );
    let TargetPath { bus: event_bus_name, rule, id: target_id } = path.clone();
    let request = UnblockKeyRequest {
        event_bus_name,
        rule,
        target_id,
        event_id,
        dead_letter,
        validate_only,
        ..Default::default()
    };
    let result = visit.call(request).await.map(|_| outcome(validate_only, "The event", done, consequence));
    Ok(Change::new(title, command, result, back_to(visit, path.url())))
}

fn switched(visit: &Visit<'_>, verb: &str, result: Result<String, Refusal>) -> Change {
    let path = TargetPath::of(visit);
    let command = format::command(&format!("target {}", verb.to_lowercase()), &[], &path.flags());
    Change::new(format!("{verb} target `{}` of `{}`", path.id, path.rule), command, result, back_to(visit, path.url()))
}

pub(super) async fn test(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let path = TargetPath::of(visit);
    let TargetPath { bus: event_bus_name, rule, id: target_id } = path.clone();
    let (source, detail_type) = (visit.field("source", ""), visit.field("type", ""));
    let detail = visit.field("detail", "{}");
    let inputs = html! {
        (forms::line("Source", "source", &source, "bascule.test"))
        (forms::line("Detail type", "type", &detail_type, "Test Event"))
        (forms::lines("Detail", "detail", &detail))
    };
    let flags =
        [&path.flags()[..], &[("source", &source), ("detail-type", &detail_type), ("detail", &detail)]].concat();
    let command = format::command("target test", &[], &flags);
    let sample = Some(PutEventsRequestEntry { source, detail_type, detail, ..Default::default() });
    let request = TestTargetRequest { event_bus_name, rule, target_id, sample, validate_only, ..Default::default() };
    let response = visit.call(request).await;
    let details = response.as_ref().ok().filter(|it| !it.body.is_empty()).map(|it| parts::json(&it.body));
    let result = response.and_then(|it| match it.outcome() {
        TestOutcome::NotSent => Ok("The target will get this in a real call, without retries:".to_owned()),
        TestOutcome::Delivered => Ok(format!("The target accepted the test event in {} ms.", it.latency_ms)),
        other => Err(invalid(format!("Result: {}. `{}`: {}", format::words(other), it.error_code, it.error_message))),
    });
    let change = Change::new(format!("Test target `{}`", path.id), command, result, path.url());
    Ok(Change { details, ..change.with_inputs(inputs) })
}
