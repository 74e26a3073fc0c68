//! Output for an event with pending deliveries.

use bascule_api::v1::GetEventResponse;

use crate::output::record::{Item, Record};
use crate::output::{Part, View, rows, whole_rows};

/// The event and, below it, its deliveries.
pub fn event(answer: &GetEventResponse) -> View {
    let record = Record::of(answer).without(&["Deliveries"]);
    let mut parts = vec![Part::Fields(record.flat())];
    if answer.event.is_empty() {
        parts.push(Part::Line(
            "the event's content cannot be decrypted with the bus's key and cannot be recovered".to_owned(),
        ));
    }
    let deliveries = Record::all(&answer.deliveries);
    let columns = [
        ("RULE", "RuleName"),
        ("TARGET", "TargetId"),
        ("STATE", "State"),
        ("ATTEMPTS", "AttemptCount"),
        ("DUE", "DueTime"),
        ("LAST ERROR", "LastErrorCode"),
    ];
    let all = [&columns[..], &[("ARN", "TargetArn")]].concat();
    let wide = [parts.clone(), vec![whole_rows(&deliveries, &all)]].concat();
    parts.push(rows(&deliveries, &columns));
    let json = record.items("Deliveries", deliveries.into_iter().map(Item::Record).collect());
    View { wide: Some(wide), ..View::new(parts, json) }
}
