//! Handles PutPartnerEvents: verifies every entry, then puts each on the bus of its source or drops it.

use bascule_routing::error::EntryError;
use futures_util::future::join_all;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time;
use bascule_api::v1::{
    EventSourceState, PutEventsResultEntry, PutPartnerEventsRequest, PutPartnerEventsRequestEntry,
    PutPartnerEventsResponse, Warning,
};
use bascule_authz::entrance::Destination;
use bascule_authz::permit::Permit;
use bascule_events::entries::{self, failed};
use bascule_handlers::request_fields;
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{audit, errors};
use bascule_model::arn::Scope;
use bascule_model::event::{Entry, entries_too_large};
use bascule_model::id;
use bascule_model::limits::{PUT_EVENTS_LIMIT_BYTES, PUT_EVENTS_LIMIT_ENTRIES};
use bascule_model::time::Millis;
use bascule_routing::put::PutMode;
use bascule_statemachine::codec::shard::{Origin, OriginKind};
use bascule_view::{Bus, View};

use super::lookup::{self, Registration, Source};
use crate::limits::{PARTNER_EVENT_ID_KEPT_MS, PARTNER_EVENT_ID_LIMIT_CHARS, PUT_PARTNER_EVENTS_LIMIT_ENTRIES};
use crate::{Handlers, signatures};

/// A validated request: each entry as it was sent, and as an event.
pub(super) struct PutInput {
    entries: Vec<(PutPartnerEventsRequestEntry, Entry)>,
    mode: PutMode,
}

/// Entries that one command stores.
struct Batch<'v> {
    bus: &'v Bus,
    permit: Permit,
    /// Set for an entry with an id, which is alone in its batch.
    once: Option<([u8; 16], u64)>,
    places: Vec<usize>,
    entries: Vec<Entry>,
}

/// What is known about a call before anything is stored.
#[derive(Default)]
struct Plan<'v> {
    batches: Vec<Batch<'v>>,
    results: Vec<PutEventsResultEntry>,
    /// The ordering key of each entry. An entry that has one is alone in its batch.
    keys: Vec<Option<[u8; 16]>>,
    warnings: Vec<Warning>,
}

impl<'v> Plan<'v> {
    /// Adds an entry whose result is still open.
    fn add(&mut self, bus: &'v Bus, permit: Permit, partner_id: &str, entry: Entry) {
        let name = || id::hash("partner event", &[&bus.uid.0.to_be_bytes(), partner_id.as_bytes()]);
        let once = (!partner_id.is_empty()).then(|| (name(), PARTNER_EVENT_ID_KEPT_MS));
        let at = self.results.len();
        let has_room = |it: &&mut Batch<'v>| {
            self.keys[at].or(self.keys[it.places[0]]).is_none()
                && once.or(it.once).is_none()
                && it.bus.uid == bus.uid
                && it.entries.len() < PUT_EVENTS_LIMIT_ENTRIES
        };

        match self.batches.iter_mut().find(has_room) {
            Some(batch) => {
                batch.places.push(at);
                batch.entries.push(entry);
            }
            None => self.batches.push(Batch { bus, permit, once, places: vec![at], entries: vec![entry] }),
        }
    }
}

pub(super) fn check(_: &Authorized, request: PutPartnerEventsRequest) -> Result<PutInput, Refusal> {
    request_fields::request_id(request.request_id)?;
    if !(1..=PUT_PARTNER_EVENTS_LIMIT_ENTRIES).contains(&request.entries.len()) {
        let reason = format!("there must be 1 to {PUT_PARTNER_EVENTS_LIMIT_ENTRIES} entries");
        return Err(errors::field("Entries", reason, &request.entries.len().to_string()));
    }
    let entries = request.entries.into_iter().enumerate().map(|(at, sent)| entry_of(at, &sent).map(|it| (sent, it)));
    let entries = entries.collect::<Result<Vec<_>, _>>()?;
    let bytes: usize = entries.iter().map(|(_, entry)| entry.size_bytes()).sum();
    if bytes >= PUT_EVENTS_LIMIT_BYTES {
        return Err(errors::fault(entries_too_large(bytes)));
    }
    Ok(PutInput { entries, mode: if request.validate_only { PutMode::ValidateOnly } else { PutMode::Write } })
}

