//! Looks up resources in a view by name, uid or ARN.
//!
//! This crate is optimized for size, so the lookups that each event needs are inlined into their callers.

use std::sync::Arc;

use bascule_keyring::secret::KeyId;
use bascule_model::arn::Arn;
use bascule_model::event::{self, EntryRefusal};
use bascule_model::name::{AccountId, BusName};
use bascule_model::shares::Accounts;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::control::AccountQuotas;
use bascule_statemachine::control::destination;
use bascule_statemachine::level::Feature;

use crate::persistent::Map;
use crate::{Bus, Connection, Lane, PlacedRule, Queue, Resource, Rule, Tombstone, View};

/// The field of a stored `CreateApiDestinationRequest` that holds its URL.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Endpoint {
    #[prost(string, tag = "4")]
    url: String,
}

impl View {
    /// Whether the account gets only those address ranges and certificate identities that name it.
    #[must_use]
    pub fn isolates(&self, account: AccountId) -> bool {
        self.settings().isolate_accounts && account != self.sharing_accounts().management
    }

    /// Refuses another spelling of a reserved source, if the cluster's settings say so.
    ///
    /// # Errors
    /// Fails for a source such as `AWS.iam`, which a pattern that ignores case takes for a reserved one.
    pub fn check_source_spelling(&self, source: &str) -> Result<(), EntryRefusal> {
        if self.settings().reserve_sources && !self.is_emulator { event::check_source_spelling(source) } else { Ok(()) }
    }

    /// The accounts that share the cluster.
    #[must_use]
    pub fn sharing_accounts(&self) -> Accounts {
        let management = self.cluster.as_ref().map(|cluster| cluster.scope.account()).unwrap_or_default();
        Accounts { count: self.iam.account_count(), management }
    }

    /// An account's quotas.
    #[must_use]
    pub fn quotas_of(&self, account: AccountId) -> AccountQuotas {
        self.iam.account(account).map(|account| account.quotas).unwrap_or_default()
    }

    /// The bus of this name in this account.
    #[must_use]
    pub fn bus(&self, account: AccountId, name: &str) -> Option<&Arc<Bus>> {
        self.buses.get(self.bus_names.get(&(account, name.to_owned()))?)
    }

    /// The bus of this uid.
    #[must_use]
    #[inline]
    pub fn bus_by_uid(&self, uid: Uid) -> Option<&Arc<Bus>> {
        self.buses.get(&uid)
    }

    /// All buses of an account, by name.
    pub fn buses(&self, account: AccountId) -> impl Iterator<Item = &Arc<Bus>> {
        self.of_account(&self.bus_names, account).filter_map(|uid| self.buses.get(uid))
    }

    /// All buses of all accounts that can store events.
    pub fn every_bus(&self) -> impl Iterator<Item = &Arc<Bus>> {
        self.buses.values().filter(|bus| !crate::pipes::is_pipe_bus(bus.uid))
    }

    /// Returns all enabled rules that have a schedule, with their buses.
    pub fn scheduled(&self) -> impl Iterator<Item = (&Arc<Bus>, &Arc<Rule>)> {
        let placed = self.scheduled.iter().filter_map(|(uid, ())| self.rules.get(uid));
        let rules = placed.filter_map(|placed| Some((self.buses.get(&placed.bus)?, &placed.rule)));
        rules.filter(|(_, rule)| rule.settings.state.is_on())
    }

    /// The rule of this uid.
    #[must_use]
    #[inline]
    pub fn rule(&self, uid: Uid) -> Option<&Arc<Rule>> {
        self.placed_rule(uid).map(|placed| &placed.rule)
    }

    #[inline]
    pub(crate) fn placed_rule(&self, uid: Uid) -> Option<&PlacedRule> {
        self.rules.get(&uid).filter(|placed| self.buses.contains_key(&placed.bus))
    }

    /// The target of this uid.
    #[must_use]
    #[inline]
    pub fn lane(&self, uid: Uid) -> Option<&Arc<Lane>> {
        self.lanes.get(&uid)
    }

    /// Returns all targets from this uid upwards, in uid order.
    pub fn lanes_from(&self, uid: Uid) -> impl Iterator<Item = &Arc<Lane>> {
        self.lanes.range(uid..).map(|(_, lane)| lane)
    }

    /// The connection of this name in this account.
    #[must_use]
    pub fn connection(&self, account: AccountId, name: &str) -> Option<&Arc<Connection>> {
        self.connections.get(self.connection_names.get(&(account, name.to_owned()))?)
    }

    /// The connection of this uid.
    #[must_use]
    pub fn connection_by_uid(&self, uid: Uid) -> Option<&Arc<Connection>> {
        self.connections.get(&uid)
    }

    /// All connections of an account, by name.
    pub fn connections(&self, account: AccountId) -> impl Iterator<Item = &Arc<Connection>> {
        self.of_account(&self.connection_names, account).filter_map(|uid| self.connections.get(uid))
    }

    /// The resource of this kind and name in this account.
    #[must_use]
    pub fn resource(&self, kind: &str, account: AccountId, name: &str) -> Option<&Arc<Resource>> {
        self.resources.get(kind, account, name)
    }

