//! Publishes events. Whatever their origin, `entrance` validates, matches and encrypts them, and `store` appends them.
//!
//! In: events, queue messages and dead letters to deliver again, with a permit for their bus or queue.
//! Out: commands for a shard group.
//! Never: an unencrypted payload in a command.

mod announced;
mod arrivals;
mod attempts;
pub mod audit;
mod direct;
mod entrance;
mod fifo;
mod forwarded;
mod keys;
mod lag;
mod log;
mod messages;
mod own_events;
mod partner;
mod piped;
mod proposal;
mod quotas;
mod released;
mod replayed;
pub mod runs;
mod scheduled;
mod slots;
mod store;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bascule_keyring::ordering::OrderingSecrets;
use bytes::Bytes;
use opentelemetry::KeyValue;
use opentelemetry::metrics::{Counter, Meter};

use bascule_authz::cache::AuthzCache;
use bascule_authz::permit::{Permits, PermittedBus};
use bascule_model::ambient::{Clock, Entropy, Spawn};
use bascule_model::arn::{Arn, Scope};
use bascule_model::event::{Entry, check_call};
use bascule_model::id::EventId;
use bascule_model::name::{AccountId, BusName};
use bascule_model::uid::ControlIndex;
use bascule_statemachine::codec::shard::{Origin, StoreCode, StoreResult};
use bascule_statemachine::ports::propose::Propose;
use bascule_view::rule_matcher::ScratchPool;
use bascule_view::store::ViewStore;
use bascule_view::{Bus, View};

use self::store::Placement;
use crate::envelope::Envelope;
use crate::error::{EntryError, Error};
use crate::event_tail::TailRegistry;
use crate::payload_crypto::PayloadCrypto;
use crate::queue_space::QueueSpaces;
use crate::quotas::QuotaGate;
use crate::steps::Steps;
use crate::validation::{Invalid, Mode, Validation};

use entrance::{Admitted, Audience, Content};

pub use direct::SEQUENCE_ELSEWHERE;
pub use entrance::Transferred;
pub use fifo::fifo_group;
pub use forwarded::{ForwardedEvent, Hop, Transfer};
pub use keys::{FailedKey, destination_number, order_stamp};
pub use lag::{DispatcherLoad, DispatcherLoads, Lag};
pub use log::LogEntry;
pub use messages::Sent;
pub use partner::SOURCE_DEACTIVATED;
pub use piped::PipedEvent;
pub use released::Released;
pub use scheduled::{SCHEDULED_EVENT, scheduled_event_id};

/// Whether events are written, or only checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PutMode {
    /// Stores the events that match a rule or an archive.
    Write,
    /// Validates the events without storing them.
    ValidateOnly,
}

/// The entries of a PutEvents call.
pub struct PutCall<'a> {
    /// Those that are to be published.
    pub entries: &'a [Entry],
    /// The position of each in the request.
    pub positions: &'a [usize],
    /// The keys of the others, from [`EventPublisher::failed_key`].
    pub failed: Vec<FailedKey>,
    /// The id of the attempt, or empty.
    pub attempt: &'a str,
}

/// An entry or message that has succeeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Accepted {
    /// Its id.
    pub id: EventId,
    /// Its public sequence number, or zero.
    pub sequence: u64,
    /// Whether its token was known. The id and the number are then those of the first.
    pub is_repeat: bool,
}

impl From<EventId> for Accepted {
    fn from(id: EventId) -> Self {
        Self { id, sequence: 0, is_repeat: false }
    }
}

impl From<&StoreResult> for Accepted {
    fn from(result: &StoreResult) -> Self {
        let id = EventId::from_slice(&result.id).unwrap_or_default();
        Self { id, sequence: result.sequence, is_repeat: result.code() == StoreCode::Repeated }
    }
}

/// The result of a PutEvents call.
#[derive(Debug)]
pub struct PutOutcome {
    /// The index of the view used for matching.
    pub index: ControlIndex,
    /// One for each entry, in order.
    pub entries: Vec<Result<Accepted, EntryError>>,
    /// Errors that replace a temporary one, by position in the request, because that entry must not be repeated.
    pub final_errors: Vec<(usize, EntryError)>,
    /// The accepted entries that a validator found invalid, by position.
    pub warnings: Vec<(usize, Invalid)>,
}

/// The sizes of what the accounts share on the way of a put.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SharedCapacities {
    /// The memory for compiled schemas on this node.
    pub compiled_schemas_kib: u64,
    /// The tokens of events from outside senders, in all groups together.
    pub deduplication_ids: u32,
}

