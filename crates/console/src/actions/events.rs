//! Sends events again: to one target, from the dead letters, or as a new put.

use std::collections::BTreeMap;

use maud::Html;
use serde_json::value::RawValue;

use bascule_api::admin::v1::{RedriveDeadLettersRequest, RedriveDeadLettersResponse, ResendEventRequest};
use bascule_api::status::Refusal;
use bascule_api::v1::{ExplainEventRequest, PutEventsRequest, PutEventsRequestEntry};

use crate::actions::{Change, back_to, outcome};
use crate::html::links::{self, TargetPath};
use crate::html::{format, forms};
use crate::params::invalid;
use crate::visit::Visit;

pub(super) async fn resend(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let (path, event) = (TargetPath::of(visit), visit.param("event"));
    let TargetPath { bus: event_bus_name, rule, id: target_id } = path.clone();
    let mut request = ResendEventRequest {
        event_bus_name,
        rule,
        target_id,
        event_id: event.clone(),
        validate_only,
        ..Default::default()
    };
    let search = async {
        while visit.has_time_left() {
            let response = visit.call(request.clone()).await?;
            if response.next_token.is_empty() {
                let twice = if response.already_pending {
                    "It is still pending there, so the target gets it twice."
                } else {
                    ""
                };
                return Ok(outcome(validate_only, "The event", &format!("sent to `{}` again", path.id), twice));
            }
            request.next_token = response.next_token;
        }
        Err(invalid("The search for the event takes too long for the console. Nothing was sent. Use the CLI."))
    };
    let result = search.await;
    let command = format::command("target resend", &[&event], &path.flags());
    Ok(Change::new(format!("Resend event `{event}`"), command, result, back_to(visit, path.url())))
}

/// The CLI's flag for the bus or group of schedules whose dead letters the API finds under this name.
pub(super) fn owner_flag(owner: &str) -> (&'static str, &str) {
    owner.strip_prefix(links::GROUP_PREFIX).map_or(("bus", owner), |group| ("schedule-group", group))
}

/// With `skip_validation`, it releases quarantined events as they are.
pub(super) async fn redrive(visit: &Visit<'_>, skip_validation: bool, validate_only: bool) -> Result<Change, Refusal> {
    let (bus, [event, code, rule_arn]) = (visit.bus(), ["event", "reason", "rule_arn"].map(|name| visit.param(name)));
    let code = if skip_validation { links::QUARANTINED.to_owned() } else { code };
    let (list, is_of_runs) = (links::dead_letters(&bus, &code), bus.starts_with(links::GROUP_PREFIX));
    let all = event.is_empty() && code.is_empty() && rule_arn.is_empty();
    let verb = match (all, skip_validation) {
        (true, _) => "dead-letter redrive --all",
        (false, true) => "dead-letter redrive --skip-validation",
        (false, false) => "dead-letter redrive",
    };
    let fallback = visit.field("fallback", &visit.param("target")).trim().to_owned();
    let flags = [owner_flag(&bus), ("reason", &code), ("rule-arn", &rule_arn), ("fallback-target", &fallback)];
    let command = format::command(verb, &[&event], &flags);
    let mut request = RedriveDeadLettersRequest {
        event_bus_name: bus.clone(),
        event_ids: Some(event).into_iter().filter(|id| !id.is_empty()).collect(),
        error_code: code,
        rule_arn,
        all,
        skip_validation,
        fallback_target_id: fallback.clone(),
        validate_only,
        ..Default::default()
    };
    let mut total = RedriveDeadLettersResponse::default();
    let result = loop {
        match visit.call(request.clone()).await {
            Ok(response) => add(&mut total, response),
            Err(refusal) if validate_only || total.redriven_count == 0 => break Err(refusal),
            Err(refusal) => {
                let message =
                    format!("The redrive stopped after {} dead letters: {}", total.redriven_count, refusal.message);
                break Err(Refusal { message, ..refusal });
            }
        }
        if total.next_token.is_empty() || !visit.has_time_left() {
            let text = if skip_validation { released(&total, validate_only) } else { describe(&total, validate_only) };
            break if total.redriven_count == 0 { Err(invalid(text)) } else { Ok(text) };
        }
        request.next_token.clone_from(&total.next_token);
    };
    let back = if is_of_runs || skip_validation { list } else { back_to(visit, list) };
    let title = if skip_validation { "Release quarantined events" } else { "Redrive dead letters" };
    let inputs = fallback_input(total.missing_target_count, &fallback);
    Ok(Change { inputs, ..Change::new(format!("{title} of `{bus}`"), command, result, back) })
}