fn entry_of(at: usize, sent: &PutPartnerEventsRequestEntry) -> Result<Entry, Refusal> {
    let field = |name: &str| format!("entries[{at}].{name}");
    // As in EventBridge, a missing source fails only its entry.
    if !sent.source.is_empty() {
        lookup::check_name(&field("source"), &sent.source)?;
    }
    let is_plain = sent.id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if !is_plain || sent.id.len() > PARTNER_EVENT_ID_LIMIT_CHARS || (sent.id.is_empty() && !sent.signature.is_empty()) {
        let reason = format!("it must be 1 to {PARTNER_EVENT_ID_LIMIT_CHARS} characters from `A-Za-z0-9_-`");
        return Err(errors::field(&field("id"), reason, &sent.id));
    }
    let early = || errors::field(&field("time"), "it must be a valid time in 1970 or later", "");
    let time = sent.time.map(|time| time::millis(&time).ok_or_else(early));
    Ok(Entry {
        source: sent.source.clone(),
        detail_type: sent.detail_type.clone(),
        detail: sent.detail.clone(),
        resources: sent.resources.clone(),
        time: time.transpose()?,
        bus: Some(sent.source.clone()),
        ..Entry::default()
    })
}

/// Refuses the whole call unless each entry is signed with a key of the partner that its source names.
fn verify(view: &View, permit: &Authorized, input: &PutInput, now: Millis) -> Result<(), Refusal> {
    for (at, (sent, _)) in input.entries.iter().enumerate().filter(|(_, (sent, _))| !sent.source.is_empty()) {
        let partner = Registration::acting(view, permit.account(), &sent.source)?.settings;
        signatures::verify(&partner.signing_keys, sent, permit.principal().access_key_id(), now).map_err(|why| {
            let message = format!("nothing was stored: entry {} is not from partner `{}`: {why}", at + 1, partner.name);
            Refusal::new(Reason::AccessDenied, message)
        })?;
    }
    Ok(())
}

impl Handlers {
    pub(super) async fn put_partner_events(
        &self,
        validated: Validated<PutInput>,
    ) -> Result<PutPartnerEventsResponse, Refusal> {
        let (permit, input) = validated.into_parts();
        let (account, mode, now) = (permit.account(), input.mode, self.services.clock.wall());
        let mut view = self.services.view_store.current();
        let is_active =
            |name: &str| Source::of_partner(&view, account, name, now).is_some_and(|it| it.reason().is_empty());
        if !input.entries.iter().all(|(sent, _)| is_active(&sent.source)) {
            // The customer may just have accepted through another node. No event is dropped because this one lags.
            view = self.services.view(false).await?;
        }
        verify(&view, &permit, &input, now)?;
        let origin = Origin { kind: OriginKind::Partner.into(), ..entries::origin_of(&permit)? };
        let Plan { batches, mut results, keys, warnings } =
            self.plan_partner_put(&view, (&permit, &origin), input, now)?;
        if mode == PutMode::Write {
            record_in_full(&view, &batches).await?;
        }
        let (keyed, unkeyed): (Vec<_>, Vec<_>) = batches.iter().partition(|it| keys[it.places[0]].is_some());
        let puts: Vec<_> = unkeyed.iter().map(|batch| self.put_batch(&view, &origin, batch, mode)).collect();
        for (at, result) in join_all(puts).await.into_iter().flatten() {
            results[at] = result;
        }
        for batch in keyed {
            let at = batch.places[0];
            let stored = match (0..at).find(|it| keys[*it] == keys[at] && !results[*it].error_code.is_empty()) {
                Some(earlier) => {
                    let error = EntryError::PredecessorFailed { position: earlier as u64, is_temporary: false };
                    vec![(at, entries::to_api(Err(error), mode))]
                }
                None => self.put_batch(&view, &origin, batch, mode).await,
            };
            stored.into_iter().for_each(|(at, result)| results[at] = result);
        }
        let failed_entry_count = results.iter().map(|result| u32::from(!result.error_code.is_empty())).sum();
        Ok(PutPartnerEventsResponse { failed_entry_count, entries: results, warnings, control_index: view.index.0 })
    }

    /// Returns each entry's position in the call, and its result.
    async fn put_batch(
        &self,
        view: &View,
        origin: &Origin,
        batch: &Batch<'_>,
        mode: PutMode,
    ) -> Vec<(usize, PutEventsResultEntry)> {
        let outcome =
            self.services.put.put_for_partner(view, batch.permit, origin, &batch.entries, batch.once, mode).await;
        let results = entries::results_of(self, batch.bus.account, origin, &batch.entries, outcome, mode);
        batch.places.iter().copied().zip(results).collect()
    }

