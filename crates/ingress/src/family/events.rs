//! Handles PutEvents, and dispatches TailEvents and GetEvent to their modules.

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time;
use bascule_api::v1::{
    GetEventRequest, GetEventResponse, PutEventsRequest, PutEventsRequestEntry, PutEventsResponse,
    PutEventsResultEntry, TailEventsRequest, TailEventsResponse,
};
use bascule_model::event::{Entry, check_call};
use bascule_model::id::EventId;
use bascule_model::uid::ControlIndex;
use bascule_routing::error::EntryError;
use bascule_routing::put::Mode;

use crate::family::{Front, Handle, event, given, tail};
use crate::stack::{Answers, Checked, Incoming, Permitted};
use crate::wire;

/// A validated PutEvents request.
struct Put {
    /// How many entries the call has.
    count: usize,
    /// The entries that the caller may publish. `places` holds their positions in the request.
    entries: Vec<Entry>,
    places: Vec<usize>,
    at_least: ControlIndex,
    mode: Mode,
}

/// Validates the request. Denied entries are neither inspected nor counted, so their content cannot affect the
/// response.
fn check(permit: &Permitted, request: PutEventsRequest) -> Result<Put, Refusal> {
    let mode = if request.validate_only { Mode::ValidateOnly } else { Mode::Write };
    let (count, at_least) = (request.entries.len(), ControlIndex(request.min_control_index));
    let mut put = Put { count, places: Vec::new(), entries: Vec::new(), at_least, mode };
    if count > 0 && (0..count).all(|at| permit.refused(at).is_some()) {
        return Ok(put);
    }
    given::request_id(request.request_id)?;
    for (at, entry) in request.entries.into_iter().enumerate().filter(|(at, _)| permit.refused(*at).is_none()) {
        put.places.push(at);
        put.entries.push(entry_of(at, entry)?);
    }
    check_call(&put.entries).map_err(wire::fault)?;
    Ok(put)
}

fn entry_of(at: usize, entry: PutEventsRequestEntry) -> Result<Entry, Refusal> {
    let some = |text: String| (!text.is_empty()).then_some(text);
    let time = match &entry.time {
        None => None,
        Some(stamp) => Some(time::millis(stamp).ok_or_else(|| {
            wire::field(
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
        time,
        bus: some(entry.event_bus_name),
        trace_header: some(entry.trace_header),
    })
}

impl Put {
    /// Keeps only the entries whose position satisfies the predicate.
    fn keep(&mut self, wanted: impl Fn(usize) -> bool) {
        let (entries, places) = (std::mem::take(&mut self.entries), std::mem::take(&mut self.places));
        let kept = entries.into_iter().zip(places).filter(|(_, at)| wanted(*at));
        (self.entries, self.places) = kept.unzip();
    }
}

impl Front {
    async fn put_events(&self, checked: Checked<Put>) -> Result<PutEventsResponse, Refusal> {
        let (mut permit, mut put) = checked.into_parts();
        if put.at_least.0 > 0 {
            // Authorize again with a view that includes the change that the caller is waiting for.
            permit = permit.renewed(put.at_least).await?;
            put.keep(|at| permit.refused(at).is_none());
        }
        let refused = |at| permit.refused(at).map(|refusal| failed(refusal.reason, refusal.message.clone()));
        let mut entries: Vec<PutEventsResultEntry> = (0..put.count).map(|at| refused(at).unwrap_or_default()).collect();
        let mut control_index = 0;
        if put.mode == Mode::Write {
            self.pace(&permit, &mut put, &mut entries);
        }
        if !put.entries.is_empty() {
            let outcome = self.rooms.put.put(permit.caller_account(), &put.entries, put.at_least, put.mode).await;
            let outcome = outcome.map_err(wire::put)?;
            control_index = outcome.index.0;
            for (at, result) in put.places.into_iter().zip(outcome.entries) {
                if let Some(place) = entries.get_mut(at) {
                    *place = shown(result, put.mode);
                }
            }
        }
        let failed = entries.iter().filter(|entry| !entry.error_code.is_empty()).count();
        Ok(PutEventsResponse { failed_entry_count: u32::try_from(failed).unwrap_or(u32::MAX), entries, control_index })
    }
}

impl Front {
    /// Removes entries that exceed their bus's rate limit and marks them as failed in `results`.
    fn pace(&self, permit: &Permitted, put: &mut Put, results: &mut [PutEventsResultEntry]) {
        let (entries, places) = (std::mem::take(&mut put.entries), std::mem::take(&mut put.places));
        for (entry, at) in entries.into_iter().zip(places) {
            match self.stack.paced_bus(permit.on(at), 1) {
                Ok(()) => {
                    put.entries.push(entry);
                    put.places.push(at);
                }
                Err(refusal) => {
                    if let Some(place) = results.get_mut(at) {
                        *place = failed(refusal.reason, refusal.message);
                    }
                }
            }
        }
    }
}

fn failed(reason: Reason, error_message: String) -> PutEventsResultEntry {
    PutEventsResultEntry { error_code: reason.name().to_owned(), error_message, ..PutEventsResultEntry::default() }
}

fn shown(result: Result<EventId, EntryError>, mode: Mode) -> PutEventsResultEntry {
    match result {
        Ok(_) if mode == Mode::ValidateOnly => PutEventsResultEntry::default(),
        Ok(id) => PutEventsResultEntry { event_id: id.to_string(), ..PutEventsResultEntry::default() },
        Err(error) => failed(wire::entry(&error), error.to_string()),
    }
}

impl Handle<PutEventsRequest> for Front {
    type Answer = PutEventsResponse;

    async fn handle(&self, request: Incoming<PutEventsRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check, |checked| self.put_events(checked)).await
    }
}

impl Handle<TailEventsRequest> for Front {
    type Answer = Answers<TailEventsResponse>;

    async fn handle(&self, request: Incoming<TailEventsRequest>) -> Result<Self::Answer, Refusal> {
        let handle = |held, asked| tail::answers(self.clone(), held, asked);
        self.stack.follow(request, tail::check, handle)
    }
}

impl Handle<GetEventRequest> for Front {
    type Answer = GetEventResponse;

    async fn handle(&self, request: Incoming<GetEventRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, event::check, |checked| self.get_event(checked)).await
    }
}
