//! Validates a bus's settings for ordering keys and client tokens.

use bascule_api::status::Refusal;
use bascule_ingress::errors;
use bascule_model::order::DEDUPLICATION_SECONDS;
use bascule_statemachine::codec::control::UpdateBus;
use bascule_statemachine::level::Feature;
use bascule_view::View;
use bascule_view::key_path::KeyPath;

pub(super) fn check(key_path: Option<&str>, token_path: Option<&str>, seconds: Option<u32>) -> Result<(), Refusal> {
    for (field, path) in [("OrderingKeyPath", key_path), ("ClientTokenPath", token_path)] {
        if let Some(path) = path.filter(|path| !path.is_empty()) {
            KeyPath::parse(path).map_err(|reason| errors::field(field, reason, path))?;
        }
    }
    let Some(seconds) = seconds.filter(|it| *it != 0 && !DEDUPLICATION_SECONDS.contains(it)) else { return Ok(()) };
    let reason = format!("it must be {} to {}", DEDUPLICATION_SECONDS.start(), DEDUPLICATION_SECONDS.end());
    Err(errors::field("DeduplicationSeconds", reason, &seconds.to_string()))
}

/// Below their feature level the settings have their defaults, and commands cannot contain them.
pub(super) fn drop_defaults_below_level(view: &View, update: &mut UpdateBus) {
    if !view.has(Feature::Ordering) {
        update.ordering_key_path.take_if(|path| path.is_empty());
        update.client_token_path.take_if(|path| path.is_empty());
        update.deduplication_seconds.take_if(|seconds| *seconds == 0);
    }
}
