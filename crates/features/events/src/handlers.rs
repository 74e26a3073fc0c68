//! Handles PutEvents, and dispatches TailEvents and GetEvent to their modules.
//!
//! In: validated requests with their permits.
//! Out: a result for each entry, and the events that the caller may read.
//! Never: storing a denied entry.

mod event_streams;
mod get_event;
mod resolve;
mod tail;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{
    GetEventRequest, PutEventsRequest, PutEventsResponse, PutEventsResultEntry, TailEventsRequest, TailEventsResponse,
};
use bascule_handlers::request_fields;
use bascule_ingress::routes::StreamHandler;
use bascule_ingress::stack::{Authorized, Incoming, ResponseStream, Validated};
use bascule_ingress::{audit, errors, handlers};
use bascule_model::event::{Entry, check_call};
use bascule_model::limits::PUT_EVENTS_LIMIT_ENTRIES;
use bascule_model::name::AccountId;
use bascule_model::uid::ControlIndex;
use bascule_routing::error::EntryError;
use bascule_routing::put::{FailedKey, PutCall, PutMode};
use bascule_statemachine::codec::shard::Origin;

use crate::Handlers;
use crate::entries::{entry_of, failed, origin_of, results_of, to_api};

/// A validated PutEvents request.
struct PutEventsInput {
    /// How many entries the call has.
    count: usize,
    /// The entries that the caller may publish. `places` holds their positions in the request.
    entries: Vec<Entry>,
    places: Vec<usize>,
    at_least: ControlIndex,
    mode: PutMode,
    /// The entries that were denied or throttled, which hold back the later ones of their keys.
    refused: Vec<(usize, Entry)>,
    attempt: String,
    resolves: bool,
}

/// Validates the request. Denied entries are neither validated nor counted.
fn check(permit: &Authorized, request: PutEventsRequest) -> Result<PutEventsInput, Refusal> {
    let mode = if request.validate_only { PutMode::ValidateOnly } else { PutMode::Write };
    let (count, at_least) = (request.entries.len(), ControlIndex(request.min_control_index));
    let (places, entries, refused, attempt) = Default::default();
    let mut put = PutEventsInput { count, places, entries, at_least, mode, refused, attempt, resolves: false };
    if count > 0 && (0..count).all(|at| permit.denial(at).is_some()) {
        return Ok(put);
    }
    resolve::check(&request)?;
    (put.attempt, put.resolves) = (request.attempt_id, request.resolve);
    request_fields::request_id(request.request_id)?;
    put.places.reserve(count.min(PUT_EVENTS_LIMIT_ENTRIES));
    put.entries.reserve(count.min(PUT_EVENTS_LIMIT_ENTRIES));
    for (at, entry) in request.entries.into_iter().enumerate() {
        if permit.denial(at).is_some() {
            put.refused.extend(entry_of(at, entry).ok().map(|entry| (at, entry)));
            continue;
        }
        put.places.push(at);
        put.entries.push(entry_of(at, entry)?);
    }
    check_call(&put.entries).map_err(errors::fault)?;
    Ok(put)
}

impl PutEventsInput {
    /// Keeps only the entries whose position satisfies the predicate.
    fn keep(&mut self, wanted: impl Fn(usize) -> bool) {
        let (entries, places) = (std::mem::take(&mut self.entries), std::mem::take(&mut self.places));
        let (kept, refused): (Vec<_>, Vec<_>) = places.into_iter().zip(entries).partition(|(at, _)| wanted(*at));
        (self.places, self.entries) = kept.into_iter().unzip();
        self.refused.extend(refused);
    }
}

