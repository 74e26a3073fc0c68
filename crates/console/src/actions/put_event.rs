//! Puts an event that the user has typed.

use bascule_api::status::Refusal;
use bascule_api::v1::{PutEventsRequest, PutEventsRequestEntry};

use crate::actions::form::Form;
use crate::actions::{Change, outcome};
use crate::html::links;
use crate::params::invalid;
use crate::visit::Visit;

pub(super) async fn put(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let (bus, mut form) = (visit.bus(), Form::new(visit));
    form.flag("bus", &bus);
    let source = form.line("Source", "source", "console.test", "");
    let detail_type = form.line("Detail type", "detail-type", "Test Event", "");
    let detail = form.document("Detail", "detail", "{}");
    let entry =
        PutEventsRequestEntry { event_bus_name: bus.clone(), source, detail_type, detail, ..Default::default() };
    let stored = visit.call(PutEventsRequest { entries: vec![entry], validate_only, ..Default::default() }).await;
    let stored = stored.map(|mut response| response.entries.pop().unwrap_or_default());
    let stored = stored.and_then(|it| if it.error_code.is_empty() { Ok(it) } else { Err(invalid(it.error_message)) });
    let back = match &stored {
        Ok(it) if !validate_only => links::event(&bus, &it.event_id),
        _ => links::bus(&bus),
    };
    let result = stored.map(|it| {
        let real = "It is a real event: the targets of every rule that matches it get it.";
        let consequence = match it.warning_code.as_str() {
            "" => real.to_owned(),
            links::QUARANTINED => format!("Warning: it goes into quarantine, and to no rule. {}", it.warning_message),
            _ => format!("{real} Warning: {}", it.warning_message),
        };
        outcome(validate_only, "The event", &format!("put on `{bus}`"), &consequence)
    });
    Ok(form.change(format!("Put a test event on `{bus}`"), ("event put", ""), result, back))
}
