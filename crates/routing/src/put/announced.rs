//! Publishes events that Bascule builds itself: its own, and those of webhooks and imported findings.

use bascule_authz::EVENTS_SERVICE;
use bascule_authz::entrance::{ALARMS_SERVICE, Sender};
use bascule_authz::permit::{Permit, PermittedBus};
use bascule_model::event::Entry;
use bascule_model::id::EventId;
use bascule_model::name::{AccountId, BusName};
use bascule_statemachine::codec::shard::{Origin, OriginKind};
use bascule_statemachine::limits::TOKEN_LIMIT_MS;
use bascule_view::View;

use super::entrance::{Admitted, Audience, Content, Transferred, token};
use super::store::Placement;
use super::{EventPublisher, audit, keys, proposal};
use crate::envelope::Envelope;
use crate::error::EntryError;

impl EventPublisher {
    /// Publishes one of Bascule's own events on the default bus of `account`, without validating it. A repeat with the
    /// same `name` is not stored within [`TOKEN_LIMIT_MS`].
    ///
    /// # Errors
    /// Fails if a policy denies the event, or if it may not have been stored. The call can be repeated.
    pub async fn announce(
        &self,
        view: &View,
        account: AccountId,
        origin: &Origin,
        entry: &Entry,
        name: [u8; 16],
    ) -> Result<(), EntryError> {
        let bus = view.bus(account, BusName::DEFAULT).ok_or_else(|| EntryError::NoBus(BusName::DEFAULT.to_owned()))?;
        let id = EventId::from_random(name);
        let service = if origin.kind() == OriginKind::Alarm { ALARMS_SERVICE } else { EVENTS_SERVICE };
        let permitted =
            self.permit_own(view, bus, (&Sender::service(view, service, account, origin.name.clone()), origin), entry)?;
        let admitted = self.admit_entry(view, permitted, entry, id, true).await?;
        let placement =
            Placement::Once(proposal::fixed_group(view, bus, &name)?, token(bus.uid, id, name, TOKEN_LIMIT_MS));
        self.store(view, origin, &mut [admitted], placement).await
    }

    /// Validates an entry and publishes it, unless one with the same `name` was stored on the bus in the last
    /// `kept_ms` (at most [`TOKEN_LIMIT_MS`]). The event's id follows from `name`. A quarantined event counts as
    /// stored. The permit names the bus, so `entry.bus` is ignored.
    ///
    /// # Errors
    /// Fails if the entry is invalid or may not have been stored. The call can be repeated.
    pub async fn put_once(
        &self,
        view: &View,
        permit: Permit,
        origin: &Origin,
        entry: &Entry,
        name: [u8; 16],
        kept_ms: u64,
    ) -> Result<(EventId, Transferred), EntryError> {
        let bus = permit.bus(view)?;
        let (id, group) = (EventId::from_random(name), proposal::fixed_group(view, &bus, &name)?);
        entry.check()?;
        audit::refuse_other_events(&bus)?;
        if let Some(shortage) = self.propose.disk_shortage(group) {
            return Err(EntryError::StorageFull(shortage));
        }
        let mut batch = [self.admit_entry(view, bus, entry, id, false).await?];
        self.store(view, origin, &mut batch, Placement::OnceFromOutside(group, token(bus.uid, id, name, kept_ms)))
            .await?;
        Ok((id, batch[0].result()?))
    }

    async fn admit_entry(
        &self,
        view: &View,
        bus: PermittedBus<'_>,
        entry: &Entry,
        id: EventId,
        is_own: bool,
    ) -> Result<Admitted, EntryError> {
        let scope = view.cluster.as_ref().ok_or(EntryError::NoLeader)?.scope.of_account(bus.account);
        view.check_source_spelling(&entry.source)?;
        let mut envelope = Envelope::of(entry, id, &scope, self.clock.wall())?;
        if !is_own {
            keys::set_key(view, &bus, bus.account, &mut envelope)?;
        }
        let content = Content::Entry(&envelope, entry);
        let invalid = if is_own { None } else { self.validate(view, &bus, &content).await? };
        Ok(self.admit_validated(view, bus, (id, id.arrival(), 0), content, Audience::All, invalid).await?)
    }
}
