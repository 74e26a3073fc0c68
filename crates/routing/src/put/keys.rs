//! Finds the ordering key and the client token of an event, and replaces them with MACs.

use serde::Deserialize;
use serde_json::value::RawValue;

use bascule_authz::target_authz::acting_account;
use bascule_keyring::mac::IndexKey;
use bascule_model::event::{Entry, EntryRefusal};
use bascule_model::id::{self, EventId};
use bascule_model::name::AccountId;
use bascule_model::order::{DEDUPLICATION_DEFAULT_SECONDS, check_key, key_of_text};
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::{OrderStamp, Token};
use bascule_statemachine::level::Feature;
use bascule_view::key_path::{KeyPath, cloud_attribute};
use bascule_view::transform::Path;
use bascule_view::{Bus, Lane, View, rule_stamp};

use super::entrance::{Admitted, token};
use super::{EventPublisher, find_bus};
use crate::envelope::Envelope;
use crate::error::EntryError;

const KEY: &str = "OrderingKey";
const TOKEN: &str = "ClientToken";

/// An entry of a call that was not stored, and so holds back the later entries of its key.
#[derive(Debug, Clone, Copy)]
pub struct FailedKey {
    position: u64,
    key: [u8; 16],
    is_temporary: bool,
}

/// Returns what the entry gives for `field`, or else the text at the bus's path.
fn value_of(
    view: &View,
    (field, given): (&'static str, &str),
    path: Option<&KeyPath>,
    envelope: &Envelope<'_>,
) -> Result<Option<String>, EntryError> {
    if given.is_empty() {
        return path.map_or(Ok(None), |path| value_at(field, path, &envelope.write()));
    }
    check_key(given).map_err(|why| EntryRefusal::argument(field, &format!("{why}.")))?;
    if view.has(Feature::Ordering) { Ok(Some(given.to_owned())) } else { Err(EntryError::NeedsUpgrade(field)) }
}

/// Returns the text at a path. An empty text counts as none.
fn value_at(field: &str, path: &KeyPath, event: &str) -> Result<Option<String>, EntryError> {
    let refused =
        |why| EntryRefusal::argument(field, &format!("the bus takes it from `{}`, and {why}.", path.as_str()));
    Ok(path.find(event).map_err(refused)?.filter(|text| !text.is_empty()))
}

/// Gives a new event of `account` its ordering key, if it has one.
pub(super) fn set_key(
    view: &View,
    bus: &Bus,
    account: AccountId,
    envelope: &mut Envelope<'_>,
) -> Result<(), EntryError> {
    let entry = envelope.entry();
    let partition = || {
        let text = cloud_attribute(&entry.resources, "ce:partitionkey")?;
        let feature = if check_key(text).is_ok() { Feature::Ordering } else { Feature::PartitionKeysOfAnyText };
        view.has(feature).then(|| text.to_owned())
    };
    let text = value_of(view, (KEY, &entry.ordering_key), bus.ordering_key_path.as_ref(), envelope)?.or_else(partition);
    if let Some(key) = text.as_deref().and_then(key_of_text) {
        envelope.set_ordering_key(account.number(), key);
    }
    Ok(())
}

/// Prepares an event from another bus. It keeps its key, or else gets the one at this bus's path.
pub(super) fn with_key(bus: &Bus, payload: Payload) -> Result<Payload, EntryError> {
    let mut payload = Payload { ordering_sequence: 0, ..payload };
    let Some(path) = bus.ordering_key_path.as_ref().filter(|_| payload.ordering_key.is_empty()) else {
        return Ok(payload);
    };
    let event = std::str::from_utf8(&payload.body).unwrap_or_default();
    if let Some(key) = value_at(KEY, path, event)?.as_deref().and_then(key_of_text) {
        let account = || Path::parse("$.account").ok()?.find_in(event)?.trim_matches('"').parse().ok();
        (payload.ordering_account, payload.ordering_key) = (account().unwrap_or_default(), key);
    }
    Ok(payload)
}

/// Returns the part of a match stamp that keeps an event with this key in order at the ordered targets of these rules.
#[must_use]
pub fn order_stamp(view: &View, key: [u8; 16], rules: &[u64]) -> OrderStamp {
    let lanes = rule_stamp::ordered_targets(view, rules);
    let named = lanes.iter().filter(|_| view.has(Feature::DestinationOrder));
    OrderStamp {
        key: key.to_vec().into(),
        targets: lanes.iter().map(|lane| lane.uid.0).collect(),
        destinations: named.map(|lane| destination_number(view, lane)).collect(),
        slot: None,
    }
}

/// Returns the number that the targets with one destination share. The account is part of it, so that no account can
/// hold back another's events with a target that fails.
#[must_use]
pub fn destination_number(view: &View, lane: &Lane) -> u64 {
    const ABOVE_UIDS: u64 = 1 << 63;
    // Each target that was given a URL has an API destination of its own.
    let name = view.endpoint_of(lane).unwrap_or_else(|| lane.target.arn.canonical().to_string());
    let hash = id::hash("destination", &[&acting_account(view, lane).number().to_be_bytes(), name.as_bytes()]);
    u128::from_be_bytes(hash) as u64 | ABOVE_UIDS
}

/// Withholds the events that follow a failed one with the same key. `earlier` are the call's other failed entries.
pub(super) fn withhold_successors(batch: &mut [Admitted], earlier: &[FailedKey]) {
    let mut failed = earlier.to_vec();
    for admitted in batch {
        let Some(key) = admitted.order else { continue };
        let before = failed.iter().filter(|it| it.key == key && it.position < admitted.number);
        // After a permanent failure, later errors must be permanent too, or a client would retry those entries alone.
        match (admitted.result(), before.min_by_key(|it| (it.is_temporary, it.position)).copied()) {
            (Err(own), _) if !own.is_temporary() => {
                failed.push(FailedKey { position: admitted.number, key, is_temporary: false })
            }
            (Ok(_), Some(it)) | (Err(_), Some(it @ FailedKey { is_temporary: false, .. })) => {
                admitted.withhold(it.successor_error())
            }
            (Err(_), _) => failed.push(FailedKey { position: admitted.number, key, is_temporary: true }),
            (Ok(_), None) => {}
        }
    }
}

/// Returns the entries whose failure was temporary, but that must not be repeated because a predecessor's was final.
pub(super) fn not_to_repeat(batch: &[Admitted], failed: &[FailedKey]) -> Vec<(usize, EntryError)> {
    let of_batch = batch.iter().filter_map(|it| {
        let (key, error) = (it.order?, it.result().err().filter(|error| *error != EntryError::Unknown)?);
        Some(FailedKey { position: it.number, key, is_temporary: error.is_temporary() })
    });
    let failed: Vec<_> = failed.iter().copied().chain(of_batch).collect();
    let finals = failed.iter().filter(|it| !it.is_temporary);
    let error_of = |later: &FailedKey| {
        let first = finals.clone().find(|it| it.key == later.key && it.position < later.position)?;
        Some((later.position as usize, first.successor_error()))
    };
    failed.iter().filter(|it| it.is_temporary).filter_map(error_of).collect()
}

impl FailedKey {
    /// Returns what [`PutOutcome::final_errors`](super::PutOutcome) would be for a call whose entries have all failed.
    #[must_use]
    pub fn not_to_repeat(failed: &[Self]) -> Vec<(usize, EntryError)> {
        not_to_repeat(&[], failed)
    }

    const fn successor_error(self) -> EntryError {
        EntryError::PredecessorFailed { position: self.position, is_temporary: self.is_temporary }
    }
}

impl EventPublisher {
    /// Returns the key of all MACs. A restored cluster has its row from the start, and so in every view with a bus or queue.
    pub(super) fn index_key(&self) -> &IndexKey {
        let stored = || Some(self.view_store.current().cluster.as_ref()?.ordering_secret.as_ref()?.bytes.to_vec());
        self.ordering_secrets.key(stored)
    }

    /// The key of one account never holds back that of another.
    pub(super) fn key_mac(&self, bus: Uid, (account, key): (u64, &str)) -> Option<[u8; 16]> {
        (!key.is_empty()).then(|| self.index_key().ordering(bus.0, &[&account.to_be_bytes(), key.as_bytes()].concat()))
    }

    /// Returns the key of a failed entry, if one can be found.
    #[must_use]
    pub fn failed_key(
        &self,
        view: &View,
        account: AccountId,
        (position, entry): (usize, &Entry),
        is_temporary: bool,
    ) -> Option<FailedKey> {
        self.failed_key_on(view, (find_bus(view, account, entry).ok()?, account), (position, entry), is_temporary)
    }

    pub(super) fn failed_key_on(
        &self,
        view: &View,
        (bus, account): (&Bus, AccountId),
        (position, entry): (usize, &Entry),
        is_temporary: bool,
    ) -> Option<FailedKey> {
        Some(FailedKey { position: position as u64, key: self.key_of(view, (bus, account), entry)?, is_temporary })
    }

    /// Returns the MAC of the ordering key that an entry of `account` has on a bus, if any.
    #[must_use]
    pub fn key_of(&self, view: &View, (bus, account): (&Bus, AccountId), entry: &Entry) -> Option<[u8; 16]> {
        self.key_mac(bus.uid, (account.number(), &entry.ordering_key)).or_else(|| {
            let mut envelope =
                Envelope::of(entry, EventId::default(), &view.cluster.as_ref()?.scope, self.clock.wall()).ok()?;
            set_key(view, bus, account, &mut envelope).ok()?;
            self.key_mac(bus.uid, envelope.ordering_key())
        })
    }

    /// Returns the token of a new event that has been given its key. Its trace context and a default time may differ
    /// in a repeat.
    pub(super) fn client_token(
        &self,
        view: &View,
        (bus, account): (&Bus, AccountId),
        (envelope, id): (&Envelope<'_>, EventId),
    ) -> Result<Option<Box<Token>>, EntryError> {
        let entry = envelope.entry();
        let Some(text) = value_of(view, (TOKEN, &entry.client_token), bus.client_token_path.as_ref(), envelope)? else {
            return Ok(None);
        };
        let content = TokenContent {
            source: &entry.source,
            ordering_key: envelope.ordering_key().1,
            time: entry.time,
            detail_type: &entry.detail_type,
            detail: &entry.detail,
            resources: &entry.resources,
        };
        Ok(Some(self.token_of((bus, id), &account.to_string(), &text, &content)))
    }

    /// Returns the token that a bus takes from an event of another bus, region or schedule. The event's time is left
    /// out, because it no longer shows whether the publisher gave it.
    pub(super) fn forwarded_token(
        &self,
        view: &View,
        bus: &Bus,
        (payload, id): (&Payload, EventId),
    ) -> Result<Option<Box<Token>>, EntryError> {
        let Some(path) =
            bus.client_token_path.as_ref().filter(|_| view.has(Feature::ForwardedTokens) && !payload.is_sent_again)
        else {
            return Ok(None);
        };
        let text = std::str::from_utf8(&payload.body).unwrap_or_default();
        let Some(value) = value_at(TOKEN, path, text)? else { return Ok(None) };
        let event: WrittenEvent<'_> = serde_json::from_str(text)
            .map_err(|_| EntryError::Internal("a forwarded event has no valid envelope".to_owned()))?;
        // Another region has its own accounts, which must not use up the tokens of those here.
        let is_local = view.cluster.as_ref().is_some_and(|cluster| cluster.scope.region() == event.region);
        let mut publisher = if is_local { event.account } else { format!("{}:{}", event.region, event.account) };
        // A replay is meant to repeat events.
        publisher.extend(event.replay_name.map(|name| format!("/{name}")));
        let content = TokenContent {
            source: &event.source,
            ordering_key: &payload.ordering_key,
            time: None,
            detail_type: &event.detail_type,
            detail: event.detail.get(),
            resources: &event.resources,
        };
        Ok(Some(self.token_of((bus, id), &publisher, &value, &content)))
    }

    fn token_of(&self, (bus, id): (&Bus, EventId), publisher: &str, text: &str, of: &TokenContent<'_>) -> Box<Token> {
        let scope = id::hash("client token", &[of.source, of.ordering_key, text].map(str::as_bytes));
        let time = of.time.map_or(u64::MAX, |time| time.0).to_be_bytes();
        let mut content = vec![&scope[..], &time, of.detail_type.as_bytes(), of.detail.as_bytes()];
        content.extend(of.resources.iter().map(String::as_bytes));
        let content = self.index_key().content(&id::hash("entry", &content)).to_vec().into();
        let seconds =
            if bus.deduplication_seconds == 0 { DEDUPLICATION_DEFAULT_SECONDS } else { bus.deduplication_seconds };
        let name = self.index_key().token(publisher, &scope);
        Box::new(Token { content, ..token(bus.uid, id, name, u64::from(seconds) * 1_000) })
    }
}

/// What must be equal in two events with the same token.
struct TokenContent<'a> {
    source: &'a str,
    ordering_key: &'a str,
    time: Option<Millis>,
    detail_type: &'a str,
    detail: &'a str,
    resources: &'a [String],
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct WrittenEvent<'a> {
    account: String,
    region: String,
    source: String,
    detail_type: String,
    resources: Vec<String>,
    replay_name: Option<String>,
    #[serde(borrow)]
    detail: &'a RawValue,
}
