//! Converts the entries of a put and their results, also for the other operations that put events.

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time;
use bascule_api::v1::{PutEventsRequestEntry, PutEventsResultEntry};
use bascule_handlers::ApiService;
use bascule_ingress::stack::Authorized;
use bascule_ingress::{audit, errors};
use bascule_model::event::Entry;
use bascule_model::name::AccountId;
use bascule_model::trace::TraceContext;
use bascule_routing::error::EntryError;
use bascule_routing::put::{Accepted, PutMode, PutOutcome};
use bascule_routing::validation::{Invalid, Mode};
use bascule_statemachine::codec::shard::{Origin, OriginKind};
use bascule_statemachine::shard::quarantine;

/// Validates the entry at this position.
pub fn entry_of(at: usize, entry: PutEventsRequestEntry) -> Result<Entry, Refusal> {
    let some = |text: String| (!text.is_empty()).then_some(text);
    let time = match &entry.time {
        None => None,
        Some(stamp) => Some(time::millis(stamp).ok_or_else(|| {
            errors::field(
                &format!("entries[{at}].time"),
                "it must be a valid time in 1970 or later",
                &stamp.seconds.to_string(),
            )
        })?),
    };
    Ok(Entry {
        source: entry.source,
        detail_type: entry.detail_type,
        detail: entry.detail,
        resources: entry.resources,
        ordering_key: entry.ordering_key,
        client_token: entry.client_token,
        time,
        bus: some(entry.event_bus_name),
        trace_header: some(entry.trace_header),
        trace: TraceContext::parse(&entry.traceparent, &entry.tracestate),
    })
}

/// Returns the caller as the origin of its events.
pub fn origin_of(permit: &Authorized) -> Result<Origin, Refusal> {
    Ok(Origin {
        kind: OriginKind::Put.into(),
        name: permit.resolved_caller().map(|caller| caller.arn().to_owned()).unwrap_or_default(),
        account: permit.caller_account().number(),
        request_id: audit::required()?.request_id(),
    })
}

/// The result of an entry that was not stored.
pub fn failed(reason: Reason, error_message: String) -> PutEventsResultEntry {
    PutEventsResultEntry { error_code: reason.name().to_owned(), error_message, ..PutEventsResultEntry::default() }
}

/// The result of an entry. A dry run has no event id.
pub fn to_api(result: Result<Accepted, EntryError>, mode: PutMode) -> PutEventsResultEntry {
    match result {
        Ok(_) if mode == PutMode::ValidateOnly => PutEventsResultEntry::default(),
        Ok(Accepted { id, sequence, is_repeat }) => PutEventsResultEntry {
            event_id: id.to_string(),
            sequence_number: sequence,
            deduplicated: is_repeat,
            ..PutEventsResultEntry::default()
        },
        Err(error) => failed(errors::entry(&error), error.to_string()),
    }
}

/// Returns the result of each entry, and reports those that failed. `account` is the one that their bus names are in.
pub fn results_of(
    api: &ApiService,
    account: AccountId,
    origin: &Origin,
    entries: &[Entry],
    outcome: PutOutcome,
    put_mode: PutMode,
) -> Vec<PutEventsResultEntry> {
    let mut results = Vec::with_capacity(entries.len());
    for (entry, result) in entries.iter().zip(outcome.entries) {
        if let (Err(error), PutMode::Write) = (&result, put_mode) {
            let (code, message) = (errors::entry(error).name(), error.to_string());
            api.services.put.report_refused(account, origin, entry, (code, &message));
        }
        results.push(to_api(result, put_mode));
    }
    for (at, Invalid { mode, message, .. }) in outcome.warnings {
        if let Some(result) = results.get_mut(at) {
            let code = if mode == Mode::Quarantine { quarantine::ERROR_CODE } else { "SCHEMA_VIOLATED" };
            (result.warning_code, result.warning_message) = (code.to_owned(), message);
        }
    }
    results
}
