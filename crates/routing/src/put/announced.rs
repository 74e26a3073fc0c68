//! Publishes Bascule's own events, such as the change of an alarm's state, on an account's default bus.

use bascule_model::event::Entry;
use bascule_model::id::EventId;
use bascule_model::name::{AccountId, BusName};
use bascule_statemachine::codec::shard::Origin;
use bascule_statemachine::limits::TOKEN_LIMIT_MS;

use super::entrance::{Audience, Content, Placement, token};
use super::{EventPublisher, proposal};
use crate::envelope::Envelope;
use crate::error::EntryError;
use crate::view::View;

impl EventPublisher {
    /// Publishes an event on the default bus of `account`. A repeat with the same `name` is not stored within
    /// [`TOKEN_LIMIT_MS`].
    ///
    /// # Errors
    /// Fails if the event may not have been stored. The call can be repeated.
    pub async fn announce(
        &self,
        view: &View,
        account: AccountId,
        origin: &Origin,
        entry: &Entry,
        name: [u8; 16],
    ) -> Result<(), EntryError> {
        let cluster = view.cluster.as_ref().ok_or(EntryError::NoLeader)?;
        let bus = view.bus(account, BusName::DEFAULT).ok_or_else(|| EntryError::NoBus(BusName::DEFAULT.to_owned()))?;
        let (id, scope) = (EventId::from_random(name), cluster.scope.of_account(account));
        let envelope = Envelope::of(entry, id, &scope, self.clock.wall())?;
        let content = Content::Entry(&envelope, entry);
        let admitted = self.admit(view, bus, (id, id.arrival(), 0), content, Audience::All).await?;
        let placement =
            Placement::Once(proposal::group_for_key(view, bus, &name)?, token(bus, id, name, TOKEN_LIMIT_MS));
        self.store(view, origin, &mut [admitted], placement).await
    }
}