impl Handlers {
    async fn put_events(&self, validated: Validated<PutEventsInput>) -> Result<PutEventsResponse, Refusal> {
        let (mut permit, mut put) = validated.into_parts();
        if put.at_least.0 > 0 {
            // Authorize again with a view that includes the change that the caller is waiting for.
            permit = permit.renewed(put.at_least).await?;
            put.keep(|at| permit.denial(at).is_none());
        }
        let refused = |at| permit.denial(at).map(|refusal| failed(refusal.reason, refusal.message.clone()));
        let mut entries: Vec<PutEventsResultEntry> = (0..put.count).map(|at| refused(at).unwrap_or_default()).collect();
        let mut control_index = 0;
        let origin = origin_of(&permit)?;
        if put.mode == PutMode::Write {
            self.apply_rate_limits(&permit, &origin, &mut put, &mut entries);
            let in_full = self.entries_to_record(&permit, &put);
            if !in_full.is_empty() {
                audit::record_in_full(&in_full).await?;
            }
        }
        let (publisher, account) = (&self.services.put, permit.caller_account());
        let key_of = |(at, entry): &(usize, Entry)| {
            publisher.failed_key(
                &self.services.view_store.current(),
                account,
                (*at, entry),
                permit.denial(*at).is_none(),
            )
        };
        // If all are denied, nothing of them is read.
        let is_any_allowed = (0..put.count).any(|at| permit.denial(at).is_none());
        let failed: Vec<_> = put.refused.iter().filter(|_| is_any_allowed).filter_map(key_of).collect();
        let mut final_errors = FailedKey::not_to_repeat(&failed);
        if !put.entries.is_empty() {
            let call = PutCall { entries: &put.entries, positions: &put.places, failed, attempt: &put.attempt };
            let mut outcome = publisher
                .put(permit.permits(), account, &origin, call, put.at_least, put.mode)
                .await
                .map_err(errors::put)?;
            final_errors = std::mem::take(&mut outcome.final_errors);
            control_index = outcome.index.0;
            let results = results_of(self, permit.caller_account(), &origin, &put.entries, outcome, put.mode);
            for (at, result) in put.places.into_iter().zip(results) {
                if let Some(place) = entries.get_mut(at) {
                    *place = result;
                }
            }
        }
        for (at, error) in final_errors {
            entries[at] = to_api(Err(error), put.mode);
        }
        let resolved = put.resolves && is_any_allowed && self.resolve(account, &put.attempt, &mut entries).await?;
        // Only the refusal of a whole call can say when to try again.
        if !entries.is_empty() && entries.iter().all(|entry| entry.error_code == Reason::Overloaded.name()) {
            return Err(errors::write_error(&EntryError::Busy));
        }
        let failed = entries.iter().filter(|entry| !entry.error_code.is_empty()).count();
        Ok(PutEventsResponse {
            failed_entry_count: u32::try_from(failed).unwrap_or(u32::MAX),
            entries,
            control_index,
            resolved,
        })
    }
}

impl Handlers {
    /// Selects the entries whose bus has its events recorded in full.
    fn entries_to_record<'a>(
        &self,
        permit: &'a Authorized,
        put: &'a PutEventsInput,
    ) -> Vec<(usize, &'a Entry, AccountId, &'a str)> {
        let view = self.services.view_store.current();
        let wanted = |(at, entry): (usize, &'a Entry)| {
            let (owner, name) = permit.entry_bus(at)?;
            view.bus(owner, name)?.audit_full_events.then(|| (at, entry, owner, permit.entry_arn(at)))
        };
        put.places.iter().copied().zip(&put.entries).filter_map(wanted).collect()
    }

    /// Removes entries that exceed their bus's rate limit and marks them as failed in `results`.
    fn apply_rate_limits(
        &self,
        permit: &Authorized,
        origin: &Origin,
        put: &mut PutEventsInput,
        results: &mut [PutEventsResultEntry],
    ) {
        let mut throttled = Vec::new();
        for (entry, at) in put.entries.iter().zip(put.places.iter().copied()) {
            let Err(refusal) = self.stack.check_bus_rate(permit.entry_arn(at), 1) else { continue };
            let why = (refusal.reason.name(), refusal.message.as_str());
            self.services.put.report_refused(permit.caller_account(), origin, entry, why);
            if let Some(place) = results.get_mut(at) {
                *place = failed(refusal.reason, refusal.message);
            }
            throttled.push(at);
        }
        if !throttled.is_empty() {
            put.keep(|at| throttled.binary_search(&at).is_err());
        }
    }
}

handlers! {
    PutEventsRequest: check => put_events;
    GetEventRequest: get_event::check => get_event;
}

impl StreamHandler<TailEventsRequest> for Handlers {
    fn open(&self, request: Incoming<TailEventsRequest>) -> Result<ResponseStream<TailEventsResponse>, Refusal> {
        let handle = |held, asked| tail::responses(self.clone(), held, asked);
        self.stack.server_stream(request, tail::check, handle)
    }
}