    /// All resources of this kind in an account, by name.
    pub fn resources(&self, kind: &str, account: AccountId) -> impl Iterator<Item = &Arc<Resource>> {
        self.resources.list(kind, account, String::new())
    }

    /// Returns the account's resources that refer to the given uid.
    pub fn users_of(&self, account: AccountId, uid: Uid) -> impl Iterator<Item = &Arc<Resource>> {
        self.resources.users(account, uid)
    }

    /// The queue of this name in this account.
    #[must_use]
    pub fn queue(&self, account: AccountId, name: &str) -> Option<&Arc<Queue>> {
        self.queues.get(self.queue_names.get(&(account, name.to_owned()))?)
    }

    /// The queue of this uid.
    #[must_use]
    pub fn queue_by_uid(&self, uid: Uid) -> Option<&Arc<Queue>> {
        self.queues.get(&uid)
    }

    /// All queues of an account, by name.
    pub fn queues(&self, account: AccountId) -> impl Iterator<Item = &Arc<Queue>> {
        self.of_account(&self.queue_names, account).filter_map(|uid| self.queues.get(uid))
    }

    /// All queues of all accounts.
    pub fn every_queue(&self) -> impl Iterator<Item = &Arc<Queue>> {
        self.queues.values()
    }

    /// Looks up a queue by ARN in this cluster's region.
    #[must_use]
    pub fn queue_of(&self, arn: &Arn) -> Option<&Arc<Queue>> {
        let name = arn.queue_name().ok()??;
        self.queue(self.account_here(arn)?, name.as_str())
    }

    /// Looks up an event bus by ARN in this cluster's region.
    #[must_use]
    pub fn bus_of(&self, arn: &Arn) -> Option<&Arc<Bus>> {
        let name = arn.bus_name().ok()??;
        self.bus(self.account_here(arn)?, name.as_str())
    }

    /// Looks up an API destination by ARN in this cluster's region.
    #[must_use]
    pub fn destination_of(&self, arn: &Arn) -> Option<&Arc<Resource>> {
        let name = arn.destination_name().ok()??;
        self.resource(destination::KIND, self.account_here(arn)?, name.as_str())
    }

    /// Returns a target's API destination if that has changed since the target was created. Needs feature level 4.
    #[must_use]
    pub fn changed_destination(&self, lane: &Lane) -> Option<&Arc<Resource>> {
        let destination = self.destination_of(lane.target.local_arn()?)?;
        (destination.changed_at > lane.created_at.0 && self.has(Feature::BacklogOrder)).then_some(destination)
    }

    /// Returns the URL of a target's API destination.
    #[must_use]
    pub fn endpoint_of(&self, lane: &Lane) -> Option<String> {
        let spec = self.destination_of(lane.target.local_arn()?)?.spec.clone();
        Some(<Endpoint as prost::Message>::decode(spec).ok()?.url)
    }

    /// Returns the ARN's account if the ARN is in this cluster's partition and region.
    #[must_use]
    pub fn account_here(&self, arn: &Arn) -> Option<AccountId> {
        let scope = &self.cluster.as_ref()?.scope;
        let here = arn.partition() == scope.partition() && arn.region() == scope.region();
        arn.account().filter(|_| here)
    }

    /// The data key for an account's data that belongs to no bus: the cluster's own, or until that exists, the default
    /// bus's. It never depends on a customer-managed key.
    #[must_use]
    pub fn shared_key(&self, account: AccountId) -> Option<KeyId> {
        let of_bus = || self.bus(account, BusName::DEFAULT).map(|bus| bus.key);
        self.keys.cluster_key().or_else(of_bus).filter(|id| self.keys.wrapping_key(*id).is_none())
    }

    /// Whether what a bus sends to a queue must not stay under the data key `key`. Its account could then disable or
    /// destroy messages of the queue's account.
    #[must_use]
    pub fn must_change_key(&self, (bus, key): (Uid, KeyId), queue: &Queue) -> bool {
        self.keys.wrapping_key(key).is_some()
            && self.has(Feature::ReceiversOwnDeliveries)
            && self.bus_by_uid(bus).is_some_and(|bus| bus.account != queue.account)
    }

    /// The data key of a queue's new message. One that a bus delivers keeps that bus's key, unless the queue has its
    /// own or [`View::must_change_key`].
    #[must_use]
    pub fn message_key(&self, queue: &Queue, from: Option<&Bus>) -> Option<KeyId> {
        let of_bus = || from.filter(|bus| !self.must_change_key((bus.uid, bus.key), queue)).map(|bus| bus.key);
        self.keys.own_key(queue.uid).or_else(of_bus).or_else(|| self.shared_key(queue.account))
    }

    /// Returns the deletions that some shard group has not confirmed yet.
    pub fn unconfirmed(&self) -> impl Iterator<Item = &Arc<Tombstone>> {
        self.deleted.values().filter(|tombstone| !tombstone.waiting.is_empty())
    }

    fn of_account<'a>(
        &self,
        names: &'a Map<(AccountId, String), Uid>,
        account: AccountId,
    ) -> impl Iterator<Item = &'a Uid> + use<'a> {
        names.range((account, String::new())..).take_while(move |((of, _), _)| *of == account).map(|(_, uid)| uid)
    }
}