/// Publishes events on one node.
pub struct EventPublisher {
    view_store: Arc<ViewStore>,
    ordering_secrets: Arc<OrderingSecrets>,
    crypto: Arc<PayloadCrypto>,
    propose: Arc<dyn Propose>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    entries: Counter<u64>,
    delivery_attempts: Counter<u64>,
    dropped_partner_events: Counter<u64>,
    tails: Arc<TailRegistry>,
    steps: Arc<Steps>,
    authz_cache: AuthzCache,
    scratches: ScratchPool,
    queue_spaces: QueueSpaces,
    quotas: Arc<QuotaGate>,
    validation: Validation,
    deduplication_ids: u32,
    dispatchers: Arc<DispatcherLoads>,
}

impl EventPublisher {
    /// Creates a publisher.
    #[must_use]
    pub fn new(
        view_store: Arc<ViewStore>,
        (crypto, ordering_secrets): (Arc<PayloadCrypto>, Arc<OrderingSecrets>),
        propose: Arc<dyn Propose>,
        (clock, entropy, spawn): (Arc<dyn Clock>, Arc<dyn Entropy>, Arc<dyn Spawn>),
        steps: Arc<Steps>,
        capacities: SharedCapacities,
        meter: &Meter,
    ) -> Self {
        let entries = meter
            .u64_counter("bascule.put.entries")
            .with_description("Entries of PutEvents calls, by `outcome`: `accepted` or `refused`.")
            .with_unit("{entry}")
            .build();
        for outcome in ["accepted", "refused"] {
            entries.add(0, &[KeyValue::new("outcome", outcome)]);
        }
        Self {
            view_store,
            crypto,
            ordering_secrets,
            propose,
            clock,
            entropy,
            entries,
            delivery_attempts: delivery_attempts_counter(meter),
            dropped_partner_events: partner::dropped_counter(meter),
            tails: Arc::default(),
            steps,
            quotas: Arc::new(QuotaGate::new(meter)),
            queue_spaces: QueueSpaces::default(),
            authz_cache: AuthzCache::default(),
            scratches: ScratchPool::default(),
            dispatchers: Arc::new(DispatcherLoads::new(spawn.threads())),
            validation: Validation::new(spawn, capacities.compiled_schemas_kib, meter),
            deduplication_ids: capacities.deduplication_ids,
        }
    }

    /// Returns what enforces the quotas of accounts on this node.
    #[must_use]
    pub const fn quotas(&self) -> &Arc<QuotaGate> {
        &self.quotas
    }

    /// Returns the registry of event tails.
    #[must_use]
    pub const fn tails(&self) -> &Arc<TailRegistry> {
        &self.tails
    }

    /// Returns the observer of this node's steps.
    #[must_use]
    pub const fn steps(&self) -> &Arc<Steps> {
        &self.steps
    }

    /// Publishes one call's entries for `account`. An accepted entry is durable, unless nothing matched it. The caller
    /// reports failed entries, with [`Self::report_refused`].
    ///
    /// # Errors
    /// Fails, writing nothing, if the call is invalid, the view is behind or the cluster is not initialized.
    pub async fn put(
        &self,
        permits: &Permits,
        account: AccountId,
        origin: &Origin,
        PutCall { entries, positions, mut failed, attempt }: PutCall<'_>,
        at_least: ControlIndex,
        mode: PutMode,
    ) -> Result<PutOutcome, Error> {
        check_call(entries)?;
        let view = match self.view_store.reached(at_least).await {
            Some(view) => view,
            None => return Err(Error::Stale { view: self.view_store.current().index, asked: at_least }),
        };
        let scope = view.cluster.as_ref().ok_or(Error::NotInitialised)?.scope.of_account(account);
        let mut results = Vec::with_capacity(entries.len());
        let (mut batch, mut warnings) = (Vec::with_capacity(entries.len()), Vec::new());
        // One system call serves all entries.
        let mut random = vec![[0; 16]; entries.len()];
        let drawn = self.fill_random(random.as_flattened_mut());
        for (at, (entry, random)) in entries.iter().zip(random).enumerate() {
            let id = drawn.clone().map(|()| EventId::from_random(random));
            results.push(match self.prepare(&view, permits, &scope, (entry, id), mode).await {
                Ok((id, admitted, invalid)) => {
                    warnings.extend(invalid.map(|invalid| (at, invalid)));
                    batch.extend(admitted.map(|admitted| admitted.numbered(positions[at] as u64)));
                    Ok(id.into())
                }
                Err(error) => {
                    failed.extend(self.failed_key(&view, account, (positions[at], entry), error.is_temporary()));
                    Err(error)
                }
            });
        }
        self.store_call(
            &view,
            origin,
            (&mut batch, &mut results),
            (self.attempt_mac(&view, account, attempt), &failed),
        )
        .await;
        warnings.retain(|(at, _)| results.get(*at).is_some_and(Result::is_ok));
        let refused = results.iter().filter(|result| result.is_err()).count();
        for (outcome, count) in [("accepted", results.len() - refused), ("refused", refused)] {
            if count > 0 {
                self.entries.add(count as u64, &[KeyValue::new("outcome", outcome)]);
            }
        }
        Ok(PutOutcome {
            index: view.index,
            entries: results,
            warnings,
            final_errors: keys::not_to_repeat(&batch, &failed),
        })
    }

