//! Takes the message group or the partition key of a target from an event.

use bascule_model::order::{KeyPosition, key_of_text};
use bascule_model::target::{HttpParameters, KindSettings, Route, Target};
use bascule_view::transform;

use crate::code::DeadLetterCode;
use crate::outcome::AttemptOutcome;

const GROUP: (&str, usize) = ("MessageGroupId", 128);
const PARTITION_KEY: (&str, usize) = ("PartitionKeyPath", 256);
const EVENT_ID: &str = "$.id";

/// Returns the key, if the target takes one. A target that needs a key and has no setting for it gets the event's
/// ordering key, or else its id.
///
/// # Errors
/// Refuses the delivery if the event has no value at the setting's path, or one that the target cannot take.
pub fn of(target: &Target, event: &[u8], order: Option<&KeyPosition>) -> Result<Option<String>, AttemptOutcome> {
    let ((field, limit_chars), setting) = match &target.settings {
        KindSettings::Sqs { message_group_id: text } if !text.is_empty() => (GROUP, text.as_str()),
        KindSettings::Kinesis { partition_key_path: text } if !text.is_empty() => (PARTITION_KEY, text.as_str()),
        _ if order.is_some()
            && (target.is_fifo() || target.route == Route::Local || target.arn.service() == "kinesis") =>
        {
            return Ok(order.map(|order| order.key.clone()));
        }
        _ if target.is_fifo() => (GROUP, EVENT_ID),
        _ if target.arn.service() == "kinesis" => (PARTITION_KEY, EVENT_ID),
        _ => return Ok(None),
    };
    // Like a path value, the setting is text or a path.
    let given = HttpParameters { path_values: vec![setting.to_owned()], ..HttpParameters::default() };
    let found = transform::parameters(&given, std::str::from_utf8(event).unwrap_or_default());
    let message = match found.ok().and_then(|mut found| found.path_values.pop()) {
        // A FIFO queue or topic takes only printable ASCII, and a value from an event can be any text.
        Some(text) if target.is_fifo() && !text.is_empty() => return Ok(key_of_text(&text)),
        Some(key) if (1..=limit_chars).contains(&key.chars().count()) => return Ok(Some(key)),
        Some(_) => format!("`{field}`: the value at `{setting}` must have 1 to {limit_chars} characters"),
        None => format!("`{field}`: the event has no value at `{setting}`"),
    };
    Err(AttemptOutcome::refused(DeadLetterCode::InvalidParameter, message))
}
