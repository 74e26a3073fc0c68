//! Deletes quarantined events, failed runs and other dead letters.

use bascule_api::admin::v1::PurgeDeadLettersRequest;
use bascule_api::status::Refusal;

use crate::actions::{Change, events};
use crate::html::{format, links};
use crate::params::invalid;
use crate::visit::Visit;

pub(super) async fn discard(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let (bus, [event, code]) = (visit.bus(), ["event", "reason"].map(|name| visit.param(name)));
    let all = event.is_empty() && code.is_empty();
    let verb = if all { "dead-letter purge --all" } else { "dead-letter purge" };
    let command = format::command(verb, &[&event], &[events::owner_flag(&bus), ("reason", &code)]);
    let noun = if code == links::QUARANTINED { "quarantined event" } else { "dead letter" };
    let back = links::dead_letters(&bus, &code);
    let mut request = PurgeDeadLettersRequest {
        event_bus_name: bus.clone(),
        event_ids: Some(event).into_iter().filter(|id| !id.is_empty()).collect(),
        error_code: code,
        all,
        validate_only,
        ..Default::default()
    };
    let mut total = 0;
    let result = loop {
        match visit.call(request.clone()).await {
            Ok(response) => {
                (total, request.next_token) = (total + u64::from(response.deleted_count), response.next_token)
            }
            Err(refusal) if validate_only || total == 0 => break Err(refusal),
            Err(refusal) => {
                let message = format!("It stopped after {}: {}", format::counted(total, noun), refusal.message);
                break Err(Refusal { message, ..refusal });
            }
        }
        let (count, is_done) = (format::counted(total, noun), request.next_token.is_empty());
        break match (is_done, validate_only) {
            (false, _) if visit.has_time_left() => continue,
            (true, _) if total == 0 => Err(invalid(format!("There is no such {noun}."))),
            (true, true) => Ok(format!("{count} will be deleted. This cannot be undone.")),
            (false, true) => Ok(format!("At least {count} will be deleted. This cannot be undone.")),
            (true, false) => Ok(format!("Deleted {count}.")),
            (false, false) => Ok(format!("Deleted {count}. There may be more: repeat this, or use the CLI.")),
        };
    };
    Ok(Change::new(format!("Discard {noun}s of `{bus}`"), command, result, back))
}