    /// Sorts the entries for active sources into batches, and settles the others.
    fn plan_partner_put<'v>(
        &self,
        view: &'v View,
        (caller, origin): (&Authorized, &Origin),
        PutInput { entries, mode }: PutInput,
        now: Millis,
    ) -> Result<Plan<'v>, Refusal> {
        let (scope, mut plan) = (&Services::cluster(view)?.scope, Plan::default());
        for (sent, entry) in entries {
            let source = Source::of_partner(view, caller.account(), &entry.source, now);
            let bus = source.as_ref().and_then(|source| source.bus);
            plan.keys.push(bus.and_then(|bus| self.services.put.key_of(view, (bus, bus.account), &entry)));
            let result = match (entry.check(), source) {
                (Err(refusal), _) => entries::to_api(Err(refusal.into()), mode),
                (_, None) => failed(Reason::ResourceNotFound, lookup::missing(&entry.source).message),
                (_, Some(source)) => match source.bus.filter(|_| source.state() == EventSourceState::Active) {
                    Some(bus) => match self.check_partner_bus(view, caller, bus, &entry, mode) {
                        Ok(permit) => {
                            plan.add(bus, permit, &sent.id, entry);
                            PutEventsResultEntry::default()
                        }
                        Err(Refusal { reason, message, .. }) => {
                            if mode == PutMode::Write {
                                let why = (reason.name(), message.as_str());
                                // The content of a denied event must not reach the bus's history and log either.
                                let entry = if reason == Reason::AccessDenied {
                                    Entry { bus: entry.bus, ..Entry::default() }
                                } else {
                                    entry
                                };
                                self.services.put.report_refused(bus.account, origin, &entry, why);
                            }
                            failed(reason, message)
                        }
                    },
                    None => {
                        let dropped = self.services.put.drop_for_partner(view, source.bus, origin, &entry, mode);
                        if plan.warnings.iter().all(|warning| warning.subject != source.name) {
                            plan.warnings.push(dropping(scope, &source));
                        }
                        entries::to_api(dropped.map(Into::into), mode)
                    }
                },
            };
            plan.results.push(result);
        }
        Ok(plan)
    }

    /// Checks that a bus admits an event, and can take one more.
    fn check_partner_bus(
        &self,
        view: &View,
        caller: &Authorized,
        bus: &Bus,
        entry: &Entry,
        mode: PutMode,
    ) -> Result<Permit, Refusal> {
        if view.iam.account(bus.account).is_some_and(|account| account.closed) {
            return Err(Refusal::new(
                Reason::InvalidState,
                format!("the customer's account {} is closed", bus.account),
            ));
        }
        let (sender, to) =
            (caller.partner(lookup::arn(&Services::cluster(view)?.scope, &entry.source))?, Destination::Bus(bus));
        let decided = sender.decide(view, to, Some(&entry.into()), self.services.clock.wall(), |_, _| {});
        if mode == PutMode::Write {
            if decided.is_ok() {
                self.stack.check_bus_rate(&to.arn(view), 1)?;
            }
            // The call's record can name the partner's other customers, so this one gets a summary instead.
            self.services.put.steps().entrances().add(view, &sender, to, decided.as_ref().err(), 1);
        }
        decided.map_err(|denial| Refusal::new(Reason::AccessDenied, denial.public_reason))
    }
}

fn dropping(scope: &Scope, source: &Source<'_>) -> Warning {
    Warning {
        warning_code: Reason::InvalidState.name().to_owned(),
        subject: source.name.to_owned(),
        resource_arn: lookup::arn(scope, source.name),
        warning_message: format!("events for `{}` are dropped: {}.", source.name, source.reason()),
    }
}

/// Records the entries whose bus asks for that in its owner's audit log.
async fn record_in_full(view: &View, batches: &[Batch<'_>]) -> Result<(), Refusal> {
    for batch in batches {
        if !batch.bus.audit_full_events {
            continue;
        }
        let arn = lookup::arn(&Services::cluster(view)?.scope, batch.bus.name.as_str());
        let entries = batch.places.iter().zip(&batch.entries);
        let entries: Vec<_> = entries.map(|(at, entry)| (*at, entry, batch.bus.account, arn.as_str())).collect();
        audit::record_in_full(&entries).await?;
    }
    Ok(())
}