/// Asks for a fallback target if some dead letters need one.
pub(super) fn fallback_input(missing_target_count: u32, fallback: &str) -> Option<Html> {
    let label = "Fallback target: the id of a target of the same rule, for events whose own was removed";
    (missing_target_count > 0 || !fallback.is_empty()).then(|| forms::line(label, "fallback", fallback, ""))
}

fn add(total: &mut RedriveDeadLettersResponse, response: RedriveDeadLettersResponse) {
    total.redriven_count += response.redriven_count;
    total.missing_target_count += response.missing_target_count;
    total.undecryptable_count += response.undecryptable_count;
    total.invalid_count += response.invalid_count;
    total.denied_count += response.denied_count;
    total.next_token = response.next_token;
}

pub(super) fn describe(total: &RedriveDeadLettersResponse, dry_run: bool) -> String {
    let count = format::counted(total.redriven_count.into(), "dead letter");
    let text = match dry_run {
        _ if total.redriven_count == 0 => "There is no such dead letter that can be sent again.".to_owned(),
        true => format!("{count} will be sent again. Mend the cause first, or the delivery fails again."),
        false => format!("Redrove {count}."),
    };
    with_rest(text, total)
}

fn released(total: &RedriveDeadLettersResponse, dry_run: bool) -> String {
    let count = format::counted(total.redriven_count.into(), "quarantined event");
    let text = match dry_run {
        _ if total.redriven_count == 0 => "There is no such quarantined event that can be released.".to_owned(),
        true => format!("{count} will be released without validation. Targets may then get invalid events."),
        false => format!("Released {count}."),
    };
    with_rest(text, total)
}

/// Adds what a redrive has left.
fn with_rest(mut text: String, total: &RedriveDeadLettersResponse) -> String {
    for (count, why) in [
        (total.missing_target_count, "their target no longer exists"),
        (total.undecryptable_count, "they cannot be decrypted"),
        (total.invalid_count, "they are still invalid"),
        (total.denied_count, "a policy denies you sending them"),
    ] {
        if count > 0 {
            text += &format!(" Left out because {why}: {}.", format::count(count.into()));
        }
    }
    if !total.next_token.is_empty() {
        text += " There are more than the console handles at once: repeat the redrive, or use the CLI.";
    }
    text
}

pub(super) async fn put_again(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let (bus, id) = (visit.bus(), visit.param("event"));
    let request = ExplainEventRequest { event_id: id.clone(), event_bus_name: bus.clone(), rule: String::new() };
    let event = visit.call(request).await?;
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(&event.event)
        .map_err(|_| invalid("The content of the event is not available, or you may not read it."))?;
    let member = |name: &str| members.get(name).map_or("", |value| value.get());
    let entry = PutEventsRequestEntry {
        event_bus_name: bus.clone(),
        source: event.source.clone(),
        detail_type: event.detail_type.clone(),
        detail: member("detail").to_owned(),
        resources: serde_json::from_str(member("resources")).unwrap_or_default(),
        ..Default::default()
    };
    let mut flags = vec![
        ("bus", bus.as_str()),
        ("source", &entry.source),
        ("detail-type", &entry.detail_type),
        ("detail", &entry.detail),
    ];
    flags.extend(entry.resources.iter().map(|arn| ("resource", arn.as_str())));
    let command = format::command("event put", &[], &flags);
    let request = PutEventsRequest { entries: vec![entry], validate_only, ..Default::default() };
    let stored = visit.call(request).await.map(|response| response.entries.into_iter().next().unwrap_or_default());
    let stored =
        stored.and_then(|it| if it.error_code.is_empty() { Ok(it.event_id) } else { Err(invalid(it.error_message)) });
    let back = links::event(&bus, stored.as_ref().ok().filter(|_| !validate_only).unwrap_or(&id));
    let consequence = "It has a new id and time, and goes to every rule that matches it now. The original does not \
                       show that it was copied, so each repeat of this sends another copy.";
    let result = stored.map(|_| outcome(validate_only, "A copy of the event", &format!("put on `{bus}`"), consequence));
    Ok(Change::new(format!("Put event `{id}` again"), command, result, back))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redrive_says_what_it_leaves_out() {
        let mut total = RedriveDeadLettersResponse::default();
        for next_token in ["a", "b"].map(str::to_owned) {
            add(
                &mut total,
                RedriveDeadLettersResponse {
                    redriven_count: 600,
                    missing_target_count: 1,
                    next_token,
                    ..Default::default()
                },
            );
        }
        let text = describe(&total, false);
        assert!(text.starts_with(
            "Redrove 1,200 dead letters. Left out because their target no longer exists: 2. There are more"
        ));
    }
}