    /// Stores a call's events, which belong to the `results` that are successes so far.
    async fn store_call(
        &self,
        view: &View,
        origin: &Origin,
        (batch, results): (&mut [Admitted], &mut [Result<Accepted, EntryError>]),
        (attempt, failed): (Bytes, &[FailedKey]),
    ) {
        let written = self.store(view, origin, batch, Placement::Call(attempt, failed.to_vec())).await;
        for (admitted, result) in batch.iter().zip(results.iter_mut().filter(|result| result.is_ok())) {
            let (id, sequence) = (admitted.key.id, admitted.sequence);
            *result = match &written {
                // No command has taken it.
                Err(error) if admitted.event.is_some() => Err(error.clone()),
                _ => admitted.result().map(|outcome| Accepted {
                    id,
                    sequence,
                    is_repeat: outcome == Transferred::Repeated,
                }),
            };
        }
    }

    /// Validates, matches and encrypts one entry.
    async fn prepare(
        &self,
        view: &View,
        permits: &Permits,
        scope: &Scope,
        (entry, id): (&Entry, Result<EventId, EntryError>),
        mode: PutMode,
    ) -> Result<(EventId, Option<Admitted>, Option<Invalid>), EntryError> {
        entry.check()?;
        view.check_source_spelling(&entry.source)?;
        // Tests stand in for the services of AWS.
        if !(view.is_emulator && entry.source.starts_with("aws.")) {
            entry.check_from_outside()?;
        }
        let bus = permits.bus(find_bus(view, scope.account(), entry)?)?;
        audit::refuse_other_events(&bus)?;
        self.prepare_for(view, bus, scope, (entry, id?), false, mode).await
    }

    /// Does that for an entry whose sender may use its source and `bus`. The event gets the account of `scope`.
    /// If it `has_own_id`, that takes the place of a client token.
    async fn prepare_for(
        &self,
        view: &View,
        bus: PermittedBus<'_>,
        scope: &Scope,
        (entry, id): (&Entry, EventId),
        has_own_id: bool,
        mode: PutMode,
    ) -> Result<(EventId, Option<Admitted>, Option<Invalid>), EntryError> {
        let mut envelope = Envelope::of(entry, id, scope, self.clock.wall())?;
        keys::set_key(view, &bus, scope.account(), &mut envelope)?;
        let token = if has_own_id { None } else { self.client_token(view, (&bus, scope.account()), (&envelope, id))? };
        let content = Content::Entry(&envelope, entry);
        if mode == PutMode::Write {
            let mut admitted = self.admit(view, bus, (id, id.arrival(), 0), content, Audience::All).await?;
            admitted.token = token;
            let invalid = admitted.invalid.clone();
            return Ok((id, Some(admitted), invalid));
        }
        let invalid = self.validate(view, &bus, &content).await?;
        if invalid.as_ref().is_none_or(|invalid| invalid.mode == Mode::Warn) {
            self.match_event(view, &bus, &content, Audience::All)?;
        }
        invalid.as_ref().and_then(Invalid::refusal).map_or(Ok((id, None, invalid)), Err)
    }

    /// Returns a random event id.
    ///
    /// # Errors
    /// Fails if the system has no randomness.
    pub fn new_event_id(&self) -> Result<EventId, EntryError> {
        let mut random = [0; 16];
        self.fill_random(&mut random)?;
        Ok(EventId::from_random(random))
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), EntryError> {
        self.entropy.fill(bytes).map_err(|error| EntryError::Internal(error.to_string()))
    }
}

/// The counter of delivery attempts. It is defined here because direct queue targets receive an event as part of the
/// append.
#[must_use]
pub fn delivery_attempts_counter(meter: &Meter) -> Counter<u64> {
    meter
        .u64_counter("bascule.delivery.attempts")
        .with_description(
            "Delivery attempts, by the `kind` of target and by `outcome`: `delivered`, `retryable`, `held`, \
             `forbidden`, `permanent` or `cancelled`. Each event of a batch counts as one attempt.",
        )
        .with_unit("{attempt}")
        .build()
}

/// Looks up the entry's bus by name or ARN, defaulting to the account's default bus.
fn find_bus<'view>(view: &'view View, account: AccountId, entry: &Entry) -> Result<&'view Bus, EntryError> {
    let text = entry.bus.as_deref().filter(|bus| !bus.is_empty()).unwrap_or(BusName::DEFAULT);
    let gone = || EntryError::NoBus(text.chars().take(256).collect());
    let found = if text.starts_with("arn:") {
        Arn::parse("EventBusName", text).ok().and_then(|arn| view.bus_of(&arn))
    } else {
        view.bus(account, text)
    };
    found.map(|bus| &**bus).ok_or_else(gone)
}
